// The order of the pictures. In a state it is the name of an attribute, after a minus for the highest first; or `id`.
// Without one, hits are ordered by likeness, and all pictures form a timeline if they have dates.
import { el } from './ui.js';

/** The attribute that orders a state's pictures; empty if none does.
 * @param {State} state */
export const orderedBy = ({ order }) => (order === 'id' ? '' : order.replace(/^-/, ''));

/** The names of a collection's computed numbers. A place on a map is no order, and a label is no number.
 * @param {Partial<Rest.Collection>} [info] */
export const numbersOf = ({ fields = [] } = {}) => fields.flatMap(({ name, kind, source, attributes = [] }) => (kind === 'number' ? [name] : source === 'map' ? [] : attributes.filter((one) => !one.endsWith('.label'))));

/** Hits in a state's order. Those that match stay before the others, and those without a value are the last of these.
 * @param {Hit[]} hits @param {State} state @param {(hit: Hit) => boolean} matches */
export function inOrder(hits, state, matches) {
  const name = orderedBy(state);
  if (!name) return hits;
  const way = state.order.startsWith('-') ? -1 : 1;
  const keyed = hits.map((hit) => {
    const value = hit.attributes?.[name] ?? hit.fields?.[name] ?? hit.file_attributes?.[name];
    const key = way * (typeof value === 'object' && 'time' in value ? Date.parse(value.time) : Number(value));
    return { hit, key: Number.isNaN(key) ? Number.MAX_VALUE : key };
  });
  return keyed.sort((a, b) => Number(matches(b.hit)) - Number(matches(a.hit)) || a.key - b.key).map(({ hit }) => hit);
}

/** The choice of an order; null if there is only one. `choose(order)` shows the pictures again.
 * @param {Partial<Rest.Collection> | undefined} info @param {State} state @param {boolean} searching
 * @param {(order: string) => Promise<void>} choose */
export function orderSwitch(info, { order, dated }, searching, choose) {
  const options = new Map([['', searching ? 'most alike first' : dated ? 'newest first' : 'by name']]);
  if (dated && searching) options.set('-taken', 'newest first');
  if (dated) options.set('taken', 'oldest first');
  if (dated && !searching) options.set('id', 'by name');
  for (const name of numbersOf(info)) options.set(`-${name}`, `${name}, highest first`).set(name, `${name}, lowest first`);
  const chosen = !options.has(order) && ['id', '-taken'].includes(order) ? '' : order;
  if (!options.has(chosen)) options.set(chosen, chosen);
  if (options.size < 2) return null;
  const list = el('select', { id: 'order' }, ...[...options].map(([value, text]) => el('option', { value }, text)));
  const reset = () => { list.value = chosen; };
  reset();
  list.onchange = () => choose(list.value).then(reset);
  return el('label', { className: 'model' }, 'Order', list);
}
