// Translates mouse, touch and keyboard input on the embedding map into camera movements, clicks and lassos.
import { applyPinch, CLICK_TOLERANCE_PIXELS, distance, wheelZoomFactor } from './gestures.js';

/** @typedef {import('./map_camera.js').Position} Position */
/**
 * Gesture callbacks. Positions are in view coordinates. `onLasso` is called repeatedly while the user draws a lasso,
 * and once more with `isClosed` set when the pointer is released.
 * @typedef {{
 *   onHover(position: Position | null): void,
 *   onClick(position: Position, options: { toggleSelection: boolean, radius?: number }): void,
 *   onLasso(path: Position[], state: { isClosed: boolean }): void,
 *   isLassoMode(): boolean,
 * }} Actions
 */

const PAN_STEP_PIXELS = 80;
const MIN_LASSO_SEGMENT_PIXELS = 2;

export class Gestures {
  /** @type {Map<number, Position>} */
  pointers = new Map();
  /**
   * Where the pointer was pressed. Null once the gesture can no longer be a click.
   * @type {Position | null}
   */
  clickPosition = null;
  /** @type {Position[] | null} */
  lassoPath = null;

  /**
   * @param {HTMLElement} surface
   * @param {import('./map_camera.js').Camera} camera
   * @param {Actions} actions
   */
  constructor(surface, camera, actions) {
    this.surface = surface;
    this.camera = camera;
    this.actions = actions;
    surface.addEventListener('pointerdown', (event) => this.#onPointerDown(event));
    surface.addEventListener('pointermove', (event) => this.#onPointerMove(event));
    surface.addEventListener('pointerup', (event) => this.#onPointerUp(event));
    surface.addEventListener('pointercancel', (event) => {
      this.pointers.delete(event.pointerId);
      this.#cancelGesture();
    });

    // Handle `click` instead of `pointerup`. If `pointerup` opened the image viewer, the click event that follows a tap
    // would land on that viewer.
    surface.addEventListener('click', (event) => {
      if (this.clickPosition) {
        const toggleSelection = actions.isLassoMode() || event.shiftKey || event.ctrlKey || event.metaKey;
        actions.onClick(this.clickPosition, { toggleSelection });
      }
    });

    surface.addEventListener('pointerleave', () => actions.onHover(null));
    surface.addEventListener('keydown', (event) => this.#onKeyDown(event));
    surface.addEventListener(
      'wheel',
      (event) => {
        event.preventDefault();
        camera.zoomBy(wheelZoomFactor(event), this.#pointerPosition(event));
      },
      { passive: false },
    );
  }

  /** @param {MouseEvent} event */
  #pointerPosition({ clientX, clientY }) {
    const { left, top } = this.surface.getBoundingClientRect();
    return { x: clientX - left, y: clientY - top };
  }

  #cancelGesture() {
    this.clickPosition = null;
    this.lassoPath = null;
    this.actions.onLasso([], { isClosed: false });
  }

  /** @param {PointerEvent} event */
  #onPointerDown(event) {
    // Ignore all buttons except the primary one, which has the number 0.
    if (event.button) return;
    const position = this.#pointerPosition(event);
    this.surface.setPointerCapture(event.pointerId);
    this.pointers.set(event.pointerId, position);
    this.clickPosition = position;
    this.lassoPath = event.shiftKey || this.actions.isLassoMode() ? [position] : null;
    if (this.pointers.size > 1) this.#cancelGesture();
  }

  /** @param {PointerEvent} event */
  #onPointerMove(event) {
    const position = this.#pointerPosition(event);
    const previous = this.pointers.get(event.pointerId);
    if (!previous) return this.actions.onHover(position);
    if (this.clickPosition && distance(position, this.clickPosition) < CLICK_TOLERANCE_PIXELS) return;

    this.clickPosition = null;
    this.pointers.set(event.pointerId, position);
    const otherPointer = [...this.pointers].find(([id]) => id !== event.pointerId)?.[1];
    if (otherPointer) {
      applyPinch(this.camera, previous, position, otherPointer);
    } else if (this.lassoPath) {
      if (distance(position, this.lassoPath[this.lassoPath.length - 1]) > MIN_LASSO_SEGMENT_PIXELS) {
        this.lassoPath.push(position);
      }
      this.actions.onLasso(this.lassoPath, { isClosed: false });
    } else {
      this.camera.pan(position.x - previous.x, position.y - previous.y);
    }
  }

  /** @param {PointerEvent} event */
  #onPointerUp(event) {
    this.pointers.delete(event.pointerId);
    if (this.lassoPath) this.actions.onLasso(this.lassoPath, { isClosed: true });
    this.lassoPath = null;
  }

  /** @param {KeyboardEvent} event */
  #onKeyDown(event) {
    const { camera, actions } = this;
    const center = { x: camera.width / 2, y: camera.height / 2 };
    // Enter and Space act on the point nearest to the center, anywhere in the view.
    const radius = Math.hypot(center.x, center.y);
    const step = event.shiftKey ? PAN_STEP_PIXELS / 8 : PAN_STEP_PIXELS;
    const zoomIn = () => camera.zoomBy(2, center, { animate: true });
    /** @type {Record<string, () => void>} */
    const keys = {
      ArrowLeft: () => camera.pan(step, 0),
      ArrowRight: () => camera.pan(-step, 0),
      ArrowUp: () => camera.pan(0, step),
      ArrowDown: () => camera.pan(0, -step),
      '+': zoomIn,
      '=': zoomIn,
      '-': () => camera.zoomBy(0.5, center, { animate: true }),
      0: () => camera.fit(),
      Enter: () => actions.onClick(center, { toggleSelection: false, radius }),
      ' ': () => actions.onClick(center, { toggleSelection: true, radius }),
      ...(this.lassoPath && { Escape: () => this.#cancelGesture() }),
    };

    if (!keys[event.key] || event.ctrlKey || event.metaKey || event.altKey) return;
    event.preventDefault();
    event.stopPropagation();
    keys[event.key]();
  }
}
