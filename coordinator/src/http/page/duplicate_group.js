// What a group of duplicates means, and what the user's choices ask of the server. A group is { group_id, images }, as the
// server lists it: each image but the first, the centre, has a relation to the centre.

export const isHidden = ({ decision }) => decision === 'hidden';
export const isDecided = ({ decision }) => ['kept', 'hidden'].includes(decision);
/** Whether Omma proposes to hide an image. */
export const isProposed = (image) => !image.keep && !isDecided(image);
/** Whether an image shows nothing that the centre lacks. */
const isCopy = ({ relation }) => relation?.kind !== 'another_shot' && !relation?.is_whole;

/** The image with which the others are compared. */
export function keeperOf({ images }) {
  const kept = images.filter(({ keep }) => keep);
  return kept.find(isCopy) ?? kept.find(({ relation }) => relation.is_whole) ?? images[0];
}

/** How an image relates to the keeper, or else to the centre. The keeper has no relation. */
export function relationOf(group, image, keeper = keeperOf(group)) {
  if (image === keeper) return null;
  return image.relation ?? { ...keeper.relation, is_whole: keeper.relation.kind === 'part_of' && !keeper.relation.is_whole };
}

export function ofKind(group, kind) {
  const keeper = keeperOf(group);
  return group.images.filter((image) => relationOf(group, image, keeper)?.kind === kind);
}

export const isOpen = (group, kind) => !ofKind(group, kind).every(isDecided);

const ids = (images) => images.map(({ id }) => id);

/** Decides a whole group. If `chosen` was not to be kept, it takes the place of the copies that were. */
export function keeping({ images }, chosen) {
  const stays = (image) => image === chosen || (image.keep && (chosen.keep || !isCopy(chosen) || !isCopy(image)));
  return { keep: ids(images.filter(stays)), hide: ids(images.filter((image) => !stays(image))) };
}

/** Hides one image, or keeps it too; null for the last one that is kept, also among copies that are still undecided. */
export function toggling(group, chosen) {
  const kept = group.images.filter(({ keep }) => keep);
  if (!chosen.keep) return { keep: ids([...kept.filter(isCopy), chosen]) };
  const others = kept.filter((image) => image !== chosen);
  if (!others.length || (isCopy(chosen) && !others.some(isCopy) && group.images.some(isProposed))) return null;
  // The other copies are named, so that the server proposes no other keeper.
  return { keep: isCopy(chosen) ? ids(others.filter(isCopy)) : [], hide: [chosen.id] };
}

/** The images that are said to be no duplicates: the chosen one and the centre, or all if the keeper is chosen. */
export const parting = (group, chosen) => ids(chosen.relation && chosen !== keeperOf(group) ? [group.images[0], chosen] : group.images);

/** The images of a group after a decision, as the server would list them. */
export function after(images, { keep = [], hide = [], not_duplicates: [apart] = [] }) {
  return images.flatMap((image) => {
    if (apart?.ids.includes(image.id)) return image.relation ? [] : isHidden(image) ? { ...image, decision: undefined } : image;
    if (keep.includes(image.id)) return { ...image, keep: true, decision: 'kept' };
    return hide.includes(image.id) ? { ...image, keep: false, decision: 'hidden', reason: image.keep ? 'decided' : image.reason } : image;
  });
}

/** The request that takes a decision back. `images`: as they were before it. */
export function undoing(images, { keep = [], hide = [], not_duplicates: [apart] = [] }) {
  if (apart) return { reset: apart.ids };
  const named = images.filter(({ id }) => keep.includes(id) || hide.includes(id));
  return { keep: ids(named.filter(({ decision }) => decision === 'kept')), hide: ids(named.filter(isHidden)), show: ids(named.filter((image) => !isDecided(image))) };
}
