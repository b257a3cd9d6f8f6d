// Helpers for duplicate groups and for building decision requests. A group's first image is its center. Every other
// image has a relation to the center.
import { nonNull } from './ui.js';

/** @param {Rest.Duplicate} image */
export const isHidden = ({ decision }) => decision === 'hidden';

/** @param {Rest.Duplicate} image */
export const isDecided = ({ decision }) => decision === 'kept' || decision === 'hidden';

/** @param {Rest.Duplicate} image */
export const isSuggestedToHide = (image) => !image.keep && !isDecided(image);

/**
 * Whether all of an image's content is also in the group's center.
 * @param {Rest.Duplicate} image
 */
const isCopy = ({ relation }) => relation?.kind !== 'similar_shot' && !relation?.is_whole;

/**
 * Returns the group's kept copy, which the other images are compared with.
 * @param {Group} group
 */
export function findKeptCopy({ images }) {
  const keptImages = images.filter(({ keep }) => keep);
  return (
    keptImages.find((image) => isCopy(image) && image.verdict !== 'review') ??
    keptImages.find(isCopy) ??
    keptImages.find(({ relation }) => relation?.is_whole) ??
    images[0]
  );
}

/**
 * Returns an image's relation to the center, or the center's relation to the kept copy. Null for the kept copy.
 * @param {Group} group
 * @param {Rest.Duplicate} image
 */
export function getRelation(group, image, keptCopy = findKeptCopy(group)) {
  if (image === keptCopy) return null;
  if (image.relation) return image.relation;
  const reverse = nonNull(keptCopy.relation);
  return { ...reverse, is_whole: reverse.kind === 'part_of' && !reverse.is_whole };
}

/**
 * @param {Group} group
 * @param {Rest.DuplicateKind} kind
 */
export function filterByKind(group, kind) {
  const keptCopy = findKeptCopy(group);
  return group.images.filter((image) => getRelation(group, image, keptCopy)?.kind === kind);
}

/**
 * @param {Group} group
 * @param {Rest.DuplicateKind} kind
 */
export const isUnresolved = (group, kind) => !filterByKind(group, kind).every(isDecided);

/** @param {Rest.Duplicate[]} images */
const ids = (images) => images.map(({ id }) => id);

/**
 * Builds a decision that resolves the whole group. If `selected` was redundant, it is kept instead of its preferred
 * copy.
 * @param {Group} group
 * @param {Rest.Duplicate} selected
 */
export function keepDecision({ images }, selected) {
  /** @param {Rest.Duplicate} image */
  const isKept = (image) => image === selected || (image.keep && (selected.keep || image.id !== selected.preferred_id));
  return { keep: ids(images.filter(isKept)), hide: ids(images.filter((image) => !isKept(image))) };
}

/**
 * Builds a decision that toggles `selected` between kept and hidden. Returns null if that would hide the last kept
 * copy.
 * @param {Group} group
 * @param {Rest.Duplicate} selected
 */
export function toggleDecision(group, selected) {
  const keptImages = group.images.filter(({ keep }) => keep);
  if (!selected.keep) {
    return { keep: ids([...keptImages.filter((image) => isCopy(image) && image.verdict !== 'review'), selected]) };
  }
  const others = keptImages.filter((image) => image !== selected);
  if (!others.length || (isCopy(selected) && !others.some(isCopy) && group.images.some(isSuggestedToHide))) return null;
  // List the other kept copies explicitly, so that the server does not suggest a different one.
  return {
    keep: isCopy(selected) && selected.verdict !== 'review' ? ids(others.filter(isCopy)) : [],
    hide: [selected.id],
  };
}

/**
 * Returns the IDs to mark as not duplicates: the selected image and the center, or the whole group if the kept copy or
 * the center is selected.
 * @param {Group} group
 * @param {Rest.Duplicate} selected
 */
export const notDuplicateIds = (group, selected) =>
  ids(selected.relation && selected !== findKeptCopy(group) ? [group.images[0], selected] : group.images);

/**
 * Applies a decision locally, and returns the group's images as the server would now list them.
 * @param {Rest.Duplicate[]} images
 * @param {Decision} decision
 * @returns {Rest.Duplicate[]}
 */
export function applyDecision(images, { keep = [], hide = [], not_duplicates: [notDuplicates] = [] }) {
  return images.flatMap((image) => {
    if (notDuplicates?.ids.includes(image.id)) {
      if (image.relation) return [];
      return isHidden(image) ? { ...image, decision: undefined } : image;
    }
    if (keep.includes(image.id)) return { ...image, keep: true, decision: 'kept' };
    return hide.includes(image.id)
      ? { ...image, keep: false, decision: 'hidden', reason: image.keep ? 'decided' : image.reason }
      : image;
  });
}

/**
 * Builds the request that reverts a decision. `images` is the group's state before that decision.
 * @param {Rest.Duplicate[]} images
 * @param {Decision} decision
 */
export function undoDecision(images, { keep = [], hide = [], not_duplicates: [notDuplicates] = [] }) {
  if (notDuplicates) return { reset: notDuplicates.ids };
  const affected = images.filter(({ id }) => keep.includes(id) || hide.includes(id));
  return {
    keep: ids(affected.filter(({ decision }) => decision === 'kept')),
    hide: ids(affected.filter(isHidden)),
    unhide: ids(affected.filter((image) => !isDecided(image))),
  };
}
