// The frame on the query picture: the search uses only the part inside.
import { $, el, sure, targetOf } from './ui.js';

const SMALLEST = 28;
const STEP = 0.02;
/** @param {number} value @param {number} least @param {number} most */
const clamp = (value, least, most) => Math.max(least, Math.min(most, value));

/** Draws a part of a loaded picture on a canvas. Its shorter side has at most 512 pixels, which is enough for the encoder.
 * @param {HTMLImageElement} image @param {Maybe<Part>} part */
export function drawn(image, part) {
  const { x, y, w, h } = part ?? { x: 0, y: 0, w: 1, h: 1 };
  const [width, height] = [image.naturalWidth * w, image.naturalHeight * h];
  const scale = Math.min(1, 512 / Math.min(width, height));
  const canvas = el('canvas', { width: Math.max(1, Math.round(width * scale)), height: Math.max(1, Math.round(height * scale)) });
  const context = sure(canvas.getContext('2d'));
  context.fillStyle = '#fff';
  context.fillRect(0, 0, canvas.width, canvas.height);
  context.drawImage(image, image.naturalWidth * x, image.naturalHeight * y, width, height, 0, 0, canvas.width, canvas.height);
  return canvas;
}

/** The same as a JPEG. Does not use `toBlob`, because browsers delay that until they are idle.
 * @param {HTMLImageElement} image @param {Maybe<Part>} part */
export async function cutOut(image, part) {
  const [, text] = drawn(image, part).toDataURL('image/jpeg', 0.9).split(',');
  return new Blob([Uint8Array.from(atob(text), (letter) => letter.charCodeAt(0))], { type: 'image/jpeg' });
}

/** @typedef {{ x: number, y: number }} Point */

export class CropFrame {
  /** @type {Maybe<Part>} */ part = null;
  /** The frame is moved `from` a point, or is resized around a `fixed` one.
   * @type {{ from: Point, part: Part } | { fixed: Point, idle?: boolean } | null} */
  drag = null;

  /** Calls `changed(part)` while the frame moves; null is the whole picture.
   * @param {HTMLElement} root @param {(part: Maybe<Part>) => void} changed */
  constructor(root, changed) {
    this.root = root;
    this.changed = changed;
    this.frame = $('.frame', root);
    root.addEventListener('pointerdown', (event) => this.#down(event));
    root.addEventListener('pointermove', (event) => this.#move(event));
    for (const end of ['pointerup', 'pointercancel']) root.addEventListener(end, () => this.#up());
    this.frame.addEventListener('keydown', (event) => this.#key(event));
    this.set(null);
  }

  /** @param {Maybe<Part>} part */
  set(part) {
    this.part = part;
    const { x, y, w, h } = part ?? { x: 0, y: 0, w: 1, h: 1 };
    /** @param {number} value */
    const percent = (value) => `${value * 100}%`;
    Object.assign(this.frame.style, { left: percent(x), top: percent(y), width: percent(w), height: percent(h) });
    this.root.classList.toggle('whole', !part);
  }

  /** @param {Part} part */
  #tell(part) {
    const whole = part.w > 0.985 && part.h > 0.985;
    this.set(whole ? null : part);
    this.changed(this.part);
  }

  /** @param {PointerEvent} event */
  #point(event) {
    const box = this.root.getBoundingClientRect();
    return { x: clamp((event.clientX - box.left) / box.width, 0, 1), y: clamp((event.clientY - box.top) / box.height, 0, 1) };
  }

  /** @param {PointerEvent} event */
  #down(event) {
    if (event.button || this.root.classList.contains('still')) return;
    const at = this.#point(event);
    const part = this.part ?? { x: 0, y: 0, w: 1, h: 1 };
    const corner = targetOf(event).dataset.corner;
    if (corner) {
      // The opposite corner stays in place.
      this.drag = { fixed: { x: corner.includes('w') ? part.x + part.w : part.x, y: corner.includes('n') ? part.y + part.h : part.y } };
    } else if (this.part && this.frame.contains(targetOf(event))) {
      this.drag = { from: at, part };
    } else if (event.pointerType === 'mouse' || event.pointerType === 'pen') {
      this.drag = { fixed: at, idle: true };
    } else return;
    this.root.setPointerCapture(event.pointerId);
    this.root.classList.add('dragging');
    this.frame.focus({ preventScroll: true, focusVisible: false });
    event.preventDefault();
  }

  /** @param {PointerEvent} event */
  #move(event) {
    if (!this.drag) return;
    const at = this.#point(event);
    if ('from' in this.drag) {
      const { from, part } = this.drag;
      this.#tell({ ...part, x: clamp(part.x + at.x - from.x, 0, 1 - part.w), y: clamp(part.y + at.y - from.y, 0, 1 - part.h) });
      return;
    }
    const { fixed, idle } = this.drag;
    const [least, lowest] = [SMALLEST / this.root.clientWidth, SMALLEST / this.root.clientHeight];
    if (idle && Math.abs(at.x - fixed.x) < least / 3 && Math.abs(at.y - fixed.y) < lowest / 3) return;
    this.drag.idle = false;
    /** @param {number} a @param {number} b @param {number} smallest */
    const side = (a, b, smallest) => {
      const size = Math.max(smallest, Math.abs(b - a));
      const start = clamp(b < a ? a - size : a, 0, 1 - size);
      return [start, size];
    };
    const [x, w] = side(fixed.x, at.x, least);
    const [y, h] = side(fixed.y, at.y, lowest);
    this.#tell({ x, y, w, h });
  }

  #up() {
    this.drag = null;
    this.root.classList.remove('dragging');
  }

  /** @param {KeyboardEvent} event */
  #key(event) {
    const way = { ArrowLeft: [-1, 0], ArrowRight: [1, 0], ArrowUp: [0, -1], ArrowDown: [0, 1] }[event.key];
    const size = { '+': 1, '=': 1, '-': -1 }[event.key];
    if (!way && !size && event.key !== 'Escape') return;
    event.preventDefault();
    if (event.key === 'Escape') return void (this.part && this.#tell({ x: 0, y: 0, w: 1, h: 1 }));
    const part = this.part ?? { x: 0.2, y: 0.2, w: 0.6, h: 0.6 };
    let { x, y, w, h } = part;
    if (size || event.shiftKey) {
      const [wider, higher] = size ? [size, size] : sure(way);
      w = clamp(w + wider * STEP * 2, 0.08, 1);
      h = clamp(h + higher * STEP * 2, 0.08, 1);
      if (size) [x, y] = [x + (part.w - w) / 2, y + (part.h - h) / 2];
    } else if (way) [x, y] = [x + way[0] * STEP, y + way[1] * STEP];
    this.#tell({ w, h, x: clamp(x, 0, 1 - w), y: clamp(y, 0, 1 - h) });
  }
}
