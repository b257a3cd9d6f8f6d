// Counts the attribute values among the results of a search.
import { chooseBoundaries } from './facet_ranges.js';
import { fetchFacetCounts } from './query.js';

/** The server's limit on values per facet. It equals the size of the result set, so only lists can exceed it. */
const MAX_VALUES = 1000;

/** @typedef {{ values: Rest.ValueCount[], ranges?: Rest.FacetRange[] }} ResultCounts */

/**
 * Converts the values of a facet to the format of a count, which groups timestamps by month.
 * @param {Rest.FacetValue[]} values
 * @returns {Rest.ValueCount[]}
 */
function toValueCounts(values) {
  /** @type {Map<Rest.Value, Rest.ValueCount>} */
  const counts = new Map();
  for (const { value, count } of values) {
    const month = typeof value === 'object' && 'time' in value && `${value.time.slice(0, 7)}-01T00:00:00Z`;
    const entry = counts.get(month || value) ?? { value: month ? { time: month } : value, image_count: 0 };
    entry.image_count += count;
    counts.set(month || value, entry);
  }
  return [...counts.values()];
}

/**
 * Counts the results of a search by the values of each attribute. Numbers with many distinct values are also counted in
 * ranges. That takes a second request, because the boundaries depend on the values, and because an image with a list
 * must count only once in each range.
 * @param {LoadedState} search
 * @param {string[]} attributes
 * @param {AbortSignal} signal
 * @returns {Promise<Map<string, ResultCounts>>}
 */
export async function countResults(search, attributes, signal) {
  const valueFacets = attributes.map((attribute) => ({ attribute, max_values: MAX_VALUES }));
  const valueCounts = await fetchFacetCounts(search, valueFacets, signal);

  const rangeFacets = valueCounts
    .map(({ attribute, values }) => ({ attribute, boundaries: chooseBoundaries(values) }))
    .filter(({ boundaries }) => boundaries.length);
  const rangeCounts = rangeFacets.length ? await fetchFacetCounts(search, rangeFacets, signal) : [];

  return new Map(
    valueCounts.map(({ attribute, values }) => {
      const ranges = rangeCounts.find((counts) => counts.attribute === attribute)?.ranges;
      return [attribute, { values: toValueCounts(values), ranges }];
    }),
  );
}
