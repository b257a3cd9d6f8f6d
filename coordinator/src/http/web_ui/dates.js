// Periods of the calendar, in UTC as the server counts them. Times are milliseconds since 1970.
import { counts } from './api.js';

const MONTHS = 'January February March April May June July August September October November December'.split(' ');

/** @param {number} time */
export const iso = (time) => new Date(time).toISOString();
/** The condition for pictures from before a time. The end of the year 9999 cannot be written.
 * @param {number} time */
export const takenBefore = (time) => (time < Date.UTC(10000, 0) ? `taken < ${iso(time)}` : 'taken <= 9999-12-31T23:59:59.999999999Z');
/** "2024", "May 2024".
 * @param {number} time @param {Unit} unit */
export const periodName = (time, unit) => `${unit === 'year' ? '' : `${MONTHS[new Date(time).getUTCMonth()]} `}${new Date(time).getUTCFullYear()}`;

/** The beginning of the next period.
 * @param {number} time @param {Unit} unit */
export function after(time, unit) {
  const date = new Date(time);
  if (unit === 'day') return time + 864e5;
  return date.setUTCMonth(date.getUTCMonth() + (unit === 'year' ? 12 : 1));
}

/** The periods among counted values, the newest first.
 * @param {Rest.ValueCount[]} values @param {Unit} unit @returns {Period[]} */
export function periodsIn(values, unit) {
  const periods = values.map(({ value, image_count: count }) => ({ from: Date.parse(/** @type {{ time: string }} */ (value).time), count }));
  return periods.filter(({ from }) => !Number.isNaN(from)).map((one) => ({ ...one, to: after(one.from, unit) })).sort((a, b) => b.from - a.from);
}

/** The periods in which the pictures that pass a filter were taken. `count` includes pictures without a date.
 * @param {string} collection @param {Rest.Filter} filter @param {Unit} unit @param {Sending} [options] */
export async function periodsOf(collection, filter, unit, options) {
  const { image_count: count, attributes } = await counts(collection, { filter, attributes: ['taken'], period: unit, max_values: 1000 }, { ...options, exact: true });
  const { values = [], truncated = false } = attributes.taken ?? {};
  return { filter, unit, count, truncated, periods: periodsIn(values, unit) };
}

/** The condition for the pictures of a period.
 * @param {number} from @param {Unit} unit */
export const takenIn = (from, unit) => `taken between ${iso(from).slice(0, 10)} and ${iso(after(from, unit) - 1).slice(0, 10)}`;

/** A filter in which `taken = 2022` and `taken = 2022-03` are written as the server reads them.
 * @param {string} filter */
export const withPeriods = (filter) => filter.replace(/(['"`])(?:\\.|.)*?\1|(?<![^\s(])taken *= *(\d{4})(-\d\d)?(?![^\s)])/g, (whole, _, year, month) => {
  const from = year ? Date.parse(`${year}${month ?? '-01'}-01`) : NaN;
  return Number.isNaN(from) ? whole : takenIn(from, month ? 'month' : 'year');
});
