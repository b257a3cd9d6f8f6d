// Explains why "Hide duplicates" has no effect on a search.
import { collectionPath, fetchJson } from './api.js';
import { el } from './ui.js';

/**
 * Returns an element that appears if no scan has grouped any images of the collection.
 * @param {string} collection
 */
export function createDuplicateHint(collection) {
  const link = el('a', { className: 'plain', href: '#/duplicates' }, 'Scan for duplicates');
  const hint = el('span', { id: 'duplicate-hint', hidden: true }, 'None are known yet. ', link);
  /** @type {Promise<Rest.Duplicates>} */ (fetchJson(collectionPath(collection, '/duplicates?page_size=1'))).then(
    ({ counts }) => {
      hint.hidden = counts.some(({ image_count: count }) => count > 0);
    },
    // The hint is optional, and a key with a namespace may not list duplicates.
    () => {},
  );
  return hint;
}
