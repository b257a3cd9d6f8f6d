// Translates mouse, touch and keyboard input in the viewer into zooming, panning and moving between images.
import { CLICK_TOLERANCE_PIXELS, applyPinch, distance, wheelZoomFactor } from './gestures.js';
import { eventTarget } from './ui.js';
import { ZOOM_STEP } from './viewer_zoom.js';

/** @typedef {import('./gestures.js').Position} Position */

const MIN_SWIPE_PIXELS = 60;
const PAN_STEP_PIXELS = 80;

export class ViewerGestures {
  /** @type {Map<number, Position>} */
  pointers = new Map();
  /** Where the current gesture began. */
  start = { x: 0, y: 0 };
  /** @type {'click' | 'drag' | 'pinch'} */
  gesture = 'click';

  /**
   * @param {import('./viewer_zoom.js').Zoom} zoom
   * @param {(direction: number) => void} step Opens the previous (-1) or the next (1) image.
   */
  constructor(zoom, step) {
    this.zoom = zoom;
    this.step = step;
    const { frame } = zoom;
    frame.addEventListener('pointerdown', (event) => this.#onPointerDown(event));
    frame.addEventListener('pointermove', (event) => this.#onPointerMove(event));
    frame.addEventListener('pointerup', (event) => this.#onPointerUp(event));
    frame.addEventListener('pointerleave', ({ pointerId }) => this.pointers.delete(pointerId));
    frame.addEventListener('click', (event) => this.#onClick(event));
    frame.addEventListener('wheel', (event) => this.#onWheel(event), { passive: false });
  }

  /** @param {KeyboardEvent} event */
  handleKey(event) {
    const { zoom, step } = this;
    /** @type {Record<string, () => void>} */
    const keys = {
      ArrowLeft: () => (zoom.isZoomed ? zoom.pan(PAN_STEP_PIXELS, 0) : step(-1)),
      ArrowRight: () => (zoom.isZoomed ? zoom.pan(-PAN_STEP_PIXELS, 0) : step(1)),
      ArrowUp: () => zoom.pan(0, PAN_STEP_PIXELS),
      ArrowDown: () => zoom.pan(0, -PAN_STEP_PIXELS),
      '+': () => zoom.zoomBy(ZOOM_STEP),
      '=': () => zoom.zoomBy(ZOOM_STEP),
      '-': () => zoom.zoomBy(1 / ZOOM_STEP),
      0: () => zoom.fit(),
    };

    if (!keys[event.key] || event.ctrlKey || event.metaKey || event.altKey) return;
    event.preventDefault();
    keys[event.key]();
  }

  /** @param {MouseEvent} event */
  #pointerPosition({ clientX, clientY }) {
    const { left, top } = this.zoom.frame.getBoundingClientRect();
    return { x: clientX - left, y: clientY - top };
  }

  /** @param {PointerEvent} event */
  #onPointerDown(event) {
    if (event.button) return;
    this.start = this.#pointerPosition(event);
    this.pointers.set(event.pointerId, this.start);
    this.gesture = this.pointers.size > 1 ? 'pinch' : 'click';
  }

  /** @param {PointerEvent} event */
  #onPointerMove(event) {
    const position = this.#pointerPosition(event);
    const previous = this.pointers.get(event.pointerId);
    if (!previous) return;
    if (this.gesture === 'click') {
      if (distance(position, this.start) < CLICK_TOLERANCE_PIXELS) return;
      this.gesture = 'drag';
      // Capturing any earlier would keep clicks from reaching the OCR lines.
      this.zoom.frame.setPointerCapture(event.pointerId);
    }

    this.pointers.set(event.pointerId, position);
    const otherFinger = [...this.pointers].find(([id]) => id !== event.pointerId)?.[1];
    if (otherFinger) applyPinch(this.zoom, previous, position, otherFinger);
    else this.zoom.pan(position.x - previous.x, position.y - previous.y);
  }

  /** @param {PointerEvent} event */
  #onPointerUp(event) {
    this.pointers.delete(event.pointerId);
    if (this.gesture !== 'drag' || event.pointerType === 'mouse' || this.zoom.isZoomed) return;

    const { x, y } = this.#pointerPosition(event);
    const isSwipe = Math.abs(x - this.start.x) > Math.max(MIN_SWIPE_PIXELS, 2 * Math.abs(y - this.start.y));
    if (isSwipe) this.step(x < this.start.x ? 1 : -1);
  }

  /** @param {MouseEvent} event */
  #onClick(event) {
    // The second click of a double click would undo the first.
    const isRepeated = event.detail > 1;
    const isOnOcrLine = eventTarget(event).closest('.lines');
    if (this.gesture === 'click' && !isRepeated && !isOnOcrLine) this.zoom.toggle(this.#pointerPosition(event));
  }

  /** @param {WheelEvent} event */
  #onWheel(event) {
    event.preventDefault();
    this.zoom.zoomBy(wheelZoomFactor(event), this.#pointerPosition(event));
  }
}
