// The embedding map's camera. Map coordinates range from 0 to 1, and view coordinates are CSS pixels.

/** @typedef {{ x: number, y: number }} Position */
/** @typedef {{ left: number, top: number, right: number, bottom: number }} Area */

/** @type {Area} */
export const FULL_MAP = { left: 0, top: 0, right: 1, bottom: 1 };
const MAX_ZOOM = 5000;
const ANIMATION_MS = 450;
const MIN_ZOOM = 0.7;
/** Limits how far `fit` zooms in on a small area. */
const MAX_FIT_ZOOM = 40;
const FIT_PADDING_FRACTION = 0.16;
const MAX_FIT_PADDING_PIXELS = 110;

/**
 * @param {number} value
 * @param {number} low
 * @param {number} high
 */
export const clamp = (value, low, high) => Math.min(high, Math.max(low, value));

/**
 * @param {Area} area
 * @param {Position} position
 */
export const containsPoint = (area, { x, y }) => x >= area.left && x <= area.right && y >= area.top && y <= area.bottom;

/**
 * @param {Area} outer
 * @param {Area} inner
 */
export const containsArea = (outer, { left, top, right, bottom }) =>
  containsPoint(outer, { x: left, y: top }) && containsPoint(outer, { x: right, y: bottom });

/** @param {Area} area */
export const areaSize = ({ left, top, right, bottom }) => (right - left) * (bottom - top);

/**
 * @param {Area} area
 * @returns {Area}
 */
const clipToMap = ({ left, top, right, bottom }) => ({
  left: clamp(left, 0, 1),
  top: clamp(top, 0, 1),
  right: clamp(right, 0, 1),
  bottom: clamp(bottom, 0, 1),
});

/**
 * Returns the bounding box of `positions`, ignoring the outermost `trimFraction` of them on each side.
 * @param {Position[]} positions
 * @returns {Area}
 */
export function boundingArea(positions, { trimFraction = 0 } = {}) {
  if (!positions.length) return FULL_MAP;
  const [xs, ys] = /** @type {const} */ (['x', 'y']).map((axis) =>
    Float64Array.from(positions, (position) => position[axis]).sort(),
  );
  const first = Math.floor(positions.length * trimFraction);
  const last = positions.length - 1 - first;
  return { left: xs[first], top: ys[first], right: xs[last], bottom: ys[last] };
}

export class Camera {
  // The center of the view in map coordinates, and the number of pixels per map unit.
  x = 0.5;
  y = 0.5;
  scale = 1;
  width = 1;
  height = 1;
  /** The area of the map that contains the images. */
  dataBounds = FULL_MAP;
  animationFrameId = 0;

  /** @param {() => void} onMove */
  constructor(onMove) {
    this.onMove = onMove;
  }

  /** The zoom level, where 1 fits all images into the view. */
  get zoom() {
    return this.scale / this.#scaleToFit(this.dataBounds);
  }

  /** Returns the visible area, extended on each side by `margin` times the view size. */
  visibleArea({ margin = 0 } = {}) {
    const halfWidth = (this.width * (0.5 + margin)) / this.scale;
    const halfHeight = (this.height * (0.5 + margin)) / this.scale;
    return clipToMap({
      left: this.x - halfWidth,
      top: this.y - halfHeight,
      right: this.x + halfWidth,
      bottom: this.y + halfHeight,
    });
  }

  /**
   * The area whose images the sidebar counts, which is normally the visible area. If all of `dataBounds` is visible, it
   * is the full map, so that the count includes outliers.
   */
  get areaToCount() {
    return containsArea(this.visibleArea(), this.dataBounds) ? FULL_MAP : this.visibleArea();
  }

  /** @param {Position} position */
  mapToView({ x, y }) {
    return { x: (x - this.x) * this.scale + this.width / 2, y: (y - this.y) * this.scale + this.height / 2 };
  }

  /** @param {Position} position */
  viewToMap({ x, y }) {
    return { x: (x - this.width / 2) / this.scale + this.x, y: (y - this.height / 2) / this.scale + this.y };
  }

  /**
   * @param {number} width
   * @param {number} height
   */
  resize(width, height) {
    const { zoom } = this;
    this.width = width;
    this.height = height;
    this.scale = zoom * this.#scaleToFit(this.dataBounds);
  }

  /**
   * Pans the map by a distance in pixels.
   * @param {number} x
   * @param {number} y
   */
  pan(x, y) {
    this.#moveTo(this.x - x / this.scale, this.y - y / this.scale, this.scale);
  }

  /**
   * Zooms by `factor`, keeping the view position `anchor` fixed.
   * @param {number} factor
   * @param {Position} anchor
   */
  zoomBy(factor, anchor = { x: this.width / 2, y: this.height / 2 }, { animate = false } = {}) {
    const clampedFactor = clamp(this.zoom * factor, MIN_ZOOM, MAX_ZOOM) / this.zoom;
    const { x, y } = this.viewToMap(anchor);
    this.#moveTo(
      x + (this.x - x) / clampedFactor,
      y + (this.y - y) / clampedFactor,
      this.scale * clampedFactor,
      animate ? ANIMATION_MS / 2 : 0,
    );
  }

  /** @param {Area} area */
  fit(area = this.dataBounds, { animate = true } = {}) {
    const scale = Math.min(this.#scaleToFit(area), MAX_FIT_ZOOM * this.#scaleToFit(this.dataBounds));
    this.#moveTo((area.left + area.right) / 2, (area.top + area.bottom) / 2, scale, animate ? ANIMATION_MS : 0);
  }

  /** @param {Area} area */
  #scaleToFit({ left, top, right, bottom }) {
    /**
     * Returns the scale at which `mapLength` fills `pixels`, minus padding. The lower bound prevents division by zero.
     * @param {number} pixels
     * @param {number} mapLength
     */
    const axisScale = (pixels, mapLength) =>
      (pixels - Math.min(pixels * FIT_PADDING_FRACTION, MAX_FIT_PADDING_PIXELS)) / Math.max(mapLength, 1e-4);
    return Math.min(axisScale(this.width, right - left), axisScale(this.height, bottom - top));
  }

  /**
   * @param {number} x
   * @param {number} y
   * @param {number} scale
   * @param {number} durationMs
   */
  #moveTo(x, y, scale, durationMs = 0) {
    cancelAnimationFrame(this.animationFrameId);
    const from = { x: this.x, y: this.y, scale: this.scale, time: performance.now() };
    const isInstant = !durationMs || matchMedia('(prefers-reduced-motion: reduce)').matches;
    const step = () => {
      // The fraction of the movement that remains, with cubic ease-out.
      const remaining = isInstant ? 0 : Math.max(0, 1 - (performance.now() - from.time) / durationMs) ** 3;
      // Interpolate the view's width instead of its scale, so that every point moves in a straight line.
      this.scale = 1 / (remaining / from.scale + (1 - remaining) / scale);
      this.x = clamp(x + (from.x - x) * remaining, 0, 1);
      this.y = clamp(y + (from.y - y) * remaining, 0, 1);
      if (remaining) this.animationFrameId = requestAnimationFrame(step);
      this.onMove();
    };
    step();
  }
}
