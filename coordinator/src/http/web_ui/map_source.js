// Asks the server for the points of a map: samples of an area, their number, and the places of hits.
import { at, json, posted } from './api.js';
import { WHOLE } from './map_camera.js';
import { present } from './ui.js';

/** @typedef {import('./map_camera.js').Area} Area */
/** `values`: the attributes that can color it.
 * @typedef {{ id: string, x: number, y: number, values: Record<string, Simple> }} Point */
/** @typedef {string | number | Date} Simple */

const PAGE = 1000;
const HIDDEN = 'omma.duplicates.hidden';
// These two bound the memory of a point.
const MOST_VALUES = 48;
const LONGEST_TEXT = 80;
const TRIES = 4;

/** A value as the map keeps it: of a list, the first.
 * @param {Rest.Value} value @returns {Simple | undefined} */
function simple(value) {
  const one = Array.isArray(value) ? value[0] : value;
  if (typeof one === 'object') return new Date(one.time);
  if (typeof one === 'boolean') return one ? 'yes' : 'no';
  if (typeof one === 'string') return one.length > LONGEST_TEXT ? undefined : one;
  return one === undefined ? one : Number(one);
}

export class Source {
  /** `field`: the name of the map. `filter`: that of the page.
   * @param {string} collection @param {string} field */
  constructor(collection, field, filter = '') {
    this.collection = collection;
    this.field = field;
    this.filter = filter;
  }

  /** The points of an area, page by page. They come in a fixed random order, so the first pages are an even sample, and
   * the sample of a smaller area has the points that were seen there before.
   * @param {Area} area @param {AbortSignal} signal */
  async *pages(area, signal) {
    const filter = this.#within(area);
    for (let token = '', last = false; !last;) {
      /** @type {Rest.Images & Rest.Paged} */
      const page = await this.#ask('/list', { filter, order: 'shuffled', page_size: PAGE, page_token: token }, signal);
      token = page.next_page_token;
      last = !token;
      yield { points: this.#points(page.images), last };
    }
  }

  /** @param {Area} area @param {AbortSignal} signal */
  async count(area, signal) {
    /** @type {{ image_count: number }} */
    const answer = await this.#ask('/count', { filter: this.#within(area) }, signal);
    return Number(answer.image_count);
  }

  /** The points of up to 1000 pictures, in their order.
   * @param {string[]} ids @param {AbortSignal} signal */
  async find(ids, signal) {
    /** @type {Map<string, Point>} */ const found = new Map();
    for (let left = ids; left.length;) {
      /** @type {Rest.Images & { remaining_ids: string[] }} */
      const part = await this.#ask('/get', { ids: left }, signal);
      for (const point of this.#points(part.images)) found.set(point.id, point);
      left = part.remaining_ids;
    }
    return present(ids.map((id) => found.get(id)));
  }

  /** @param {Area} area */
  #within({ left, top, right, bottom } = WHOLE) {
    /** @param {string} axis @param {number} from @param {number} to */
    const range = (axis, from, to) => `\`${this.field}.${axis}\` between ${from.toFixed(9)} and ${to.toFixed(9)}`;
    // The parentheses keep a duplicate hidden even if its kept copy is outside of the view.
    const visible = present([!this.filter.includes(HIDDEN) && `not ${HIDDEN} = true`, this.filter && `(${this.filter})`]).join(' and ');
    return `${range('x', left, right)} and ${range('y', top, bottom)} and (${visible} and exists(\`${this.field}.x\`))`;
  }

  /** @param {Rest.Image[]} images @returns {Point[]} */
  #points(images) {
    return images.flatMap(({ id, attributes, file_attributes: ofFile, fields = {} }) => {
      const { [`${this.field}.x`]: x, [`${this.field}.y`]: y, ...others } = fields;
      if (typeof x !== 'number' || typeof y !== 'number') return [];
      const entries = Object.entries({ ...others, ...ofFile, ...attributes }).slice(0, MOST_VALUES);
      const values = Object.fromEntries(entries.flatMap(([name, value]) => {
        const kept = simple(value);
        return kept === undefined ? [] : [[name, kept]];
      }));
      return [{ id, x, y, values }];
    });
  }

  /** Retries after temporary errors.
   * @template T
   * @param {string} route @param {object} body @param {AbortSignal} signal @returns {Promise<T>} */
  async #ask(route, body, signal) {
    for (let tries = 1; ; tries += 1) {
      try {
        return await json(at(this.collection, route), posted(body, { signal }));
      } catch (error) {
        if (!/** @type {Problem} */ (error).passing || tries === TRIES) throw error;
        await new Promise((resolve) => { setTimeout(resolve, 1000 * tries); });
      }
    }
  }
}
