// The set of selected images, shared by all views. selection_bar.js provides the actions on it.
import { countImages, getImages, MAX_IDS_PER_REQUEST } from './api.js';
import { catalog } from './catalog.js';
import { LiveQuery } from './live.js';
import { $, formatNumber, loadUiModule, showToast } from './ui.js';

/** Limits memory use, and the number of requests for one bulk action. */
export const MAX_SELECTED = 100000;

class Selection {
  /** @type {Set<string>} */
  #ids = new Set();
  /** @type {Set<() => void>} */
  #listeners = new Set();

  get size() {
    return this.#ids.size;
  }

  /** The selected IDs, in the order in which they were added. */
  get ids() {
    return [...this.#ids];
  }

  /** @param {string} id */
  has(id) {
    return this.#ids.has(id);
  }

  /**
   * Adds IDs up to the limit of `MAX_SELECTED`. Returns false if some did not fit.
   * @param {Iterable<string>} ids
   */
  add(ids) {
    const previousSize = this.size;
    let hasCapacity = true;
    for (const id of ids) {
      hasCapacity = this.size < MAX_SELECTED || this.has(id);
      if (!hasCapacity) break;
      this.#ids.add(id);
    }
    this.#notify(previousSize);
    return hasCapacity;
  }

  /** @param {Iterable<string>} ids */
  delete(ids) {
    const previousSize = this.size;
    for (const id of ids) this.#ids.delete(id);
    this.#notify(previousSize);
  }

  clear() {
    this.delete(this.ids);
  }

  /**
   * Calls `listener` after each change. Returns a function that unsubscribes it.
   * @param {() => void} listener
   */
  subscribe(listener) {
    this.#listeners.add(listener);
    return () => {
      this.#listeners.delete(listener);
    };
  }

  /** @param {number} previousSize */
  #notify(previousSize) {
    if (this.size !== previousSize) {
      for (const listener of this.#listeners) listener();
    }
  }
}

export const selection = new Selection();

/**
 * Returns the selected IDs that are no longer in the collection.
 * @param {AbortSignal} signal
 */
async function findDeletedIds(signal) {
  const collection = catalog.name;
  const { ids } = selection;
  const deletedIds = [];
  for (let from = 0; collection && from < ids.length; from += MAX_IDS_PER_REQUEST) {
    const batch = ids.slice(from, from + MAX_IDS_PER_REQUEST);
    // A count is much cheaper than a read, and almost always shows that nothing is missing.
    const { image_count: count } = await countImages(collection, { filter: { ids: batch } }, { signal });
    if (count === batch.length) continue;
    const images = await getImages(collection, batch, { signal, includesThumbnails: false });
    const storedIds = new Set(images.map(({ id }) => id));
    deletedIds.push(...batch.filter((id) => !storedIds.has(id)));
  }
  return collection === catalog.name ? deletedIds : [];
}

/** Deselects images when they are deleted. */
export const deletionCheck = new LiveQuery({ load: findDeletedIds, onData: (ids) => selection.delete(ids) });

/** Tells the user that the selection is full. */
export const showSelectionLimit = () => showToast(`At most ${formatNumber(MAX_SELECTED)} images can be selected.`);

/**
 * Loads the selection bar when the first image is selected.
 * @param {Parameters<typeof import('./selection_bar.js').open>[1]} actions
 */
export function initSelectionBar(actions) {
  deletionCheck.start();
  const unsubscribe = selection.subscribe(() => {
    unsubscribe();
    const loading = /** @type {Promise<typeof import('./selection_bar.js')>} */ (loadUiModule('selection_bar'));
    loading.then(
      ({ open }) => open($('#selection-bar'), actions),
      ({ message }) => showToast(message),
    );
  });
}
