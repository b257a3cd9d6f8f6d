// Converts between the UI state and the URL.
import { nonNull } from './ui.js';

/** Limits the "more like this" and "less like this" image IDs, to keep the URL short enough for reverse proxies. */
const MAX_FEEDBACK_IN_URL = 50;

const MAP_ROUTE = /^#\/map(?:\/([\w.-]+))?$/;
/** The limit for a crop's right and bottom edges. It exceeds 1 because coordinates in the URL are rounded. */
const MAX_CROP_EDGE = 1.002;

/** @param {number} value */
const roundCoordinate = (value) => Math.round(value * 1000) / 1000;

export function parseRoute() {
  const params = new URLSearchParams(location.search);
  const crop = (params.get('crop') ?? '').split(',').map(Number);
  const [x, y, w, h] = crop;
  const isValidCrop =
    crop.length === 4 &&
    crop.every((n) => n >= 0 && n <= 1) &&
    w > 0 &&
    h > 0 &&
    x + w <= MAX_CROP_EDGE &&
    y + h <= MAX_CROP_EDGE;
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
    captionAttribute: params.get('caption') ?? '',
    order: params.get('order') ?? '',
    goodMatchesOnly: params.has('good_matches'),
    hideDuplicates: params.has('distinct'),
  };

  // The fragment is `#/view/subpath`, such as `#/duplicates/identical`. `view` is undefined for the search view.
  const [, view, subpath] =
    /^#\/(cluster|duplicates|events|labels)(?:\/([\w.-]+))?$/.exec(location.hash || `#/${params.get('view')}`) ?? [];
  // The embedding map is a mode of the search view, and shares its state. Its `subpath` is the attribute to color by.
  const [mapFragment, colorAttribute] = MAP_ROUTE.exec(location.hash || `#/${params.get('view')}`) ?? [];
  return { view, mapFragment, subpath: subpath ?? colorAttribute, state, openImageId: params.get('show') };
}

/**
 * Builds the URL for a state, omitting any uploaded image. By default, `fragment` keeps the map open if it is shown.
 * @param {Partial<State> & Pick<State, 'feedback' | 'models'>} state
 * @param {string | null} openImageId
 */
export function buildUrl(
  { collection, query, crop, text, feedback, models, filter, captionAttribute, order, goodMatchesOnly, hideDuplicates },
  openImageId = null,
  fragment = parseRoute().mapFragment ?? '',
) {
  const params = new URLSearchParams();
  if (collection) params.set('collection', collection);
  if (query?.imageId !== undefined) {
    params.set('like', query.imageId);
    if (crop) params.set('crop', [crop.x, crop.y, crop.w, crop.h].map(roundCoordinate).join(','));
  }
  if (text) params.set('text', text);
  for (const { id, direction } of feedback.slice(-MAX_FEEDBACK_IN_URL)) params.append(direction, id);
  for (const model of models) params.append('model', model);
  if (filter) params.set('filter', filter);
  if (captionAttribute) params.set('caption', captionAttribute);
  if (order) params.set('order', order);
  if (goodMatchesOnly) params.set('good_matches', '1');
  if (hideDuplicates) params.set('distinct', '1');
  if (openImageId !== null) params.set('show', openImageId);
  return (params.size ? `?${params}` : location.pathname) + fragment;
}
