// Loads the values that the filter menu suggests, with their counts.
import { countImages } from './api.js';
import { findAttribute, loadAttributes, withOrigin } from './attributes.js';
import { listsWholeFiles } from './file_tiles.js';
import { attributesInFilter, splitConditions } from './filter_text.js';
import { excludeHidden, hasQuery, listingFilter, usesRecommendations } from './query.js';
import { countResults } from './result_facets.js';
import { formatValue, nonNull } from './ui.js';

/** The maximum number of values loaded per attribute. Autocomplete searches all of them. */
const MAX_LOADED_VALUES = 500;
const MAX_ATTRIBUTES_PER_REQUEST = 16;
/** The values of further attributes are loaded when the user types their name. */
const MAX_LOADED_ATTRIBUTES = 2 * MAX_ATTRIBUTES_PER_REQUEST;
/** The file metadata that the menu offers unasked. `taken` is the capture time, and the last two are DICOM tags. */
export const FILE_FACETS = ['taken', 'camera', 'folder', 'keywords', 'rating', 'modality', 'body_part'];

/**
 * @typedef {Attribute & {
 *   values?: Rest.ValueCount[],
 *   inResults?: import('./result_facets.js').ResultCounts,
 * }} Facet `values` are the most frequent values in the collection, if they were loaded. A count of 0 is unknown.
 */

/**
 * Counts the values of attributes among the images that a listing with the state's filter shows.
 * @param {LoadedState} state
 * @param {Attribute[]} attributes
 * @param {AbortSignal} signal
 */
async function countInCollection(state, attributes, signal) {
  const body = { attributes: attributes.map(({ name }) => name), max_values: MAX_LOADED_VALUES, period: 'month' };
  /** @param {string} filter */
  const count = (filter) => countImages(nonNull(state.collection), { ...body, filter }, { signal });
  const hasParts = listsWholeFiles(state) && findAttribute(state.attributes, 'page');
  const [inTiles, inParts] = await Promise.all([
    count(listingFilter(state)),
    hasParts && count(excludeHidden(state.filter)),
  ]);

  /** @param {Attribute} attribute */
  const valuesOf = ({ name, origin }) => {
    const values = inTiles.attributes[name]?.values ?? [];
    if (!inParts || name === 'taken') return values;
    // A file is counted by the values of its first part, but a filter also finds it by those of its other parts.
    const counted = origin === 'field' ? [] : values;
    const others = (inParts.attributes[name]?.values ?? []).filter(
      ({ value }) => !counted.some((item) => formatValue(item.value) === formatValue(value)),
    );
    return [...counted, ...others.map(({ value }) => ({ value, image_count: 0 }))];
  };
  return new Map(attributes.map((attribute) => [attribute.name, valuesOf(attribute)]));
}

/**
 * Counts the values of attributes in the filtered collection, and among the results if `state` is a search.
 * @param {LoadedState} state
 * @param {Attribute[]} attributes
 * @param {AbortSignal} signal
 * @returns {Promise<Facet[]>}
 */
async function countFacets(state, attributes, signal) {
  const names = attributes.map(({ name }) => name);
  const [inCollection, inResults] = await Promise.all([
    countInCollection(state, attributes, signal),
    hasQuery(state) && !usesRecommendations(state) ? countResults(state, names, signal) : undefined,
  ]);
  return attributes.map((item) => ({
    ...item,
    values: inCollection.get(item.name),
    inResults: inResults?.get(item.name),
  }));
}

/**
 * Whether the menu offers an attribute before its name is typed.
 * @param {Attribute} attribute
 */
export const isOffered = ({ name, origin, types }) =>
  origin === 'user' || (origin === 'field' ? types.includes('string') : FILE_FACETS.includes(name));

/**
 * Returns all attributes of the collection in the order of the menu, and loads the values of those that it shows: the
 * first ones, those in the filter, and those whose names start with `word`. An attribute's counts ignore the filter's
 * conditions on it, so that the user can still select its other values.
 * @param {LoadedState} state
 * @param {string | undefined} word
 * @param {AbortSignal} signal
 * @returns {Promise<Facet[]>}
 */
export async function loadFacetCounts(state, word, signal) {
  const allAttributes = await loadAttributes(nonNull(state.collection));
  const attributes = withOrigin(allAttributes, 'field', 'user', 'file');
  attributes.sort((a, b) => Number(b.name === 'taken') - Number(a.name === 'taken'));

  const filteredNames = attributesInFilter(state.filter);
  const typed = attributes.filter(({ name }) => word && name.toLowerCase().startsWith(word));
  const loaded = new Set([
    ...attributes.filter(isOffered).slice(0, MAX_LOADED_ATTRIBUTES),
    ...attributes.filter(({ name }) => filteredNames.includes(name)),
    ...typed.slice(0, MAX_ATTRIBUTES_PER_REQUEST),
  ]);

  /** @param {Attribute} attribute */
  const filterWithout = ({ name }) =>
    splitConditions(state.filter)
      .filter((condition) => !attributesInFilter(condition).includes(name))
      .join(' and ');
  const requests = [];
  for (const [filter, group] of Map.groupBy(loaded, filterWithout)) {
    const baseState = { ...state, attributes: allAttributes, filter };
    while (group.length) requests.push(countFacets(baseState, group.splice(0, MAX_ATTRIBUTES_PER_REQUEST), signal));
  }
  const facets = (await Promise.all(requests)).flat();
  return attributes.map((attribute) => facets.find(({ name }) => name === attribute.name) ?? attribute);
}
