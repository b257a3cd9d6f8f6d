// Suggests a better model when a search is too hard for the built-in one.
import { cliCommand } from './panel.js';
import { BUILT_IN_MODEL, MIN_GOOD_MATCH_RELEVANCE } from './query.js';
import { $, copyToClipboard, el } from './ui.js';

const BETTER_MODEL = 'siglip2';
/** The built-in model matches single words, so it ranks a query of this length poorly. */
const MIN_SENTENCE_WORDS = 3;

/**
 * @param {LoadedState} state
 * @param {Rest.Collection} collectionInfo
 */
function wouldBetterModelHelp({ text, query, goodMatchesOnly, results }, { fields }) {
  if (results.unknown_words?.length) return true;
  const usedFields = fields.filter(({ name }) => results.fields?.includes(name));
  if (!usedFields.length || usedFields.some(({ model }) => model !== BUILT_IN_MODEL)) return false;

  const hits = results.hits.filter(({ id }) => id !== query?.imageId);
  // Without a relevance threshold, only a filter can leave no hits.
  if (!hits.length) return goodMatchesOnly;
  const hasGoodMatch = hits.some(({ relevance = 0, verified }) => verified || relevance >= MIN_GOOD_MATCH_RELEVANCE);
  return !hasGoodMatch || text.split(/\s+/).length >= MIN_SENTENCE_WORDS;
}

/**
 * @param {LoadedState} state
 * @param {Rest.Collection} collectionInfo
 * @param {Rest.Activity[]} activities
 * @returns {{ message: string, command?: string }}
 */
function chooseHint(state, collectionInfo, activities) {
  if (!wouldBetterModelHelp(state, collectionInfo)) return { message: '' };

  const field = collectionInfo.fields.find(({ kind, model }) => kind === 'vector' && model === BETTER_MODEL);
  if (field?.state === 'ready') return { message: `For better results, select the model ${field.name}.` };
  if (field || activities.some(({ kind }) => kind !== 'indexing')) {
    return { message: 'A better model is on its way. These results will update when it is ready.' };
  }
  return {
    message: 'SigLIP 2 finds more than the built-in model, and understands sentences. To add it, run:',
    command: cliCommand('collection add-model', BETTER_MODEL, '-c', collectionInfo.name),
  };
}

/**
 * Updates the hint in the search panel, if a search is shown.
 * @param {LoadedState} state
 * @param {Rest.Collection | undefined} collectionInfo
 * @param {Rest.Activity[]} activities
 */
export function showModelHint(state, collectionInfo, activities) {
  const root = $('#model-hint');
  if (!root || !collectionInfo) return;
  const { message, command } = chooseHint(state, collectionInfo, activities);
  // Keep the focus and the text selection if nothing has changed.
  if (root.firstChild?.textContent === message) return;

  root.hidden = !message;
  root.replaceChildren(el('span', {}, message));
  if (!command) return;
  const onclick = () => copyToClipboard(command);
  root.append(' ', el('code', {}, command), ' ', el('button', { className: 'plain', onclick }, 'Copy'));
}
