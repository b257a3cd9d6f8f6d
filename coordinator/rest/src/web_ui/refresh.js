// Reloads the results that are shown when their collection changes.
import { loadAttributes } from './attributes.js';
import { catalog } from './catalog.js';
import { dataVersion } from './live.js';
import { fetchFilteredCount, fetchResults, hasQuery, loadQueryImage } from './query.js';
import { $, nonNull, sleep } from './ui.js';

/** While a folder is indexed, results that the user is studying are replaced at most this often. */
const INDEXING_REFRESH_INTERVAL_MS = 15000;
const INTERACTION_CHECK_INTERVAL_MS = 200;

/**
 * Loads everything that a state shows. The open collection must be the state's.
 * @param {State} state
 * @param {AbortSignal} signal
 * @returns {Promise<LoadedState>}
 */
export async function loadState(state, signal) {
  const collectionInfo = catalog.info;
  const loaded = { ...state, collectionInfo, version: dataVersion(), loadedAt: performance.now() };
  if (!state.collection || collectionInfo?.image_count === 0) return { ...loaded, results: { hits: [] } };

  // An uploaded file may have to be scaled down before the search. A stored image is only shown, but may have changed.
  const isUpload = Boolean(state.query?.file);
  const pendingImage = (isUpload && state.image) || loadQueryImage(state.collection, state.query);
  if (isUpload) loaded.image = await pendingImage;
  const pendingResults = fetchResults(loaded, signal);
  const [results, filteredCount, attributes, image] = await Promise.all([
    pendingResults,
    fetchFilteredCount(loaded, pendingResults),
    loadAttributes(state.collection),
    pendingImage,
  ]);
  return {
    ...loaded,
    results,
    filteredCount,
    attributes,
    image: image?.src === state.image?.src ? state.image : image,
  };
}

/**
 * Whether replacing a state's results now would pull them away from under the user.
 * @param {LoadedState} state
 */
function wouldInterrupt(state) {
  if ($('.dragging, #search :active')) return true;
  const isIndexing = catalog.activities.some(({ kind }) => kind === 'indexing');
  const isStudying = hasQuery(state) || scrollY > 0;
  return isIndexing && isStudying && performance.now() - (state.loadedAt ?? 0) < INDEXING_REFRESH_INTERVAL_MS;
}

/**
 * Resolves when a state's results may be replaced.
 * @param {LoadedState} state
 * @param {AbortSignal} signal
 */
export async function untilUndisturbed(state, signal) {
  while (wouldInterrupt(state) && !signal.aborted) await sleep(INTERACTION_CHECK_INTERVAL_MS, signal);
  signal.throwIfAborted();
}

/**
 * Loads a state again, with as many pages as it has.
 * @param {LoadedState} state
 * @param {AbortSignal} signal
 */
export async function reloadState(state, signal) {
  const next = await loadState(state, signal);
  const { results } = next;
  while (results.loadMore && results.hits.length < state.results.hits.length) await nonNull(results.loadMore)(signal);
  return next;
}

/**
 * Returns a text that changes whenever a state's hits would be displayed differently.
 * @param {LoadedState} state
 */
export const hitsKey = ({ results, filteredCount, attributes }) =>
  JSON.stringify([
    filteredCount,
    attributes,
    results.count,
    results.coverage,
    results.hits.map(({ id, score, box, moment }) => [id, score, box, moment]),
  ]);
