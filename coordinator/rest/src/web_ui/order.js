// Sorting. `State.order` is `id` or an attribute name, prefixed with `-` for descending order. If it is empty, search
// results are sorted by score, and browsing shows a timeline if the images have dates.
import { findAttribute, withOrigin } from './attributes.js';
import { el } from './ui.js';

/**
 * The names of ascending and descending order.
 * @type {Record<ValueType, string[]>}
 */
const DIRECTION_NAMES = {
  number: ['lowest first', 'highest first'],
  string: ['A to Z', 'Z to A'],
  boolean: ['no first', 'yes first'],
  date: ['oldest first', 'newest first'],
};
/** @type {[Attribute['origin'], string][]} */
const GROUPS = [
  ['user', 'Attributes'],
  ['field', 'Computed'],
  ['file', 'File'],
];

/**
 * Returns the attribute that a state sorts by, or an empty string if there is none.
 * @param {State} state
 */
export const sortAttribute = ({ order }) => (order === 'id' ? '' : order.replace(/^-/, ''));

/** @param {Rest.Value} value */
function toSortKey(value) {
  if (typeof value === 'string') return value;
  return typeof value === 'object' && 'time' in value ? Date.parse(value.time) : Number(value);
}

/**
 * Compares sort keys in ascending order. Numbers precede strings.
 * @param {string | number} a
 * @param {string | number} b
 */
function compareKeys(a, b) {
  if (typeof a === 'number') return typeof b === 'number' ? a - b : -1;
  return typeof b === 'string' ? a.localeCompare(b) : 1;
}

/**
 * Sorts the matches by the state's sort attribute, or all hits if none is a match. The other hits follow by score, so
 * that the near misses come first. Hits that lack the attribute come last, and a list is sorted by its first member in
 * that order.
 * @param {Hit[]} hits
 * @param {State} state
 * @param {(hit: Hit) => boolean} isMatch
 */
export function sortHits(hits, state, isMatch) {
  const name = sortAttribute(state);
  if (!name) return hits;

  const direction = state.order.startsWith('-') ? -1 : 1;
  /** @type {(a?: string | number, b?: string | number) => number} */
  const compare = (a, b) => {
    if (a === undefined || b === undefined) return Number(a === undefined) - Number(b === undefined);
    return direction * compareKeys(a, b);
  };

  const others = hits.some(isMatch) ? hits.filter((hit) => !isMatch(hit)) : [];
  const entries = (others.length ? hits.filter(isMatch) : hits).map((hit) => {
    const value = hit.attributes?.[name] ?? hit.fields?.[name] ?? hit.file_attributes?.[name];
    const [key] = [value ?? []].flat().map(toSortKey).sort(compare);
    return { hit, key };
  });
  return [...entries.sort((a, b) => compare(a.key, b.key)).map(({ hit }) => hit), ...others];
}

/** @type {(value: string, text: string) => HTMLOptionElement} */
const option = (value, text) => el('option', { value }, text);

/**
 * Returns the options that sort by an attribute.
 * @param {Attribute} attribute
 */
function attributeOptions({ name, types }) {
  // The capture time has options of its own. The other names would be taken for the image's ID, or for a direction.
  if (/^(taken$|id$|-)/.test(name) || !types.length) return [];
  const [ascending, descending] = DIRECTION_NAMES[types[0]];
  return [option(name, `${name}, ${ascending}`), option(`-${name}`, `${name}, ${descending}`)];
}

/**
 * Creates the sort selector, which is hidden while it has only one option.
 * @param {LoadedState} state
 * @param {{ isSearch: boolean }} mode
 * @param {(order: string) => Promise<void>} onSelect
 */
export function createSortSelect({ order, attributes, results }, { isSearch }, onSelect) {
  const hasDates = Boolean(results.dates || findAttribute(attributes, 'taken')?.types.includes('date'));
  const browseLabel = hasDates ? 'Newest first' : 'Name';
  const select = el(
    'select',
    { id: 'order' },
    option('', isSearch ? 'Best match' : browseLabel),
    hasDates && isSearch && option('-taken', 'Newest first'),
    hasDates && option('taken', 'Oldest first'),
    hasDates && !isSearch && option('id', 'Name'),
  );
  for (const [origin, label] of GROUPS) {
    const options = withOrigin(attributes, origin).flatMap(attributeOptions);
    if (options.length) select.append(el('optgroup', { label }, ...options));
  }

  // If `id` or `-taken` (newest first) has no option of its own, show the default option.
  const isListed = [...select.options].some(({ value }) => value === order);
  const selected = !isListed && ['id', '-taken'].includes(order) ? '' : order;
  if (!isListed && selected) select.append(option(selected, selected));
  const reset = () => {
    select.value = selected;
  };

  reset();
  // If the search fails, restore the previous choice. If it succeeds, this element has already been replaced.
  select.onchange = () => onSelect(select.value).then(reset);
  return el('label', { className: 'model', hidden: select.length < 2 }, 'Sort', select);
}
