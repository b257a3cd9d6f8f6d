// The outline of a hit's box: where in its picture the query was found.
import { el } from './ui.js';

/** @param {number} start @param {number} size @param {string[]} names */
const third = (start, size, names) => names[Math.min(2, Math.floor((start + size / 2) * 3))];

/** "Found at the top left"; undefined for a hit without a box.
 * @param {Partial<Hit>} hit */
export function whereIs({ box, verified } = {}) {
  if (!box) return undefined;
  const place = `${third(box.top, box.height, ['top', '', 'bottom'])} ${third(box.left, box.width, ['left', '', 'right'])}`.trim();
  return `${verified ? 'Found' : 'Most alike'} at the ${place || 'center'}`;
}

/** Outlines the box of `hit` in `holder`, which its picture covers or fits in: see `.spot`. `image` has that picture's shape.
 * @param {HTMLElement} holder @param {Hit | undefined} hit @param {HTMLImageElement} image */
export function outline(holder, hit, image) {
  holder.querySelector('.spot')?.remove();
  /** @param {Record<string, number>} values */
  const set = (values) => {
    for (const [name, value] of Object.entries(values)) holder.style.setProperty(`--${name}`, `${value}`);
  };
  const { left = 0, top = 0, width = 1, height = 1 } = hit?.box ?? {};
  // A tile that trims its picture keeps the box in view.
  /** @param {number} start @param {number} size */
  const shift = (start, size) => (size < 0.99 ? Math.min(1, start / (1 - size)) : 0.5);
  set({ left, top, width, height, x: shift(left, width), y: shift(top, height) });
  if (!hit?.box) return;
  const spot = el('span', { className: hit.verified ? 'spot verified' : 'spot', role: 'img', ariaLabel: whereIs(hit) });
  holder.append(spot);
  const draw = () => {
    set({ shape: image.naturalWidth / image.naturalHeight });
    spot.append(el('i'));
  };
  if (image.naturalWidth) draw();
  else image.addEventListener('load', draw, { once: true });
}
