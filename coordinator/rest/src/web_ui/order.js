// Sorting. `State.order` is `id` or an attribute name, prefixed with `-` for descending order. If it is empty, search
// results are sorted by score, and browsing shows a timeline if the images have dates.
import { getImageDetails } from './thumbnails.js';
import { el, nonNull } from './ui.js';

/** The number of hits whose attributes are offered for sorting. */
const SAMPLE_SIZE = 12;
const MAX_CUSTOM_ATTRIBUTES = 12;

/**
 * The names of ascending and descending order for each `typeof` of a value. Objects are timestamps.
 * @type {Record<string, string[]>}
 */
const DIRECTION_NAMES = {
  number: ['lowest first', 'highest first'],
  string: ['A to Z', 'Z to A'],
  object: ['oldest first', 'newest first'],
};

/**
 * Returns the attribute that a state sorts by, or an empty string if there is none.
 * @param {State} state
 */
export const sortAttribute = ({ order }) => (order === 'id' ? '' : order.replace(/^-/, ''));

/**
 * Returns the names of the numeric attributes that the server computes, such as sharpness. Omits the coordinates of the
 * collection's 2D similarity map, which are useless for sorting, and the `.label` attributes, which are text.
 * @param {Partial<Rest.Collection>} [collection]
 */
export function sortableComputedAttributes({ fields = [] } = {}) {
  return fields.flatMap(({ name, kind, source, attributes = [] }) => {
    if (kind === 'number') return [name];
    if (source === 'map') return [];
    // A detector's field lists the labels, and its other attributes count them.
    if (source === 'objects') return attributes.filter((attribute) => attribute !== name);
    return attributes.filter((attribute) => !attribute.endsWith('.label'));
  });
}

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
 * Sorts hits by the state's sort attribute, but keeps all good matches ahead of the other hits. Within each of these
 * two groups, hits that lack the attribute come last. A list is sorted by the member that comes first.
 * @param {Hit[]} hits
 * @param {State} state
 * @param {(hit: Hit) => boolean} isGoodMatch
 */
export function sortHits(hits, state, isGoodMatch) {
  const name = sortAttribute(state);
  if (!name) return hits;

  const direction = state.order.startsWith('-') ? -1 : 1;
  /** @type {(a?: string | number, b?: string | number) => number} */
  const compare = (a, b) => {
    if (a === undefined || b === undefined) return Number(a === undefined) - Number(b === undefined);
    return direction * compareKeys(a, b);
  };

  const entries = hits.map((hit) => {
    const value = hit.attributes?.[name] ?? hit.fields?.[name] ?? hit.file_attributes?.[name];
    const [key] = [value ?? []].flat().map(toSortKey).sort(compare);
    return { hit, key };
  });
  return entries
    .sort((a, b) => Number(isGoodMatch(b.hit)) - Number(isGoodMatch(a.hit)) || compare(a.key, b.key))
    .map(({ hit }) => hit);
}

/**
 * Returns the sort orders for the user's own attributes on the first hits, with their labels.
 * @param {LoadedState} state
 */
async function loadCustomOrders({ collection, results }) {
  const sample = results.hits.slice(0, SAMPLE_SIZE);
  const details = await Promise.all(sample.map(({ id }) => getImageDetails(nonNull(collection), id)));
  const examples = new Map(details.flatMap(({ custom }) => Object.entries(custom)));
  // The capture time has options of its own, and the order `id` refers to the image's ID.
  examples.delete('taken');
  examples.delete('id');

  /** @type {Map<string, string>} */
  const orders = new Map();
  for (const [name, example] of [...examples].slice(0, MAX_CUSTOM_ATTRIBUTES)) {
    const scalar = Array.isArray(example) ? example[0] : example;
    const [ascending, descending] = DIRECTION_NAMES[typeof scalar] ?? [];
    if (!ascending) continue;
    orders.set(name, `${name}, ${ascending}`);
    orders.set(`-${name}`, `${name}, ${descending}`);
  }
  return orders;
}

/**
 * Creates the sort selector, which is hidden while it has only one option.
 * @param {Partial<Rest.Collection> | undefined} collection
 * @param {LoadedState} state
 * @param {{ isSearch: boolean }} mode
 * @param {(order: string) => Promise<void>} onSelect
 */
export function createSortSelect(collection, state, { isSearch }, onSelect) {
  const { order, hasDates } = state;
  const browseLabel = hasDates ? 'Newest first' : 'Name';
  const options = new Map([['', isSearch ? 'Best match' : browseLabel]]);
  if (hasDates && isSearch) options.set('-taken', 'Newest first');
  if (hasDates) options.set('taken', 'Oldest first');
  if (hasDates && !isSearch) options.set('id', 'Name');
  for (const name of sortableComputedAttributes(collection)) {
    options.set(`-${name}`, `${name}, highest first`).set(name, `${name}, lowest first`);
  }

  // If `id` or `-taken` (newest first) has no option of its own, show the default option.
  const selected = !options.has(order) && ['id', '-taken'].includes(order) ? '' : order;
  if (!options.has(selected)) options.set(selected, selected);
  const select = el('select', { id: 'order' });
  const label = el('label', { className: 'model' }, 'Sort', select);
  const render = () => {
    select.replaceChildren(...[...options].map(([value, text]) => el('option', { value }, text)));
    select.value = selected;
    label.hidden = options.size < 2;
  };

  render();
  loadCustomOrders(state).then((orders) => {
    if (orders.has(selected)) options.delete(selected);
    for (const [value, text] of orders) options.set(value, text);
    render();
  });
  select.onchange = () => onSelect(select.value).then(render);
  return label;
}
