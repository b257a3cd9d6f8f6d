// Converts between the UI state and the URL.
import { nonNull } from './ui.js';

/** Keeps the URL short enough for reverse proxies. */
const MAX_FEEDBACK_IN_URL = 50;

const MAP_ROUTE = /^#\/map(?:\/([\w.-]+))?$/;

/** @param {number} value */
const roundCoordinate = (value) => Math.round(value * 1000) / 1000;

export function parseRoute() {
  const params = new URLSearchParams(location.search);
  const crop = (params.get('part') ?? '').split(',').map(Number);
  const [x, y, w, h] = crop;
  const isValidCrop =
    crop.length === 4 && crop.every((n) => n >= 0 && n <= 1) && w > 0 && h > 0 && x + w <= 1.002 && y + h <= 1.002;
  /** @type {State} */
  const state = {
    collection: params.get('collection'),
    query: params.has('like') ? { imageId: nonNull(params.get('like')) } : null,
    crop: isValidCrop ? { x, y, w: Math.min(w, 1 - x), h: Math.min(h, 1 - y) } : null,
    text: params.get('text') ?? '',
    feedback: /** @type {const} */ (['more', 'less']).flatMap((direction) =>
      params.getAll(direction).map((id) => ({ id, direction })),
    ),
    models: params.getAll('model'),
    filter: params.get('filter') ?? '',
    captionAttribute: params.get('under') ?? '',
    order: params.get('order') ?? '',
    goodMatchesOnly: params.has('alike'),
    hideDuplicates: params.has('distinct'),
  };

  // `view` is undefined for the search view.
  const [, view, kind] =
    /^#\/(cluster|duplicates|events)(?:\/([\w.-]+))?$/.exec(location.hash || `#/${params.get('view')}`) ?? [];
  // The map is a mode of the search view, and shares its state. For the map, `kind` is the attribute to color by.
  const [map, color] = MAP_ROUTE.exec(location.hash || `#/${params.get('view')}`) ?? [];
  return { view, map, kind: kind ?? color, state, openImageId: params.get('show') };
}

/**
 * Builds the URL for a state, omitting any uploaded image. `map` is the URL fragment, which by default preserves the
 * map mode.
 * @param {Partial<State> & Pick<State, 'feedback' | 'models'>} state
 * @param {string | null} openImageId
 */
export function buildUrl(
  { collection, query, crop, text, feedback, models, filter, captionAttribute, order, goodMatchesOnly, hideDuplicates },
  openImageId = null,
  map = parseRoute().map ?? '',
) {
  const params = new URLSearchParams();
  if (collection) params.set('collection', collection);
  if (query?.imageId !== undefined) {
    params.set('like', query.imageId);
    if (crop) params.set('part', [crop.x, crop.y, crop.w, crop.h].map(roundCoordinate).join(','));
  }
  if (text) params.set('text', text);
  for (const { id, direction } of feedback.slice(-MAX_FEEDBACK_IN_URL)) params.append(direction, id);
  for (const model of models) params.append('model', model);
  if (filter) params.set('filter', filter);
  if (captionAttribute) params.set('under', captionAttribute);
  if (order) params.set('order', order);
  if (goodMatchesOnly) params.set('alike', '1');
  if (hideDuplicates) params.set('distinct', '1');
  if (openImageId !== null) params.set('show', openImageId);
  return (params.size ? `?${params}` : location.pathname) + map;
}
