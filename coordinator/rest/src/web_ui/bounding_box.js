// Draws a hit's bounding box, which shows where in the image the query matched.
import { el } from './ui.js';

/** A box that spans at least this fraction of an axis is treated as spanning all of it. */
const FULL_SIZE_THRESHOLD = 0.99;

/**
 * Divides an axis of the image into thirds, and returns the label of the third in which the box's center lies.
 * @param {number} start
 * @param {number} size
 * @param {string[]} labels
 */
const positionLabel = (start, size, labels) => labels[Math.min(2, Math.floor((start + size / 2) * 3))];

/**
 * Describes the position of a hit's box, such as "Found at the top left". Returns undefined if it has none.
 * A hit is `verified` if the server has located the query in it by comparing pixels. Other boxes are approximate.
 * @param {Partial<Hit>} hit
 */
export function describeBox({ box, verified } = {}) {
  if (!box) return undefined;
  const vertical = positionLabel(box.top, box.height, ['top', '', 'bottom']);
  const horizontal = positionLabel(box.left, box.width, ['left', '', 'right']);
  const position = `${vertical} ${horizontal}`.trim();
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

  /**
   * Returns the CSS `object-position` on one axis that keeps the box visible if the tile crops its image.
   * @param {number} start
   * @param {number} size
   */
  const objectPosition = (start, size) => (size < FULL_SIZE_THRESHOLD ? Math.min(1, start / (1 - size)) : 0.5);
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
    // The overlay covers the whole container. This child element is the visible rectangle.
    overlay.append(el('i'));
  };
  if (image.naturalWidth) draw();
  else image.addEventListener('load', draw, { once: true });
}
