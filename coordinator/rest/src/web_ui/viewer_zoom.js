// Zooms and pans the image in the viewer.
//
// The image and its overlays are in a layer, which fills the frame at scale 1. Zooming enlarges the layer, and the
// frame clips it. Positions are in pixels from the frame's top left corner.
import { nonNull } from './ui.js';

/** @typedef {import('./gestures.js').Position} Position */

/** The factor by which a key or a button zooms. */
export const ZOOM_STEP = 2;
/** How far the user can zoom beyond the scale that a click zooms to. */
const MAX_MAGNIFICATION = 4;

/**
 * Limits the layer's offset on one axis, so that the image covers as much of the frame as it can.
 * @param {number} offset
 * @param {number} scale
 * @param {{ frameSize: number, imageSize: number, alignment: number }} axis The sizes at scale 1, and the fraction of
 *   the free space that lies before the image.
 */
function constrainOffset(offset, scale, { frameSize, imageSize, alignment }) {
  const margin = (frameSize - imageSize) * alignment * scale;
  const freeSpace = frameSize - imageSize * scale;
  const imageStart = freeSpace > 0 ? freeSpace * alignment : Math.max(freeSpace, Math.min(0, offset + margin));
  return imageStart - margin;
}

export class Zoom {
  scale = 1;
  offset = { x: 0, y: 0 };
  /** The longer side of the original file in pixels, or 0 if only a thumbnail is available. */
  originalSize = 0;

  /**
   * @param {HTMLElement} frame
   * @param {HTMLElement} layer
   * @param {() => void} onChange
   */
  constructor(frame, layer, onChange) {
    this.frame = frame;
    this.layer = layer;
    this.onChange = onChange;
  }

  get isZoomed() {
    return this.scale > 1;
  }

  /**
   * @param {number} factor
   * @param {Position} anchor The point that stays in place.
   */
  zoomBy(factor, anchor = { x: this.frame.clientWidth / 2, y: this.frame.clientHeight / 2 }) {
    if (!this.layer.querySelector('img')?.naturalWidth) return;
    const scale = Math.max(1, Math.min(this.scale * factor, this.#detailScale() * MAX_MAGNIFICATION));
    const growth = scale / this.scale - 1;
    this.scale = scale;
    this.pan((this.offset.x - anchor.x) * growth, (this.offset.y - anchor.y) * growth);
    this.onChange();
  }

  /** Zooms out until the whole image is visible. */
  fit() {
    this.zoomBy(0);
  }

  /** @param {Position} anchor */
  toggle(anchor) {
    if (this.isZoomed) this.fit();
    else this.zoomBy(this.#detailScale(), anchor);
  }

  /**
   * @param {number} deltaX
   * @param {number} deltaY
   */
  pan(deltaX, deltaY) {
    const [horizontal, vertical] = this.#measureAxes();
    const x = constrainOffset(this.offset.x + deltaX, this.scale, horizontal);
    const y = constrainOffset(this.offset.y + deltaY, this.scale, vertical);
    this.offset = { x, y };

    const size = `${this.scale * 100}%`;
    Object.assign(this.layer.style, { width: size, height: size, translate: `${x}px ${y}px` });
    this.frame.classList.toggle('zoomed', this.isZoomed);
  }

  /** Returns the scale at which a pixel of the original covers a pixel of the screen, but at least one zoom step. */
  #detailScale() {
    const fittedSize = Math.max(...this.#measureAxes().map(({ imageSize }) => imageSize));
    return Math.max(ZOOM_STEP, this.originalSize / (fittedSize * devicePixelRatio));
  }

  #measureAxes() {
    const image = this.layer.querySelector('img');
    const { clientWidth: width, clientHeight: height } = this.frame;
    const aspectRatio = image?.naturalWidth ? image.naturalWidth / image.naturalHeight : 1;
    const { objectPosition } = getComputedStyle(nonNull(this.layer.firstElementChild));
    const [left, top] = objectPosition.split(' ').map((percent) => parseFloat(percent) / 100);
    return [
      { frameSize: width, imageSize: Math.min(width, height * aspectRatio), alignment: left },
      { frameSize: height, imageSize: Math.min(height, width / aspectRatio), alignment: top },
    ];
  }
}
