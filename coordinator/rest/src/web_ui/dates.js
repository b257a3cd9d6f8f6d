// Calendar periods, in UTC like on the server. Times are Unix milliseconds.
//
// The attribute `taken` holds the time at which a photo was taken.
import { countImages } from './api.js';

const MONTHS = 'January February March April May June July August September October November December'.split(' ');

/** @param {number} time */
export const toIsoString = (time) => new Date(time).toISOString();

/**
 * Returns a filter for images taken before `time`. Filters cannot express dates after the year 9999.
 * @param {number} time
 */
export const takenBeforeFilter = (time) =>
  time < Date.UTC(10000, 0) ? `taken < ${toIsoString(time)}` : 'taken <= 9999-12-31T23:59:59.999999999Z';

/**
 * Formats a period, such as "2024" or "May 2024".
 * @param {number} time
 * @param {PeriodUnit} unit
 */
export const periodName = (time, unit) =>
  `${unit === 'year' ? '' : `${MONTHS[new Date(time).getUTCMonth()]} `}${new Date(time).getUTCFullYear()}`;

/**
 * @param {number} time
 * @param {PeriodUnit} unit
 */
function nextPeriodStart(time, unit) {
  const date = new Date(time);
  if (unit === 'day') return time + 24 * 60 * 60 * 1000;
  return date.setUTCMonth(date.getUTCMonth() + (unit === 'year' ? 12 : 1));
}

/**
 * Converts the server's value counts to periods, newest first.
 * @param {Rest.ValueCount[]} values
 * @param {PeriodUnit} unit
 * @returns {Period[]}
 */
export function toPeriods(values, unit) {
  const periods = values.map(({ value, image_count: count }) => ({
    from: Date.parse(/** @type {{ time: string }} */ (value).time),
    count,
  }));
  return periods
    .filter(({ from }) => !Number.isNaN(from))
    .map((period) => ({ ...period, to: nextPeriodStart(period.from, unit) }))
    .sort((a, b) => b.from - a.from);
}

/**
 * Counts the images that match `filter` by the period in which they were taken. The total includes undated images.
 * @param {string} collection
 * @param {Rest.Filter} filter
 * @param {PeriodUnit} unit
 * @param {RequestOptions} [options]
 */
export async function fetchDateHistogram(collection, filter, unit, options) {
  const { image_count: count, attributes } = await countImages(
    collection,
    { filter, attributes: ['taken'], period: unit, max_values: 1000 },
    // `linearizable` prevents the counts from coming from a lagging replica.
    { ...options, linearizable: true },
  );
  const { values = [], truncated = false } = attributes.taken ?? {};
  return { filter, unit, count, truncated, periods: toPeriods(values, unit) };
}

/**
 * Returns a filter for images taken in the period that starts at `from`.
 * @param {number} from
 * @param {PeriodUnit} unit
 */
export const takenInFilter = (from, unit) =>
  `taken between ${toIsoString(from).slice(0, 10)} and ${toIsoString(nextPeriodStart(from, unit) - 1).slice(0, 10)}`;

/**
 * Expands `taken = 2022` and `taken = 2022-03` in a filter to the date ranges that the server understands.
 * @param {string} filter
 */
export const expandDateShorthand = (filter) =>
  // The first alternative matches quoted strings, so that their contents are left unchanged. The second matches
  // `taken = YYYY` with an optional `-MM`, if it is delimited by whitespace, parentheses or the ends of the filter.
  filter.replace(/(['"`])(?:\\.|.)*?\1|(?<![^\s(])taken *= *(\d{4})(-\d\d)?(?![^\s)])/g, (match, _, year, month) => {
    const from = year ? Date.parse(`${year}${month ?? '-01'}-01`) : NaN;
    return Number.isNaN(from) ? match : takenInFilter(from, month ? 'month' : 'year');
  });
