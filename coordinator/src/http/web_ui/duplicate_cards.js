// The images of a group side by side, each with its fate and with what sets it apart.
import { $, count, el, readable, sure } from './ui.js';
import { isDecided, isHidden, keeperOf, relationOf } from './duplicate_group.js';
import { between, corners, loaded, square, svg } from './duplicate_picture.js';

/** @typedef {HTMLLIElement & { image: Rest.Duplicate, ready?: Promise<void> }} Card */
/** @typedef {(image: Rest.Duplicate) => void} Choose */

/** Most images in one row of large pictures. */
const FEW = 4;
/** @type {Record<string, string>} */
const REASONS = { not_cropped: 'is not cropped', not_edited: 'is not edited', more_pixels: 'has more pixels', not_upscaled: 'is not enlarged', not_damaged: 'is not damaged', not_missing: 'is still there', more_metadata: 'is better described' };
/** @type {Record<string, string>} */
const DOUBTS = { even: 'Either may be the original.', fine_detail: 'Small print may differ.', same_file: 'It is a link, or has another name.', last_copy: 'No sound copy is left for it.' };
/** @type {Record<string, string>} */
const DIFFERENCES = { grey: 'one is grey', brightness: 'brighter or darker', sharpness: 'other sharpness', overlay: 'caption or watermark', colors: 'other colors', content: 'other content' };
const KINDS = { identical: 'Identical', same_image: 'Same picture', part_of: 'A part', similar_shot: 'Another shot' };

/** @param {string} id */
const fileName = (id) => id.slice(id.lastIndexOf('/') + 1) || id;
/** @param {number} bytes */
export const size = (bytes) => (bytes < 1e6 ? `${Math.round(bytes / 1e3) || 1} KB` : bytes < 1e9 ? `${(bytes / 1e6).toFixed(1)} MB` : `${(bytes / 1e9).toFixed(1)} GB`);
/** Why a copy is not spare, unless its differences say so.
 * @param {Rest.Duplicate} image */
const doubtOf = ({ doubt, extras, relation }) => (`${extras}` === 'pixels' ? 'Its further pixels may be real.' : doubt === 'has_more' ? `The kept one lacks its ${extras.join(', ').replaceAll('_', ' ').replace('taken', 'date')}.`
  : doubt === 'edited' && relation?.kind === 'same_image' && !relation.differences?.length ? 'One has been through an editor.' : DOUBTS[doubt]);

/** Why the keeper is preferred.
 * @param {Group} group */
function reasonFor({ images }) {
  const reasons = images.map(({ reason }) => reason);
  const plain = Object.keys(REASONS).filter((reason) => reasons.includes(reason)).map((reason) => REASONS[reason]);
  if (plain.length) return `It ${plain.slice(0, 2).join(' and ')}`;
  if (reasons.includes('decided')) return 'Chosen by hand';
  return reasons.includes('first_id') ? 'As good, and first by name' : '';
}

/** "Same picture: mirrored, 25 % of the pixels".
 * @param {Group} group @param {Rest.Duplicate} image */
export function described(group, image, keeper = keeperOf(group)) {
  const relation = relationOf(group, image, keeper);
  if (!relation) return reasonFor(group);
  if (image.identical_to) return `Identical to ${fileName(image.identical_to)}`;
  const [center] = group.images;
  const other = image === center ? keeper : center;
  /** @param {Rest.Duplicate} image */
  const pixels = ({ file_attributes: { width, height } = {} }) => Number(width) * Number(height);
  const share = relation.kind === 'same_image' ? pixels(image) / pixels(other) : 1;
  const words = [
    ...(relation.differences ?? []).map((name) => DIFFERENCES[name] ?? name),
    share < 0.95 && `${Math.max(1, Math.round(share * 100))}\u00a0% of the pixels`,
    share > 1.05 && 'more pixels',
  ].filter(Boolean);
  const kind = relation.is_whole ? 'The whole' : KINDS[relation.kind];
  const beside = other !== keeper && keeper.relation?.kind !== 'identical' ? ` (beside ${fileName(other.id)})` : '';
  return `${kind}${words.length ? `: ${words.join(', ')}` : ''}${beside}`;
}

/** What the file knows. That which differs from the keeper's stands out.
 * @param {Rest.Duplicate} image @param {Rest.Duplicate} keeper */
function facts(image, keeper) {
  /** @param {Rest.Duplicate} image */
  const told = ({ file_attributes: { width, height, bytes, format, taken, camera } = {} }) => [width && height && `${count(width)} × ${count(height)}`, bytes && size(bytes), format, taken && readable(taken), camera];
  const [mine, theirs] = [told(image), told(keeper)];
  if (theirs[3]) mine[3] ??= 'no date';
  return el('p', { className: 'known' }, ...mine.flatMap((text, i) => (text ? [el(text === theirs[i] ? 'span' : 'em', {}, text), ' '] : [])));
}

/** @param {Rest.Duplicate} image */
export const fateOf = (image) => (isHidden(image) ? 'Hidden' : !image.keep ? 'Spare' : isDecided(image) ? 'Kept' : image.verdict === 'look' ? 'Look' : 'Keep');

/** The outlines of the parts that lie in an image. Those in the center are drawn on the keeper, if that shows as much.
 * @param {Group} group @param {Rest.Duplicate} image @param {Rest.Duplicate} keeper */
function outlines({ images }, image, keeper) {
  // Two lines, a dark and a light one, show on any picture.
  /** @param {Rest.Duplicate} part @param {number[][]} points */
  const outline = (part, points) => svg('g', { 'data-part': images.indexOf(part) }, svg('polygon', { points }), svg('polygon', { points }));
  if (image.relation?.is_whole) return image.relation.box ? [outline(image, corners(image.relation.box))] : [];
  if (image !== (keeper.relation?.kind === 'part_of' ? images[0] : keeper)) return [];
  const parts = images.filter(({ relation }) => relation?.box && relation.kind === 'part_of' && !relation.is_whole);
  return parts.map((part) => outline(part, corners(sure(part.relation?.box), between(images[0], image))));
}

/** @param {string} collection @param {Group} group @param {Rest.Duplicate} image @param {Rest.Duplicate} keeper
 * @param {Choose} [choose] */
function card(collection, group, image, keeper, choose) {
  const { id } = image;
  const [fate, words] = [fateOf(image), described(group, image, keeper)];
  const button = el('button', { className: 'shot', 'aria-label': `${id}. ${fate}. ${words}`, onclick: () => choose?.(image) });
  const root = /** @type {Card} */ (el('li', { className: `card ${fate === 'Look' ? 'doubted' : image.keep ? 'stays' : isHidden(image) ? 'gone' : 'goes'}` }, button,
    el('div', {}, el('p', { className: 'fate' }, el('b', {}, fate), ' ', el('span', {}, words)),
      ...(fate === 'Look' && doubtOf(image) ? [el('p', { className: 'doubt' }, doubtOf(image))] : []),
      el('p', { className: 'file', title: id }, el('span', {}, id.slice(0, -fileName(id).length)), el('bdi', {}, fileName(id))), facts(image, keeper))));
  root.image = image;
  root.ready = loaded(collection, id).then((picture) => {
    if (!picture) return button.append('No thumbnail');
    const { ratio } = picture;
    root.style.setProperty('--ratio', `${Math.min(3, Math.max(0.5, ratio))}`);
    const drawn = svg('g', { transform: `scale(${ratio} 1)` }, square(picture, { sharp: group.images.length <= FEW }), ...outlines(group, image, keeper));
    return button.append(svg('svg', { viewBox: `0 0 ${ratio} 1`, 'aria-hidden': true }, drawn));
  });
  return root;
}

/** The list of a group's images: the keeper, then those of the class `kind`, then the rest. Waits for the first pictures.
 * @param {string} collection @param {Group} group @param {Rest.DuplicateKind} kind @param {Choose} [choose] */
export async function cards(collection, group, kind, choose) {
  const keeper = keeperOf(group);
  /** @param {Rest.Duplicate} image */
  const rank = (image) => (image === keeper ? 0 : relationOf(group, image, keeper)?.kind === kind ? 1 : 2);
  // The order stays when decisions change the keeper.
  group.order ??= group.images.toSorted((one, other) => rank(one) - rank(other)).map(({ id }) => id);
  const byId = new Map(group.images.map((image) => [image.id, image]));
  const all = group.order.filter((id) => byId.has(id)).map((id) => card(collection, group, sure(byId.get(id)), keeper, choose));
  await Promise.race([Promise.all(all.slice(0, 30).map(({ ready }) => ready)), new Promise((resolve) => { setTimeout(resolve, 1000); })]);
  return el('ul', { className: all.length > FEW ? 'cards many' : 'cards', 'aria-label': 'The pictures of this group' }, ...all);
}

/** @param {Element} list */
export const cardsOf = (list) => /** @type {Card[]} */ ([...list.children]);

/** Marks the chosen image, and its outline if it is a part. Returns its button.
 * @param {Element} list @param {Group} group @param {Rest.Duplicate} chosen */
export function mark(list, group, chosen) {
  let found = null;
  for (const card of cardsOf(list)) {
    const [{ image }, button] = [card, $('.shot', card)];
    Object.assign(button, { ariaPressed: image === chosen, tabIndex: image === chosen ? 0 : -1 });
    if (image === chosen) found = button;
  }
  const all = /** @type {SVGElement[]} */ ([...list.querySelectorAll('[data-part]')]);
  const own = all.find(({ dataset }) => group.images[Number(dataset.part)] === chosen);
  for (const outline of all) outline.classList.toggle('faint', Boolean(own) && outline !== own);
  return found;
}
