// Helpers for duplicate groups, and for the requests that record the user's decisions to keep or hide images.
//
// Two images of a group have special roles, and one image may have both:
// - The kept copy is the best image, which the user is advised to keep.
// - The representative is the first image. The `relation` of every other image compares it with the representative.
//   For example, `relation.is_whole` marks an uncropped image from which the representative was cropped.
//
// An image's `verdict` is the server's recommendation, and its `decision` is the user's choice. The flag `keep` follows
// the user's choice if there is one, and the recommendation otherwise. The verdict 'review' marks a duplicate that the
// user should check, because deleting it might lose something.
import { nonNull } from './ui.js';

/**
 * Returns the ID of an image, or of the whole video or document that it stands for.
 * @param {Rest.Duplicate} image
 */
export const memberName = ({ id, file_id: fileId }) => fileId || id;

/** @param {Rest.Duplicate} image */
export const isHidden = ({ decision }) => decision === 'hidden';

/** @param {Rest.Duplicate} image */
export const isDecided = ({ decision }) => decision === 'kept' || decision === 'hidden';

/** @param {Rest.Duplicate} image */
export const isSuggestedToHide = (image) => !image.keep && !isDecided(image);

/**
 * Whether the representative shows everything that this image shows. This holds for the representative itself, and for
 * its copies and crops.
 * @param {Rest.Duplicate} image
 */
const isCoveredByRepresentative = ({ relation }) => relation?.kind !== 'similar_shot' && !relation?.is_whole;

/**
 * Returns the group's kept copy, which the other images are compared with.
 * @param {DuplicateGroup} group
 */
export function findKeptCopy({ images }) {
  const keptImages = images.filter(({ keep }) => keep);
  return (
    keptImages.find((image) => isCoveredByRepresentative(image) && image.verdict !== 'review') ??
    keptImages.find(isCoveredByRepresentative) ??
    keptImages.find(({ relation }) => relation?.is_whole) ??
    images[0]
  );
}

/**
 * Returns the relation to display for an image, which is normally its relation to the representative. The
 * representative has no relation of its own, so it gets the inverse of the kept copy's relation. Returns null for the
 * kept copy.
 * @param {DuplicateGroup} group
 * @param {Rest.Duplicate} image
 */
export function getRelation(group, image, keptCopy = findKeptCopy(group)) {
  if (image === keptCopy) return null;
  if (image.relation) return image.relation;
  const reverse = nonNull(keptCopy.relation);
  return { ...reverse, is_whole: reverse.kind === 'part_of' && !reverse.is_whole };
}

/**
 * @param {DuplicateGroup} group
 * @param {Rest.DuplicateKind} kind
 */
export function filterByKind(group, kind) {
  const keptCopy = findKeptCopy(group);
  return group.images.filter((image) => getRelation(group, image, keptCopy)?.kind === kind);
}

/**
 * @param {DuplicateGroup} group
 * @param {Rest.DuplicateKind} kind
 */
export const isUnresolved = (group, kind) => !filterByKind(group, kind).every(isDecided);

/** @param {Rest.Duplicate[]} images */
const ids = (images) => images.map(({ id }) => id);

/**
 * Builds a decision that keeps `selected` and the images marked `keep`, and hides the rest. If `selected` was not
 * marked `keep`, it replaces the copy that the server preferred to it (`preferred_id`), and that copy is hidden.
 * @param {DuplicateGroup} group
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
 * @param {DuplicateGroup} group
 * @param {Rest.Duplicate} selected
 */
export function buildToggleDecision(group, selected) {
  const keptImages = group.images.filter(({ keep }) => keep);
  if (!selected.keep) {
    // Keep `selected` in addition to the copies that are already kept, so list those copies too.
    return {
      keep: ids([
        ...keptImages.filter((image) => isCoveredByRepresentative(image) && image.verdict !== 'review'),
        selected,
      ]),
    };
  }
  const others = keptImages.filter((image) => image !== selected);
  const isLastCopy = isCoveredByRepresentative(selected) && !others.some(isCoveredByRepresentative);
  if (!others.length || (isLastCopy && group.images.some(isSuggestedToHide))) return null;

  // If no copy is recommended, hiding all but one of them chooses the remaining one.
  const isTie = keptImages.every(({ verdict }) => verdict === 'review');
  if (isTie && others.length === 1) return { keep: ids(others), hide: [selected.id] };

  // List the other kept copies explicitly, so that the server does not suggest a different one.
  return {
    keep:
      isCoveredByRepresentative(selected) && selected.verdict !== 'review'
        ? ids(others.filter(isCoveredByRepresentative))
        : [],
    hide: [selected.id],
  };
}

/**
 * Returns the IDs to mark as not duplicates. These are normally the selected image and the representative. If the kept
 * copy or the representative is selected, the whole group is marked.
 * @param {DuplicateGroup} group
 * @param {Rest.Duplicate} selected
 */
export const notDuplicateIds = (group, selected) =>
  ids(selected.relation && selected !== findKeptCopy(group) ? [group.images[0], selected] : group.images);

/**
 * Applies a decision locally, and returns the group's images as the server would now list them.
 * @param {Rest.Duplicate[]} images
 * @param {UserDecision} decision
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
 * In the request, `unhide` clears a decision to keep or to hide an image.
 * @param {Rest.Duplicate[]} images
 * @param {UserDecision} decision
 */
export function buildUndoDecision(images, { keep = [], hide = [] }) {
  const affected = images.filter(({ id }) => keep.includes(id) || hide.includes(id));
  return {
    keep: ids(affected.filter(({ decision }) => decision === 'kept')),
    hide: ids(affected.filter(isHidden)),
    unhide: ids(affected.filter((image) => !isDecided(image))),
  };
}
