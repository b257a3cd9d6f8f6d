// Sorting. `State.order` is `id` or an attribute name, prefixed with `-` for descending order. If it is empty, search
// results are sorted by score, and browsing shows a timeline if the images have dates.
import { el } from './ui.js';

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
    return attributes.filter((attribute) => !attribute.endsWith('.label'));
  });
}

/**
 * Sorts hits by the state's sort attribute, but keeps all good matches ahead of the other hits. Within each of these
 * two groups, hits that lack the attribute come last.
 * @param {Hit[]} hits
 * @param {State} state
 * @param {(hit: Hit) => boolean} isGoodMatch
 */
export function sortHits(hits, state, isGoodMatch) {
  const name = sortAttribute(state);
  if (!name) return hits;

  const direction = state.order.startsWith('-') ? -1 : 1;
  const entries = hits.map((hit) => {
    const value = hit.attributes?.[name] ?? hit.fields?.[name] ?? hit.file_attributes?.[name];
    const key = direction * (typeof value === 'object' && 'time' in value ? Date.parse(value.time) : Number(value));
    return { hit, key: Number.isNaN(key) ? Number.MAX_VALUE : key };
  });
  return entries
    .sort((a, b) => Number(isGoodMatch(b.hit)) - Number(isGoodMatch(a.hit)) || a.key - b.key)
    .map(({ hit }) => hit);
}

/**
 * Creates the sort selector, or returns null if there is only one option.
 * @param {Partial<Rest.Collection> | undefined} collection
 * @param {State} state
 * @param {{ isSearch: boolean }} mode
 * @param {(order: string) => Promise<void>} onSelect
 */
export function createSortSelect(collection, { order, hasDates }, { isSearch }, onSelect) {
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
  if (options.size < 2) return null;

  const select = el('select', { id: 'order' }, ...[...options].map(([value, text]) => el('option', { value }, text)));
  const reset = () => {
    select.value = selected;
  };

  reset();
  select.onchange = () => onSelect(select.value).then(reset);
  return el('label', { className: 'model' }, 'Sort', select);
}
