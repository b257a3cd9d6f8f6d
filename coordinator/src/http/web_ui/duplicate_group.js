// Helpers for duplicate groups, and for the requests that record the user's decisions to keep or hide images.
//
// A group's first image is its representative. Every other image has a `relation` to the representative, in which
// `is_whole` means that the representative is a crop of that image. The kept copy is the group's best image, and need
// not be the representative. `keep` is the server's suggestion until the user makes a `decision`.
import { nonNull } from './ui.js';

/** @param {Rest.Duplicate} image */
export const isHidden = ({ decision }) => decision === 'hidden';

/** @param {Rest.Duplicate} image */
export const isDecided = ({ decision }) => decision === 'kept' || decision === 'hidden';

/** @param {Rest.Duplicate} image */
export const isSuggestedToHide = (image) => !image.keep && !isDecided(image);

/**
 * Whether the image is the representative, or a copy or crop of it, and therefore shows nothing additional.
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
 * Returns the relation to display for an image, which is normally its relation to the representative. The
 * representative has no relation of its own, so it gets the inverse of the kept copy's relation. Returns null for the
 * kept copy.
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
 * Builds a decision that keeps `selected` and the images marked `keep`, and hides the rest. If `selected` was not
 * marked `keep`, it replaces the copy that the server preferred to it (`preferred_id`), and that copy is hidden.
 * @param {Group} group
 * @param {Rest.Duplicate} selected
 */
export function buildKeepDecision({ images }, selected) {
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
export function buildToggleDecision(group, selected) {
  const keptImages = group.images.filter(({ keep }) => keep);
  if (!selected.keep) {
    return { keep: ids([...keptImages.filter((image) => isCopy(image) && image.verdict !== 'review'), selected]) };
  }
  const others = keptImages.filter((image) => image !== selected);
  const isLastCopy = isCopy(selected) && !others.some(isCopy);
  if (!others.length || (isLastCopy && group.images.some(isSuggestedToHide))) return null;

  // List the other kept copies explicitly, so that the server does not suggest a different one.
  return {
    keep: isCopy(selected) && selected.verdict !== 'review' ? ids(others.filter(isCopy)) : [],
    hide: [selected.id],
  };
}

/**
 * Returns the IDs to mark as not duplicates. These are normally the selected image and the representative. If the kept
 * copy or the representative is selected, the whole group is marked.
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
      // The marked images leave the group, except for the representative.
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
export function buildUndoDecision(images, { keep = [], hide = [], not_duplicates: [notDuplicates] = [] }) {
  if (notDuplicates) return { reset: notDuplicates.ids };
  const affected = images.filter(({ id }) => keep.includes(id) || hide.includes(id));
  return {
    keep: ids(affected.filter(({ decision }) => decision === 'kept')),
    hide: ids(affected.filter(isHidden)),
    unhide: ids(affected.filter((image) => !isDecided(image))),
  };
}
