// Reads and writes the page's state in the URL: view, collection, words, stored pictures, models, filter, the open picture.
import { sure } from './ui.js';

/** With more, a proxy would refuse the URL. */
const MOST_MARKS = 50;

const MAP = /^#\/map(?:\/([\w.-]+))?$/;

/** @param {number} value */
const rounded = (value) => Math.round(value * 1000) / 1000;

export function readAddress() {
  const given = new URLSearchParams(location.search);
  const part = (given.get('part') ?? '').split(',').map(Number);
  const [x, y, w, h] = part;
  const sound = part.length === 4 && part.every((n) => n >= 0 && n <= 1) && w > 0 && h > 0 && x + w <= 1.002 && y + h <= 1.002;
  /** @type {State} */
  const state = {
    collection: given.get('collection'),
    query: given.has('like') ? { like: sure(given.get('like')) } : null,
    part: sound ? { x, y, w: Math.min(w, 1 - x), h: Math.min(h, 1 - y) } : null,
    text: given.get('text') ?? '',
    marks: /** @type {const} */ (['more', 'less']).flatMap((way) => given.getAll(way).map((id) => ({ id, way }))),
    models: given.getAll('model'),
    filter: given.get('filter') ?? '',
    under: given.get('under') ?? '',
    order: given.get('order') ?? '',
    alike: given.has('alike'),
    distinct: given.has('distinct'),
  };
  // Without a view, the page shows the pictures.
  const [, view, kind] = /^#\/(cluster|duplicates|events)(?:\/([\w.-]+))?$/.exec(location.hash || `#/${given.get('view')}`) ?? [];
  // The map is no view of its own: it shows the same state as the wall. Its kind is the attribute that colors it.
  const [map, color] = MAP.exec(location.hash || `#/${given.get('view')}`) ?? [];
  return { view, map, kind: kind ?? color, state, show: given.get('show') };
}

/** The URL of a state. It cannot contain an uploaded picture. It stays on the map, unless `map` is empty.
 * @param {Partial<State> & Pick<State, 'marks' | 'models'>} state @param {string | null} show */
export function addressOf({ collection, query, part, text, marks, models, filter, under, order, alike, distinct }, show = null, map = readAddress().map ?? '') {
  const given = new URLSearchParams();
  if (collection) given.set('collection', collection);
  if (query?.like !== undefined) {
    given.set('like', query.like);
    if (part) given.set('part', [part.x, part.y, part.w, part.h].map(rounded).join(','));
  }
  if (text) given.set('text', text);
  for (const { id, way } of marks.slice(-MOST_MARKS)) given.append(way, id);
  for (const model of models) given.append('model', model);
  if (filter) given.set('filter', filter);
  if (under) given.set('under', under);
  if (order) given.set('order', order);
  if (alike) given.set('alike', '1');
  if (distinct) given.set('distinct', '1');
  if (show !== null) given.set('show', show);
  return (given.size ? `?${given}` : location.pathname) + map;
}
