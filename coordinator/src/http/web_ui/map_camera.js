// Which part of the map is in view. The map is a square from 0 to 1; the view is measured in CSS pixels.

/** @typedef {{ x: number, y: number }} Spot */
/** @typedef {{ left: number, top: number, right: number, bottom: number }} Area */

/** @type {Area} */
export const WHOLE = { left: 0, top: 0, right: 1, bottom: 1 };
const MOST_ZOOM = 5000;
const FLIGHT = 450;

/** @param {number} value @param {number} low @param {number} high */
export const clamp = (value, low, high) => Math.min(high, Math.max(low, value));
/** @param {Area} area @param {Spot} spot */
export const holds = (area, { x, y }) => x >= area.left && x <= area.right && y >= area.top && y <= area.bottom;
/** @param {Area} outer @param {Area} inner */
export const covers = (outer, { left, top, right, bottom }) => holds(outer, { x: left, y: top }) && holds(outer, { x: right, y: bottom });
/** @param {Area} area */
export const sizeOf = ({ left, top, right, bottom }) => (right - left) * (bottom - top);
/** The part of an area that is on the map.
 * @param {Area} area @returns {Area} */
export const cut = ({ left, top, right, bottom }) => ({ left: clamp(left, 0, 1), top: clamp(top, 0, 1), right: clamp(right, 0, 1), bottom: clamp(bottom, 0, 1) });

/** The smallest area with all spots but the share `outer` on each side.
 * @param {Spot[]} spots @returns {Area} */
export function around(spots, outer = 0) {
  if (!spots.length) return WHOLE;
  const [xs, ys] = /** @type {const} */ (['x', 'y']).map((axis) => Float64Array.from(spots, (spot) => spot[axis]).sort());
  const first = Math.floor(spots.length * outer);
  const last = spots.length - 1 - first;
  return { left: xs[first], top: ys[first], right: xs[last], bottom: ys[last] };
}

export class Camera {
  // The middle of the view on the map, and the pixels of the map's side.
  x = 0.5; y = 0.5; scale = 1;
  width = 1; height = 1;
  /** Where the pictures are. */
  home = WHOLE;
  flight = 0;

  /** @param {() => void} moved */
  constructor(moved) {
    this.moved = moved;
  }

  /** 1 while all pictures just fit. */
  get zoom() {
    return this.scale / this.#fitting(this.home);
  }

  /** The part of the map in view, with a margin in shares of the view. */
  area(margin = 0) {
    const [x, y] = [this.width, this.height].map((side) => side * (0.5 + margin) / this.scale);
    return cut({ left: this.x - x, top: this.y - y, right: this.x + x, bottom: this.y + y });
  }

  /** The part in view, or the whole map if at most a few strays are outside. */
  get counted() {
    return covers(this.area(), this.home) ? WHOLE : this.area();
  }

  /** @param {Spot} spot */
  toView({ x, y }) {
    return { x: (x - this.x) * this.scale + this.width / 2, y: (y - this.y) * this.scale + this.height / 2 };
  }

  /** @param {Spot} spot */
  toMap({ x, y }) {
    return { x: (x - this.width / 2) / this.scale + this.x, y: (y - this.height / 2) / this.scale + this.y };
  }

  /** @param {number} width @param {number} height */
  resize(width, height) {
    const { zoom } = this;
    Object.assign(this, { width, height });
    this.scale = zoom * this.#fitting(this.home);
  }

  /** Moves the map by so many pixels.
   * @param {number} x @param {number} y */
  pan(x, y) {
    this.#go(this.x - x / this.scale, this.y - y / this.scale, this.scale);
  }

  /** Zooms, while the map stays where it is at a spot of the view.
   * @param {number} factor @param {Spot} at */
  magnify(factor, at = { x: this.width / 2, y: this.height / 2 }, { gently = false } = {}) {
    const by = clamp(this.zoom * factor, 0.7, MOST_ZOOM) / this.zoom;
    const { x, y } = this.toMap(at);
    this.#go(x + (this.x - x) / by, y + (this.y - y) / by, this.scale * by, gently ? FLIGHT / 2 : 0);
  }

  /** @param {Area} area */
  fit(area = this.home, { gently = true } = {}) {
    const scale = Math.min(this.#fitting(area), 40 * this.#fitting(this.home));
    this.#go((area.left + area.right) / 2, (area.top + area.bottom) / 2, scale, gently ? FLIGHT : 0);
  }

  /** @param {Area} area */
  #fitting({ left, top, right, bottom }) {
    /** @param {number} pixels @param {number} side */
    const along = (pixels, side) => (pixels - Math.min(pixels * 0.16, 110)) / Math.max(side, 1e-4);
    return Math.min(along(this.width, right - left), along(this.height, bottom - top));
  }

  /** @param {number} x @param {number} y @param {number} scale @param {number} lasting in milliseconds */
  #go(x, y, scale, lasting = 0) {
    cancelAnimationFrame(this.flight);
    const from = { x: this.x, y: this.y, scale: this.scale, time: performance.now() };
    const still = !lasting || matchMedia('(prefers-reduced-motion: reduce)').matches;
    const step = () => {
      const left = still ? 0 : Math.max(0, 1 - (performance.now() - from.time) / lasting) ** 3;
      // The width of the view changes in step with its middle, so that each point moves along a straight line.
      this.scale = 1 / (left / from.scale + (1 - left) / scale);
      this.x = clamp(x + (from.x - x) * left, 0, 1);
      this.y = clamp(y + (from.y - y) * left, 0, 1);
      if (left) this.flight = requestAnimationFrame(step);
      this.moved();
    };
    step();
  }
}
