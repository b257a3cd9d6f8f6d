// Draws the pictures of a group, and finds the places of one in another. A matrix is six numbers, as in CSS; places are
// fractions of a picture's width and height.
import { originalOf, thumbnail } from './thumbnails.js';

const SAME = [1, 0, 0, 1, 0, 0];
export const WHOLE = { left: 0, top: 0, width: 1, height: 1 };

/** @param {number[]} matrix @param {number[]} place */
const moved = ([a, b, c, d, e, f], [x, y]) => [a * x + c * y + e, b * x + d * y + f];
/** @param {Rest.Duplicate} image */
const toCenter = ({ relation }) => (relation?.transform?.length === 6 ? relation.transform : SAME);

/** @param {number[]} matrix */
function inverse([a, b, c, d, e, f]) {
  const area = a * d - b * c;
  return area ? [d, -b, -c, a, c * f - d * e, b * e - a * f].map((n) => n / area) : SAME;
}

/** The matrix from one image of a group to another, by way of the center.
 * @param {Rest.Duplicate} from @param {Rest.Duplicate} to */
export function between(from, to) {
  const [[a, b, c, d, e, f], back] = [toCenter(from), inverse(toCenter(to))];
  const turn = [...back.slice(0, 4), 0, 0];
  return [...moved(turn, [a, b]), ...moved(turn, [c, d]), ...moved(back, [e, f])];
}

/** @param {Rest.Box} box */
export const corners = ({ left: x, top: y, width, height }, matrix = SAME) => [[x, y], [x + width, y], [x + width, y + height], [x, y + height]].map((place) => moved(matrix, place));

/** @param {string} name @param {Record<string, Params[string] | number[][]>} attributes @param {...Node} children */
export function svg(name, attributes = {}, ...children) {
  const node = document.createElementNS('http://www.w3.org/2000/svg', name);
  for (const [key, value] of Object.entries(attributes)) node.setAttribute(key, `${value}`);
  node.append(...children);
  return node;
}

/** `{ src, ratio }` of an image; null if it cannot be shown.
 * @param {string} collection @param {string} id */
export async function loaded(collection, id) {
  const small = thumbnail(collection, id);
  const { image } = small;
  await small.attributes;
  const isThere = image.src && await image.decode().then(() => true, () => false);
  return isThere ? { src: image.src, ratio: image.naturalWidth / image.naturalHeight, original: originalOf(collection, id) } : null;
}

/** A loaded picture as a square of side 1, moved by a matrix. With `sharp`, the original replaces the thumbnail.
 * @param {{ src: string, original: string | null }} picture */
export function square({ src, original }, { matrix = SAME, sharp = false } = {}) {
  const node = svg('image', { href: src, width: 1, height: 1, preserveAspectRatio: 'none', transform: `matrix(${matrix})` });
  if (sharp && original) Object.assign(new Image(), { src: original }).decode().then(() => node.setAttribute('href', original), () => {});
  return node;
}
