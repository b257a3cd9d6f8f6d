// Sorting. `State.order` is `id` or an attribute name, prefixed with `-` for descending order. If it is empty, search
// results are sorted by score, and browsing shows a timeline if the images have dates.
import { el } from './ui.js';

/**
 * Returns the attribute that a state sorts by, or an empty string if there is none.
 * @param {State} state
 */
export const sortAttribute = ({ order }) => (order === 'id' ? '' : order.replace(/^-/, ''));

/**
 * Returns the names of a collection's computed numbers that are useful for sorting. This excludes map coordinates.
 * @param {Partial<Rest.Collection>} [collection]
 */
export function numericFields({ fields = [] } = {}) {
  return fields.flatMap(({ name, kind, source, attributes = [] }) => {
    if (kind === 'number') return [name];
    if (source === 'map') return [];
    return attributes.filter((attribute) => !attribute.endsWith('.label'));
  });
}

/**
 * Sorts hits by the state's sort attribute. Good matches stay ahead of other hits, and missing values sort last within
 * each group.
 * @param {Hit[]} hits
 * @param {State} state
 * @param {(hit: Hit) => boolean} isMatch
 */
export function sortHits(hits, state, isMatch) {
  const name = sortAttribute(state);
  if (!name) return hits;

  const direction = state.order.startsWith('-') ? -1 : 1;
  const entries = hits.map((hit) => {
    const value = hit.attributes?.[name] ?? hit.fields?.[name] ?? hit.file_attributes?.[name];
    const key = direction * (typeof value === 'object' && 'time' in value ? Date.parse(value.time) : Number(value));
    return { hit, key: Number.isNaN(key) ? Number.MAX_VALUE : key };
  });
  return entries.sort((a, b) => Number(isMatch(b.hit)) - Number(isMatch(a.hit)) || a.key - b.key).map(({ hit }) => hit);
}

/**
 * Creates the sort selector, or returns null if there is only one option.
 * @param {Partial<Rest.Collection> | undefined} collection
 * @param {State} state
 * @param {boolean} isSearch
 * @param {(order: string) => Promise<void>} onSelect
 */
export function sortSelect(collection, { order, hasDates }, isSearch, onSelect) {
  const browseLabel = hasDates ? 'Newest first' : 'Name';
  const options = new Map([['', isSearch ? 'Best match' : browseLabel]]);
  if (hasDates && isSearch) options.set('-taken', 'Newest first');
  if (hasDates) options.set('taken', 'Oldest first');
  if (hasDates && !isSearch) options.set('id', 'Name');
  for (const name of numericFields(collection)) {
    options.set(`-${name}`, `${name}, highest first`).set(name, `${name}, lowest first`);
  }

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
