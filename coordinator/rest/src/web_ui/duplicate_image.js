// Draws duplicates as SVG, and maps coordinates between them. Matrices are affine transforms in the format of CSS
// `matrix()`. Coordinates are fractions of an image's width and height.
//
// The server provides each image's transform to the representative, which is the first image of its duplicate group.
import { fetchOriginal } from './originals.js';
import { getThumbnail, originalUrl } from './thumbnails.js';

/** @typedef {{ src: string, aspectRatio: number, findOriginal(): Promise<string | null> }} Preview */

const IDENTITY = [1, 0, 0, 1, 0, 0];
export const FULL_IMAGE = { left: 0, top: 0, width: 1, height: 1 };

/**
 * @param {number[]} matrix
 * @param {number[]} point
 */
const transformPoint = ([a, b, c, d, e, f], [x, y]) => [a * x + c * y + e, b * x + d * y + f];

/** @param {Rest.Duplicate} image */
const transformToRepresentative = ({ relation }) => (relation?.transform?.length === 6 ? relation.transform : IDENTITY);

/** @param {number[]} matrix */
function inverse([a, b, c, d, e, f]) {
  const determinant = a * d - b * c;
  return determinant ? [d, -b, -c, a, c * f - d * e, b * e - a * f].map((n) => n / determinant) : IDENTITY;
}

/**
 * Returns the transform from one image of a group to another, composed through the group's representative.
 * @param {Rest.Duplicate} from
 * @param {Rest.Duplicate} to
 */
export function transformBetween(from, to) {
  const [a, b, c, d, e, f] = transformToRepresentative(from);
  const fromRepresentative = inverse(transformToRepresentative(to));
  // Multiply the two matrices column by column. The translation applies only to the last column.
  const linearPart = [...fromRepresentative.slice(0, 4), 0, 0];
  return [
    ...transformPoint(linearPart, [a, b]),
    ...transformPoint(linearPart, [c, d]),
    ...transformPoint(fromRepresentative, [e, f]),
  ];
}

/** @param {Rest.Box} box */
export const corners = ({ left: x, top: y, width, height }, matrix = IDENTITY) =>
  [
    [x, y],
    [x + width, y],
    [x + width, y + height],
    [x, y + height],
  ].map((point) => transformPoint(matrix, point));

/**
 * @param {string} name
 * @param {Record<string, Params[string] | number[][]>} attributes
 * @param {...Node} children
 */
export function svg(name, attributes = {}, ...children) {
  const node = document.createElementNS('http://www.w3.org/2000/svg', name);
  for (const [key, value] of Object.entries(attributes)) node.setAttribute(key, `${value}`);
  node.append(...children);
  return node;
}

/**
 * Loads an image's thumbnail. Returns null if it cannot be shown.
 * @param {string} collection
 * @param {string} id
 * @returns {Promise<Preview | null>}
 */
export async function loadPreview(collection, id) {
  const thumbnail = getThumbnail(collection, id);
  const { image } = thumbnail;
  await thumbnail.details;
  const isDecoded =
    image.src &&
    (await image.decode().then(
      () => true,
      () => false,
    ));
  const aspectRatio = image.naturalWidth / image.naturalHeight;
  const findOriginal = async () => originalUrl(collection, id) ?? fetchOriginal(collection, id, aspectRatio);
  return isDecoded ? { src: image.src, aspectRatio, findOriginal } : null;
}

/**
 * Creates an SVG image that fills the unit square, transformed by `matrix`. With `useOriginal`, the original replaces
 * the thumbnail once it has loaded.
 * @param {Preview} preview
 */
export function svgImage({ src, findOriginal }, { matrix = IDENTITY, useOriginal = false } = {}) {
  const node = svg('image', {
    href: src,
    width: 1,
    height: 1,
    preserveAspectRatio: 'none',
    transform: `matrix(${matrix})`,
  });

  const showOriginal = async () => {
    const url = await findOriginal();
    if (!url) return;
    await Object.assign(new Image(), { referrerPolicy: 'no-referrer', src: url }).decode();
    node.setAttribute('href', url);
  };
  // The thumbnail stays if the original cannot be loaded.
  if (useOriginal) showOriginal().catch(() => {});
  return node;
}
