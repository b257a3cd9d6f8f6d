// The pictures of a timeline by their positions: the newest first, then those without a date. Only a few pages are kept.
// A list cannot begin at a position, but at a time. So counts tell at which position each period begins.
import { counts, listed } from './api.js';
import { iso, periodsOf, takenBefore } from './dates.js';
import { sure } from './ui.js';

const PAGE = 200;
/** Pictures that are kept on each side of the last page. */
const KEPT = 5 * PAGE;
const DAY = 864e5;

/** @typedef {Period & { index: number }} Span A period, with the position of its newest picture. */
/** @typedef {{ index: number, before: number | null, token?: string }} Start Where a list can begin. Null: the pictures without a date. */

/** @param {Period[]} periods @param {number} first @returns {Span[]} */
function spansOf(periods, first) {
  let next = first;
  return periods.filter(({ count }) => count > 0).map((period) => {
    next += period.count;
    return { ...period, index: next - period.count };
  });
}

/** A listed picture, without the attributes that would fill the memory.
 * @param {Rest.Image} image @returns {Hit} */
const brief = ({ id, file_attributes: { width, height } }) => ({ id, ratio: Math.min(4, Math.max(0.4, Number(width) / Number(height) || 4 / 3)) });

export class TimelineSource {
  /** Null: there is no picture here any more. @type {Map<number, Hit | null>} */
  hits = new Map();
  /** The pages after the first ones, by their positions. @type {Map<number, Start>} */
  tokens = new Map();
  /** Loading is done in turns, since it changes the spans. @type {Promise<unknown>} */
  turns = Promise.resolve();

  /** @param {string} collection @param {Dates} dates */
  constructor(collection, { filter, periods, count }) {
    this.collection = collection;
    this.filter = filter;
    this.count = count;
    this.months = spansOf(periods, 0);
    /** The months, and parts of the large ones. */
    this.spans = [...this.months];
    this.dated = periods.reduce((sum, period) => sum + period.count, 0);
    /** Pictures without a date can only be listed from their first one on. Up to here, they can be reached at once. */
    this.reach = this.dated;
  }

  /** Takes one step towards the picture at a position, unless that is there.
   * @param {number} index */
  step(index) {
    const done = this.turns.then(() => (this.hits.has(index) ? undefined : this.#step(index)));
    this.turns = done.catch(() => {});
    return done;
  }

  /** @param {number} index */
  async at(index) {
    if (index < 0 || index >= this.count) return null;
    while (!this.hits.has(index)) await this.step(index);
    return this.hits.get(index);
  }

  /** The position of a picture that is kept; else -1.
   * @param {string | null} id */
  indexOf(id) {
    return [...this.hits].find(([, hit]) => hit?.id === id)?.[0] ?? -1;
  }

  /** @param {number} index */
  async #step(index) {
    const span = index < this.dated ? sure(this.spans.findLast((one) => one.index <= index)) : null;
    /** @type {Start} */
    let start = span ? { index: span.index, before: span.to } : { index: this.dated, before: null };
    for (const one of this.tokens.values()) if (one.index <= index && one.index > start.index) start = one;
    // Pictures of the same second cannot be told apart, so these are reached page by page.
    if (span && index - start.index >= 2 * PAGE && span.to - span.from > 1000) return this.#split(span);
    // One page serves many small months, also for somebody who scrolls up.
    const earlier = span && this.spans.find((one) => one.index > index - PAGE / 2 && one.index < start.index && !this.hits.has(one.index));
    return this.#load(earlier ? { index: earlier.index, before: earlier.to } : start, index);
  }

  /** @param {number} from @param {number} to */
  #within(from, to) {
    return { all_of: [this.filter, `taken >= ${iso(from)} and ${takenBefore(to)}`] };
  }

  /** Divides a span into its days, or else into halves.
   * @param {Span} span */
  async #split(span) {
    const { from, to, count, index } = span;
    const middle = from + Math.ceil((to - from) / 2000) * 1000;
    let parts = to - from > DAY ? (await periodsOf(this.collection, this.#within(from, to), 'day')).periods : [];
    if (to - from <= DAY) {
      const later = (await counts(this.collection, { filter: this.#within(middle, to) }, { exact: true })).image_count;
      parts = [{ from: middle, to, count: later }, { from, to: middle, count: count - later }];
    }
    // The collection may have changed since it was counted, but the other spans keep their positions.
    const spans = spansOf(parts, index).filter((part) => part.index < index + count);
    this.spans.splice(this.spans.indexOf(span), 1, ...(spans.length ? spans : [{ ...span, from: to }]));
  }

  /** @param {Start} start @param {number} wanted */
  async #load({ index, before, token }, wanted) {
    const part = before === null ? `not ${takenBefore(this.months[0].to)}` : takenBefore(before);
    const order = before === null ? {} : { order_by: '-taken' };
    const page = await listed(this.collection, { filter: { all_of: [this.filter, part] }, ...order, page_size: PAGE, page_token: token });
    const end = before === null ? this.count : this.dated;
    const next = Math.min(end, index + page.images.length);
    for (let i = index; i < next; i += 1) this.hits.set(i, brief(page.images[i - index]));
    if (!page.next_page_token) for (let i = Math.max(next, wanted - PAGE); i < Math.min(end, wanted + PAGE); i += 1) this.hits.set(i, null);
    else if (next === index) await this.#load({ index, before, token: page.next_page_token }, wanted);
    else if (next < end) this.tokens.set(next, { index: next, before, token: page.next_page_token });
    if (before === null) this.reach = Math.max(this.reach, next);
    for (const i of this.hits.keys()) if (Math.abs(i - wanted) > KEPT) this.hits.delete(i);
  }
}
