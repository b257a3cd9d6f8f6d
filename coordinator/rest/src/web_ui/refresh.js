// Decides when results are reloaded in the background, because their collection has changed.
import { hasQuery } from './query.js';
import { selection } from './selection.js';
import { $ } from './ui.js';

/** @param {Rest.Collection} collectionInfo */
const readyModels = ({ fields }) =>
  fields.filter(({ kind, state }) => kind === 'vector' && state === 'ready').map(({ id }) => id);

/**
 * Whether a state's results should be reloaded. A listing is reloaded when the image count changes. A search is only
 * reloaded when the models change, so that hits do not keep moving while a folder is indexed.
 * @param {State} state
 * @param {Rest.Collection} current
 */
export function isOutdated(state, current) {
  const previous = state.collectionInfo;
  if (!previous) return false;
  if (!hasQuery(state) || previous.image_count === 0) return previous.image_count !== current.image_count;
  return previous.default_field !== current.default_field || `${readyModels(previous)}` !== `${readyModels(current)}`;
}

/**
 * Whether replacing a state's results now would interrupt the user.
 * @param {State} state
 */
export function wouldInterrupt(state) {
  if ($('#search').hidden || scrollY > 0 || selection.size > 0) return true;
  if ($('dialog[open], .dragging, .error:not([hidden]), #search :active')) return true;
  // A listing may be reloaded many times in a row, each of which would move the focus or close the sort menu.
  return !hasQuery(state) && Boolean($('#timeline :focus-visible, #hits :focus-visible, #panel select:focus'));
}
