// The crop frame on the query image. Only the region inside it is searched for.
//
// Positions and sizes are fractions of the image's width and height, unless their names say pixels.
import { $, el, eventTarget, nonNull } from './ui.js';

const MIN_CROP_PIXELS = 28;
const KEYBOARD_STEP = 0.02;
const MIN_KEYBOARD_CROP_SIZE = 0.08;
/** A frame that is larger than this on both axes counts as the entire image. */
const FULL_IMAGE_THRESHOLD = 0.985;
const JPEG_QUALITY = 0.9;
/** A shorter side of this many pixels is enough for an embedding model. */
const EMBEDDING_SIZE = 512;
const FULL_IMAGE = { x: 0, y: 0, w: 1, h: 1 };
const INITIAL_KEYBOARD_CROP = { x: 0.2, y: 0.2, w: 0.6, h: 0.6 };

/**
 * @param {number} value
 * @param {number} min
 * @param {number} max
 */
const clamp = (value, min, max) => Math.max(min, Math.min(max, value));

/**
 * Draws a region of a loaded image on a canvas, scaled to at most `size` pixels on the shorter side.
 * @param {HTMLImageElement} image
 * @param {Maybe<Crop>} crop
 */
export function cropToCanvas(image, crop, size = EMBEDDING_SIZE) {
  const { x, y, w, h } = crop ?? FULL_IMAGE;
  const width = image.naturalWidth * w;
  const height = image.naturalHeight * h;
  const scale = Math.min(1, size / Math.min(width, height));
  const canvas = el('canvas', {
    width: Math.max(1, Math.round(width * scale)),
    height: Math.max(1, Math.round(height * scale)),
  });
  const context = nonNull(canvas.getContext('2d'));
  context.fillStyle = '#fff';
  context.fillRect(0, 0, canvas.width, canvas.height);
  context.drawImage(
    image,
    image.naturalWidth * x,
    image.naturalHeight * y,
    width,
    height,
    0,
    0,
    canvas.width,
    canvas.height,
  );
  return canvas;
}

/**
 * Encodes a region of a loaded image as a JPEG. Avoids `toBlob`, which browsers defer until they are idle.
 * @param {HTMLImageElement} image
 * @param {Maybe<Crop>} crop
 */
export async function cropToJpeg(image, crop, size = EMBEDDING_SIZE) {
  const [, base64] = cropToCanvas(image, crop, size).toDataURL('image/jpeg', JPEG_QUALITY).split(',');
  return new Blob([Uint8Array.from(atob(base64), (char) => char.charCodeAt(0))], { type: 'image/jpeg' });
}

/** @typedef {{ x: number, y: number }} Point */

export class CropFrame {
  /** @type {Maybe<Crop>} */
  crop = null;
  /**
   * The current drag, which either moves the frame or resizes it. For a move, `from` and `crop` are the pointer
   * position and the frame when the drag began. For a resize, `anchor` is the corner that stays in place. When drawing
   * a new frame, `isPending` is set until the pointer has moved far enough to tell the drag from a click.
   * @type {{ from: Point, crop: Crop } | { anchor: Point, isPending?: boolean } | null}
   */
  drag = null;

  /**
   * Calls `onChange` whenever the frame changes, with null if it covers the entire image.
   * @param {HTMLElement} root
   * @param {(crop: Maybe<Crop>) => void} onChange
   */
  constructor(root, onChange) {
    this.root = root;
    this.onChange = onChange;
    this.frame = $('.frame', root);
    root.addEventListener('pointerdown', (event) => this.#onPointerDown(event));
    root.addEventListener('pointermove', (event) => this.#onPointerMove(event));
    for (const type of ['pointerup', 'pointercancel']) root.addEventListener(type, () => this.#onPointerUp());
    this.frame.addEventListener('keydown', (event) => this.#onKeyDown(event));
    this.set(null);
  }

  /** @param {Maybe<Crop>} crop */
  set(crop) {
    this.crop = crop;
    const { x, y, w, h } = crop ?? FULL_IMAGE;
    /** @param {number} value */
    const percent = (value) => `${value * 100}%`;
    Object.assign(this.frame.style, { left: percent(x), top: percent(y), width: percent(w), height: percent(h) });
    this.root.classList.toggle('uncropped', !crop);
  }

  /** @param {Crop} crop */
  #update(crop) {
    const isFullImage = crop.w > FULL_IMAGE_THRESHOLD && crop.h > FULL_IMAGE_THRESHOLD;
    this.set(isFullImage ? null : crop);
    this.onChange(this.crop);
  }

  /** @param {PointerEvent} event */
  #pointerPosition(event) {
    const box = this.root.getBoundingClientRect();
    return {
      x: clamp((event.clientX - box.left) / box.width, 0, 1),
      y: clamp((event.clientY - box.top) / box.height, 0, 1),
    };
  }

  /** @param {PointerEvent} event */
  #onPointerDown(event) {
    if (event.button || this.root.classList.contains('no-crop')) return;

    const position = this.#pointerPosition(event);
    const crop = this.crop ?? FULL_IMAGE;
    const corner = eventTarget(event).dataset.corner;
    if (corner) {
      // Corners are named by compass direction, such as "nw". The opposite corner stays in place.
      this.drag = {
        anchor: {
          x: corner.includes('w') ? crop.x + crop.w : crop.x,
          y: corner.includes('n') ? crop.y + crop.h : crop.y,
        },
      };
    } else if (this.crop && this.frame.contains(eventTarget(event))) {
      this.drag = { from: position, crop };
    } else if (event.pointerType === 'mouse' || event.pointerType === 'pen') {
      this.drag = { anchor: position, isPending: true };
    } else {
      return;
    }

    this.root.setPointerCapture(event.pointerId);
    this.root.classList.add('dragging');
    this.frame.focus({ preventScroll: true, focusVisible: false });
    event.preventDefault();
  }

  /** @param {PointerEvent} event */
  #onPointerMove(event) {
    if (!this.drag) return;
    const position = this.#pointerPosition(event);
    if ('from' in this.drag) {
      const { from, crop } = this.drag;
      this.#update({
        ...crop,
        x: clamp(crop.x + position.x - from.x, 0, 1 - crop.w),
        y: clamp(crop.y + position.y - from.y, 0, 1 - crop.h),
      });
      return;
    }

    const { anchor, isPending } = this.drag;
    const minWidth = MIN_CROP_PIXELS / this.root.clientWidth;
    const minHeight = MIN_CROP_PIXELS / this.root.clientHeight;
    if (
      isPending &&
      Math.abs(position.x - anchor.x) < minWidth / 3 &&
      Math.abs(position.y - anchor.y) < minHeight / 3
    ) {
      return;
    }

    this.drag.isPending = false;

    /**
     * @param {number} fixedEdge
     * @param {number} draggedEdge
     * @param {number} minSize
     */
    const resizeAxis = (fixedEdge, draggedEdge, minSize) => {
      const size = Math.max(minSize, Math.abs(draggedEdge - fixedEdge));
      const start = clamp(draggedEdge < fixedEdge ? fixedEdge - size : fixedEdge, 0, 1 - size);
      return [start, size];
    };

    const [x, w] = resizeAxis(anchor.x, position.x, minWidth);
    const [y, h] = resizeAxis(anchor.y, position.y, minHeight);
    this.#update({ x, y, w, h });
  }

  #onPointerUp() {
    this.drag = null;
    this.root.classList.remove('dragging');
  }

  /** @param {KeyboardEvent} event */
  #onKeyDown(event) {
    const direction = { ArrowLeft: [-1, 0], ArrowRight: [1, 0], ArrowUp: [0, -1], ArrowDown: [0, 1] }[event.key];
    const zoom = { '+': 1, '=': 1, '-': -1 }[event.key];
    if (!direction && !zoom && event.key !== 'Escape') return;
    event.preventDefault();
    if (event.key === 'Escape') {
      if (this.crop) this.#update(FULL_IMAGE);
      return;
    }

    const crop = this.crop ?? INITIAL_KEYBOARD_CROP;
    let { x, y, w, h } = crop;
    if (zoom || event.shiftKey) {
      const [widthChange, heightChange] = zoom ? [zoom, zoom] : nonNull(direction);
      w = clamp(w + widthChange * KEYBOARD_STEP * 2, MIN_KEYBOARD_CROP_SIZE, 1);
      h = clamp(h + heightChange * KEYBOARD_STEP * 2, MIN_KEYBOARD_CROP_SIZE, 1);
      if (zoom) {
        x = x + (crop.w - w) / 2;
        y = y + (crop.h - h) / 2;
      }
    } else if (direction) {
      x = x + direction[0] * KEYBOARD_STEP;
      y = y + direction[1] * KEYBOARD_STEP;
    }
    this.#update({ w, h, x: clamp(x, 0, 1 - w), y: clamp(y, 0, 1 - h) });
  }
}
