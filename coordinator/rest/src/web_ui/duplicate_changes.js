// Hides and unhides duplicates in bulk, and undoes decisions.
//
// Decisions have no conditional writes. An undo therefore reads the groups again, and leaves alone whatever someone
// else has decided since.
import { buildUndoDecision, filterByKind, isDecided, isHidden, isSuggestedToHide } from './duplicate_group.js';
import { decide, decisionBatches, groupPages } from './duplicate_list.js';

/** @typedef {{ collection: string, kind: Rest.DuplicateKind }} Scope */

/**
 * Hides or unhides the images that `pick` chooses in each group, and yields the IDs of each finished request.
 * @param {Scope} scope
 * @param {'hide' | 'unhide'} action
 * @param {(group: DuplicateGroup) => Rest.Duplicate[]} pick
 */
async function* changeGroups({ collection, kind }, action, pick) {
  for await (const groups of groupPages(collection, kind)) {
    for (const ids of decisionBatches(groups.flatMap(pick))) {
      await decide(collection, { [action]: ids });
      yield ids;
    }
  }
}

/**
 * Hides all duplicates of a kind that are suggested for hiding, or unhides all hidden ones. Yields the changed IDs.
 * @param {Scope} scope
 * @param {'hide' | 'unhide'} action
 */
export const changeAll = (scope, action) =>
  changeGroups(scope, action, (group) =>
    filterByKind(group, scope.kind).filter(action === 'hide' ? isSuggestedToHide : isHidden),
  );

/**
 * Reverts `changeAll`, and returns the number of images that it has restored.
 * @param {Scope} scope
 * @param {'hide' | 'unhide'} action
 * @param {Set<string>} changedIds
 */
export async function undoChangeAll(scope, action, changedIds) {
  /** @param {DuplicateGroup} group */
  const pick = ({ images }) => {
    const changed = images.filter(({ id }) => changedIds.has(id));
    if (action === 'hide') return changed.filter(isHidden);
    const unhidden = changed.filter((image) => !isDecided(image));
    // Someone may have hidden the copy that was kept.
    return images.some((image) => !isHidden(image) && !unhidden.includes(image)) ? unhidden : [];
  };

  let restoredCount = 0;
  for await (const ids of changeGroups(scope, action === 'hide' ? 'unhide' : 'hide', pick)) restoredCount += ids.length;
  return restoredCount;
}

/**
 * Reverts a decision to keep or hide images. Returns false, and changes nothing, if their group has changed since.
 * @param {Scope} scope
 * @param {Rest.Duplicate[]} imagesBefore
 * @param {UserDecision} decision
 */
export async function undoDecision({ collection, kind }, imagesBefore, decision) {
  const { keep = [], hide = [] } = decision;
  const [firstId] = [...keep, ...hide];
  for await (const groups of groupPages(collection, kind)) {
    const group = groups.find(({ images }) => images.some(({ id }) => id === firstId));
    if (!group) continue;

    const decisions = new Map(group.images.map((image) => [image.id, image.decision]));
    const isIntact =
      keep.every((id) => decisions.get(id) === 'kept') && hide.every((id) => decisions.get(id) === 'hidden');
    if (isIntact) await decide(collection, buildUndoDecision(imagesBefore, decision));
    return isIntact;
  }
  return false;
}
