// What a group of duplicates means, and what the user's choices ask of the server. Each image of a group but the first,
// the center, has a relation to the center.
import { sure } from './ui.js';

/** @param {Rest.Duplicate} image */
export const isHidden = ({ decision }) => decision === 'hidden';
/** @param {Rest.Duplicate} image */
export const isDecided = ({ decision }) => decision === 'kept' || decision === 'hidden';
/** Whether Omma proposes to hide an image.
 * @param {Rest.Duplicate} image */
export const isProposed = (image) => !image.keep && !isDecided(image);
/** Whether an image shows nothing that the center lacks.
 * @param {Rest.Duplicate} image */
const isCopy = ({ relation }) => relation?.kind !== 'similar_shot' && !relation?.is_whole;

/** The image with which the others are compared.
 * @param {Group} group */
export function keeperOf({ images }) {
  const kept = images.filter(({ keep }) => keep);
  return kept.find((image) => isCopy(image) && image.verdict !== 'look') ?? kept.find(isCopy) ?? kept.find(({ relation }) => relation?.is_whole) ?? images[0];
}

/** How an image relates to the keeper, or else to the center. The keeper has no relation.
 * @param {Group} group @param {Rest.Duplicate} image */
export function relationOf(group, image, keeper = keeperOf(group)) {
  if (image === keeper) return null;
  if (image.relation) return image.relation;
  const back = sure(keeper.relation);
  return { ...back, is_whole: back.kind === 'part_of' && !back.is_whole };
}

/** @param {Group} group @param {Rest.DuplicateKind} kind */
export function ofKind(group, kind) {
  const keeper = keeperOf(group);
  return group.images.filter((image) => relationOf(group, image, keeper)?.kind === kind);
}

/** @param {Group} group @param {Rest.DuplicateKind} kind */
export const isOpen = (group, kind) => !ofKind(group, kind).every(isDecided);

/** @param {Rest.Duplicate[]} images */
const ids = (images) => images.map(({ id }) => id);

/** Decides a whole group. If `chosen` was spare, it takes the place of the copy that was kept for it.
 * @param {Group} group @param {Rest.Duplicate} chosen */
export function keeping({ images }, chosen) {
  /** @param {Rest.Duplicate} image */
  const stays = (image) => image === chosen || (image.keep && (chosen.keep || image.id !== chosen.kept_id));
  return { keep: ids(images.filter(stays)), hide: ids(images.filter((image) => !stays(image))) };
}

/** Hides one image, or keeps it too; null for the last one that is kept, also among copies that are still undecided.
 * @param {Group} group @param {Rest.Duplicate} chosen */
export function toggling(group, chosen) {
  const kept = group.images.filter(({ keep }) => keep);
  if (!chosen.keep) return { keep: ids([...kept.filter((image) => isCopy(image) && image.verdict !== 'look'), chosen]) };
  const others = kept.filter((image) => image !== chosen);
  if (!others.length || (isCopy(chosen) && !others.some(isCopy) && group.images.some(isProposed))) return null;
  // The other copies are named, so that the server proposes no other keeper.
  return { keep: isCopy(chosen) && chosen.verdict !== 'look' ? ids(others.filter(isCopy)) : [], hide: [chosen.id] };
}

/** The images that are said to be no duplicates: the chosen one and the center, or all if the keeper is chosen.
 * @param {Group} group @param {Rest.Duplicate} chosen */
export const parting = (group, chosen) => ids(chosen.relation && chosen !== keeperOf(group) ? [group.images[0], chosen] : group.images);

/** The images of a group after a decision, as the server would list them.
 * @param {Rest.Duplicate[]} images @param {Decision} decision @returns {Rest.Duplicate[]} */
export function after(images, { keep = [], hide = [], not_duplicates: [apart] = [] }) {
  return images.flatMap((image) => {
    if (apart?.ids.includes(image.id)) return image.relation ? [] : isHidden(image) ? { ...image, decision: undefined } : image;
    if (keep.includes(image.id)) return { ...image, keep: true, decision: 'kept' };
    return hide.includes(image.id) ? { ...image, keep: false, decision: 'hidden', reason: image.keep ? 'decided' : image.reason } : image;
  });
}

/** The request that takes a decision back. `images`: as they were before it.
 * @param {Rest.Duplicate[]} images @param {Decision} decision */
export function undoing(images, { keep = [], hide = [], not_duplicates: [apart] = [] }) {
  if (apart) return { reset: apart.ids };
  const named = images.filter(({ id }) => keep.includes(id) || hide.includes(id));
  return { keep: ids(named.filter(({ decision }) => decision === 'kept')), hide: ids(named.filter(isHidden)), unhide: ids(named.filter((image) => !isDecided(image))) };
}
