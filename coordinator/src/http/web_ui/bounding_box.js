// Draws a hit's bounding box, which shows where in the image the query matched.
import { el } from './ui.js';

/**
 * Returns the name of the third of an axis that contains the center of a range.
 * @param {number} start
 * @param {number} size
 * @param {string[]} names
 */
const nameThird = (start, size, names) => names[Math.min(2, Math.floor((start + size / 2) * 3))];

/**
 * Describes the position of a hit's box, such as "Found at the top left". Returns undefined if it has none.
 * @param {Partial<Hit>} hit
 */
export function describeBox({ box, verified } = {}) {
  if (!box) return undefined;
  const position =
    `${nameThird(box.top, box.height, ['top', '', 'bottom'])} ${nameThird(box.left, box.width, ['left', '', 'right'])}`.trim();
  return `${verified ? 'Found' : 'Best match'} at the ${position || 'center'}`;
}

/**
 * Draws the box of `hit` over the image in `container`. The `.box-overlay` rules in style.css position it.
 * @param {HTMLElement} container
 * @param {Hit | undefined} hit
 * @param {HTMLImageElement} image
 */
export function drawBox(container, hit, image) {
  container.querySelector('.box-overlay')?.remove();

  /** @param {Record<string, number>} values */
  const setCssVariables = (values) => {
    for (const [name, value] of Object.entries(values)) container.style.setProperty(`--${name}`, `${value}`);
  };

  const { left = 0, top = 0, width = 1, height = 1 } = hit?.box ?? {};

  // If the tile crops its image, shift the image so that the box stays visible.
  /**
   * @param {number} start
   * @param {number} size
   */
  const objectPosition = (start, size) => (size < 0.99 ? Math.min(1, start / (1 - size)) : 0.5);
  setCssVariables({ left, top, width, height, x: objectPosition(left, width), y: objectPosition(top, height) });
  if (!hit?.box) return;

  const overlay = el('span', {
    className: hit.verified ? 'box-overlay verified' : 'box-overlay',
    role: 'img',
    ariaLabel: describeBox(hit),
  });
  container.append(overlay);
  const draw = () => {
    setCssVariables({ 'aspect-ratio': image.naturalWidth / image.naturalHeight });
    overlay.append(el('i'));
  };
  if (image.naturalWidth) draw();
  else image.addEventListener('load', draw, { once: true });
}
