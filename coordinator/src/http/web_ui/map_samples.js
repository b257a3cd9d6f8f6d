// The points that the map has in memory: a sample of the whole, and a denser one of the part in view.
import { WHOLE, covers, holds, sizeOf } from './map_camera.js';
import { Source } from './map_source.js';

/** @typedef {import('./map_camera.js').Area} Area */
/** @typedef {import('./map_source.js').Point} Point */
/** @typedef {{ changed(): void, failed(error: Problem): void }} Listener */

// Most points of a sample. There are at most two of each kind, however large the collection is.
const OF_WHOLE = 12000;
const OF_PART = 8000;
/** A view with less than this share of a sample's area gets a denser one. */
const DENSER = 0.4;

class Sample {
  /** @type {Point[]} */ points = [];
  /** It has all points of its area. */
  complete = false;
  loading = true;
  stop = new AbortController();

  /** @param {Source} source @param {Area} area @param {number} most @param {Listener} listener */
  constructor(source, area, most, { changed, failed }) {
    this.area = area;
    const load = async () => {
      for await (const { points, last } of source.pages(area, this.stop.signal)) {
        this.points.push(...points);
        this.complete = last;
        if (last || this.points.length >= most) return;
        changed();
      }
    };
    load().catch((error) => this.stop.signal.aborted || failed(error)).then(() => {
      this.loading = false;
      if (!this.stop.signal.aborted) changed();
    });
  }
}

export class Samples {
  /** @type {Maybe<Sample>} */ part;
  /** The sample before `part`, which fills the view until that is loaded. @type {Maybe<Sample>} */
  before;

  /** @param {Source} source without a filter @param {Listener} listener */
  constructor(source, listener) {
    this.source = source;
    this.listener = listener;
    /** Without the filter. It gives the map its shape, names and colors, so that a filter changes none of them. */
    this.ground = new Sample(source, WHOLE, OF_WHOLE, listener);
    this.whole = this.ground;
  }

  /** @param {string} filter */
  narrow(filter) {
    if (filter === this.source.filter) return;
    this.#forgetParts();
    if (this.whole !== this.ground) this.whole.stop.abort();
    this.source = new Source(this.source.collection, this.source.field, filter);
    this.whole = filter ? new Sample(this.source, WHOLE, OF_WHOLE, this.listener) : this.ground;
  }

  /** Loads what a view needs. `wider` is that view with a margin, so that small moves need nothing.
   * @param {Area} view @param {Area} wider */
  look(view, wider) {
    const { part } = this;
    /** @param {Sample} sample */
    const serves = ({ area, complete }) => covers(area, view) && (complete || sizeOf(wider) >= DENSER * sizeOf(area));
    if (serves(this.whole)) {
      if (!part) return;
      this.#forgetParts();
    } else {
      if (part && serves(part)) return;
      part?.stop.abort();
      if (part?.points.length) this.before = part;
      // In a wider view, the old sample would be a dense patch.
      if (this.before && sizeOf(wider) > 1.5 * sizeOf(this.before.area)) this.before = null;
      this.part = new Sample(this.source, wider, OF_PART, this.listener);
    }
    this.listener.changed();
  }

  /** All points that pass the filter, each once. Those of wider samples come first. */
  get points() {
    if (!this.part?.loading) this.before = null;
    if (!this.part) return this.whole.points;
    const all = [this.whole, this.before, this.part].flatMap((sample) => sample?.points ?? []);
    return [...new Map(all.map((point) => [point.id, point])).values()];
  }

  get loading() {
    return [this.ground, this.whole, this.part].some((sample) => sample?.loading);
  }

  /** The points of an area, if they are all in memory.
   * @param {Area} area */
  allIn(area) {
    return [this.whole, this.part].find((sample) => sample?.complete && covers(sample.area, area))?.points.filter((point) => holds(area, point));
  }

  close() {
    for (const sample of [this.ground, this.whole, this.part]) sample?.stop.abort();
  }

  #forgetParts() {
    this.part?.stop.abort();
    this.part = null;
    this.before = null;
  }
}
