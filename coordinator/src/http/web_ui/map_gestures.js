// Turns the mouse, fingers and keys on the map into moves of the camera, clicks and lassos.
import { clamp } from './map_camera.js';

/** @typedef {import('./map_camera.js').Spot} Spot */
/** All spots are those of the view. `choose`: `toggles` the selection instead of opening. `loop`: the lasso so far, or `closed`.
 * @typedef {{ hover(at: Spot | null): void, choose(at: Spot, toggles: boolean, reach?: number): void,
 *   loop(path: Spot[], closed: boolean): void, wantsLasso(): boolean }} Actions */

/** Pixels that a pointer may slip in a click. */
const SLIP = 5;
const STEP = 80;

/** @param {Spot} one @param {Spot} other */
const distance = (one, other) => Math.hypot(one.x - other.x, one.y - other.y);

export class Gestures {
  /** @type {Map<number, Spot>} */ pointers = new Map();
  /** Where the pointer went down, while this may become a click. @type {Spot | null} */
  pressed = null;
  /** @type {Spot[] | null} */ path = null;

  /** @param {HTMLElement} surface @param {import('./map_camera.js').Camera} camera @param {Actions} actions */
  constructor(surface, camera, actions) {
    this.surface = surface;
    this.camera = camera;
    this.actions = actions;
    surface.addEventListener('pointerdown', (event) => this.#down(event));
    surface.addEventListener('pointermove', (event) => this.#move(event));
    surface.addEventListener('pointerup', (event) => this.#up(event));
    surface.addEventListener('pointercancel', (event) => {
      this.pointers.delete(event.pointerId);
      this.#drop();
    });
    // Not on pointerup: a finger's click would then hit the viewer, which has opened under it.
    surface.addEventListener('click', (event) => this.pressed && actions.choose(this.pressed, actions.wantsLasso() || event.shiftKey || event.ctrlKey || event.metaKey));
    surface.addEventListener('pointerleave', () => actions.hover(null));
    surface.addEventListener('keydown', (event) => this.#key(event));
    surface.addEventListener('wheel', (event) => {
      event.preventDefault();
      // A pinch on a touchpad comes as small steps with Ctrl.
      const pixels = event.deltaY * (event.deltaMode ? 30 : 1) * (event.ctrlKey ? 4 : 1);
      camera.magnify(2 ** (-clamp(pixels, -150, 150) / 280), this.#at(event));
    }, { passive: false });
  }

  /** @param {MouseEvent} event */
  #at({ clientX, clientY }) {
    const { left, top } = this.surface.getBoundingClientRect();
    return { x: clientX - left, y: clientY - top };
  }

  #drop() {
    this.pressed = null;
    this.path = null;
    this.actions.loop([], false);
  }

  /** @param {PointerEvent} event */
  #down(event) {
    if (event.button) return;
    const at = this.#at(event);
    this.surface.setPointerCapture(event.pointerId);
    this.pointers.set(event.pointerId, at);
    this.pressed = at;
    this.path = event.shiftKey || this.actions.wantsLasso() ? [at] : null;
    if (this.pointers.size > 1) this.#drop();
  }

  /** @param {PointerEvent} event */
  #move(event) {
    const at = this.#at(event);
    const before = this.pointers.get(event.pointerId);
    if (!before) return this.actions.hover(at);
    if (this.pressed && distance(at, this.pressed) < SLIP) return;
    this.pressed = null;
    this.pointers.set(event.pointerId, at);
    const other = [...this.pointers].find(([id]) => id !== event.pointerId)?.[1];
    if (other) {
      this.camera.pan((at.x - before.x) / 2, (at.y - before.y) / 2);
      this.camera.magnify((distance(at, other) || 1) / (distance(before, other) || 1), { x: (at.x + other.x) / 2, y: (at.y + other.y) / 2 });
    } else if (this.path) {
      if (distance(at, this.path[this.path.length - 1]) > 2) this.path.push(at);
      this.actions.loop(this.path, false);
    } else this.camera.pan(at.x - before.x, at.y - before.y);
  }

  /** @param {PointerEvent} event */
  #up(event) {
    this.pointers.delete(event.pointerId);
    if (this.path) this.actions.loop(this.path, true);
    this.path = null;
  }

  /** @param {KeyboardEvent} event */
  #key(event) {
    const { camera, actions } = this;
    const middle = { x: camera.width / 2, y: camera.height / 2 };
    const step = event.shiftKey ? STEP / 8 : STEP;
    const closer = () => camera.magnify(2, middle, { gently: true });
    /** @type {Record<string, () => void>} */
    const keys = {
      ArrowLeft: () => camera.pan(step, 0),
      ArrowRight: () => camera.pan(-step, 0),
      ArrowUp: () => camera.pan(0, step),
      ArrowDown: () => camera.pan(0, -step),
      '+': closer,
      '=': closer,
      '-': () => camera.magnify(0.5, middle, { gently: true }),
      0: () => camera.fit(),
      Enter: () => actions.choose(middle, false, Math.hypot(middle.x, middle.y)),
      ' ': () => actions.choose(middle, true, Math.hypot(middle.x, middle.y)),
      ...(this.path && { Escape: () => this.#drop() }),
    };
    if (!keys[event.key] || event.ctrlKey || event.metaKey || event.altKey) return;
    event.preventDefault();
    event.stopPropagation();
    keys[event.key]();
  }
}
