// Fetches the data of the 2D embedding map: samples and counts for an area, and the positions of search hits.
import { collectionPath, fetchJson, jsonPost } from './api.js';
import { HIDDEN_ATTRIBUTE } from './file_tiles.js';
import { FULL_MAP } from './map_camera.js';
import { compact } from './ui.js';

/** @typedef {import('./map_camera.js').Area} Area */
/**
 * An image on the map. `values` holds the attributes that it can be colored by.
 * @typedef {{ id: string, x: number, y: number, values: Record<string, PointValue> }} Point
 */
/** @typedef {string | number | Date} PointValue */

const PAGE_SIZE = 1000;
// These limits bound the memory used by each point.
const MAX_VALUES_PER_POINT = 48;
const MAX_STRING_LENGTH = 80;

/**
 * Converts an attribute value to a scalar for coloring. A list is represented by its first element.
 * @param {Rest.Value} value
 * @returns {PointValue | undefined}
 */
function toPointValue(value) {
  const scalar = Array.isArray(value) ? value[0] : value;
  if (typeof scalar === 'object') return new Date(scalar.time);
  if (typeof scalar === 'boolean') return scalar ? 'yes' : 'no';
  if (typeof scalar === 'string') return scalar.length > MAX_STRING_LENGTH ? undefined : scalar;
  return scalar === undefined ? scalar : Number(scalar);
}

export class MapDataSource {
  /**
   * `field` names the field that holds the images' 2D coordinates, and `filter` is the user's filter.
   * `onError` receives the errors that are retried, and null after each response.
   * @param {string} collection
   * @param {string} field
   * @param {(error: CaughtError | null) => void} onError
   */
  constructor(collection, field, onError, filter = '') {
    this.onError = onError;
    this.collection = collection;
    this.field = field;
    this.filter = filter;
  }

  /**
   * Yields the points in an area, page by page. Their order is random but fixed, so the first pages are a uniform
   * sample, and points stay visible when zooming in.
   * @param {Area} area
   * @param {AbortSignal} signal
   */
  async *pages(area, signal) {
    const filter = this.#areaFilter(area);
    for (let token = '', isLastPage = false; !isLastPage; ) {
      /** @type {Rest.Images & Rest.Paged} */
      const page = await this.#post(
        '/list',
        { filter, order: 'shuffled', page_size: PAGE_SIZE, page_token: token },
        signal,
      );
      token = page.next_page_token;
      isLastPage = !token;
      yield { points: this.#toPoints(page.images), isLastPage };
    }
  }

  /**
   * @param {Area} area
   * @param {AbortSignal} signal
   */
  async count(area, signal) {
    /** @type {{ image_count: number }} */
    const response = await this.#post('/count', { filter: this.#areaFilter(area) }, signal);
    return Number(response.image_count);
  }

  /**
   * Returns the points of up to 1000 images, in the order of `ids`.
   * @param {string[]} ids
   * @param {AbortSignal} signal
   */
  async fetchPoints(ids, signal) {
    /** @type {Map<string, Point>} */
    const pointsById = new Map();
    for (let remainingIds = ids; remainingIds.length; ) {
      /** @type {Rest.Images & { remaining_ids: string[] }} */
      const response = await this.#post('/get', { ids: remainingIds }, signal);
      for (const point of this.#toPoints(response.images)) pointsById.set(point.id, point);
      remainingIds = response.remaining_ids;
    }
    return compact(ids.map((id) => pointsById.get(id)));
  }

  /** @param {Area} area */
  #areaFilter({ left, top, right, bottom } = FULL_MAP) {
    /**
     * @param {string} axis
     * @param {number} from
     * @param {number} to
     */
    const range = (axis, from, to) => `\`${this.field}.${axis}\` between ${from.toFixed(9)} and ${to.toFixed(9)}`;
    // In a group of duplicates, the user keeps one copy and hides the rest. A hidden duplicate must stay hidden even if
    // that kept copy is outside the requested area.
    //
    // For a filter such as `(not hidden and year = 2020)`, the server hides a duplicate only if its kept copy also
    // matches `year = 2020`. Conditions outside the parentheses are not checked against the kept copy, so the
    // coordinate ranges go there.
    const visibleFilter = compact([
      !this.filter.includes(HIDDEN_ATTRIBUTE) && `not ${HIDDEN_ATTRIBUTE} = true`,
      this.filter && `(${this.filter})`,
    ]).join(' and ');
    return `${range('x', left, right)} and ${range('y', top, bottom)} and (${visibleFilter} and exists(\`${this.field}.x\`))`;
  }

  /**
   * @param {Rest.Image[]} images
   * @returns {Point[]}
   */
  #toPoints(images) {
    return images.flatMap(({ id, attributes, file_attributes: fileAttributes, fields = {} }) => {
      const { [`${this.field}.x`]: x, [`${this.field}.y`]: y, ...otherFields } = fields;
      if (typeof x !== 'number' || typeof y !== 'number') return [];
      // The user's attributes are spread twice, so that the limit drops file metadata first.
      const entries = Object.entries({ ...otherFields, ...attributes, ...fileAttributes, ...attributes }).slice(
        0,
        MAX_VALUES_PER_POINT,
      );
      const values = Object.fromEntries(
        entries.flatMap(([name, value]) => {
          const pointValue = toPointValue(value);
          return pointValue === undefined ? [] : [[name, pointValue]];
        }),
      );
      return [{ id, x, y, values }];
    });
  }

  /**
   * Sends a request, and retries it until an outage has passed.
   * @template T
   * @param {string} route
   * @param {object} body
   * @param {AbortSignal} signal
   * @returns {Promise<T>}
   */
  async #post(route, body, signal) {
    const options = jsonPost(body, { signal, retryForMs: Infinity, onRetry: this.onError });
    /** @type {T} */
    const response = await fetchJson(collectionPath(this.collection, route), options);
    this.onError(null);
    return response;
  }
}
