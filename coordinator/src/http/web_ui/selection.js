// The selected pictures of the shown collection. Every view may change them; selected.js offers what can be done with them.
import { $, count, loadView, say } from './ui.js';

/** Bounds the memory, and the requests that one action takes. */
export const MAX_SELECTED = 100000;

class Selection {
  /** @type {Set<string>} */ #ids = new Set();
  /** @type {Set<() => void>} */ #listeners = new Set();

  get size() {
    return this.#ids.size;
  }

  /** In the order in which they were added. */
  get ids() {
    return [...this.#ids];
  }

  /** @param {string} id */
  has(id) {
    return this.#ids.has(id);
  }

  /** Adds ids until `MAX_SELECTED` are selected. Returns false if some had no room.
   * @param {Iterable<string>} ids */
  add(ids) {
    const before = this.size;
    let room = true;
    for (const id of ids) {
      room = this.size < MAX_SELECTED || this.has(id);
      if (!room) break;
      this.#ids.add(id);
    }
    this.#tell(before);
    return room;
  }

  /** @param {Iterable<string>} ids */
  delete(ids) {
    const before = this.size;
    for (const id of ids) this.#ids.delete(id);
    this.#tell(before);
  }

  clear() {
    this.delete(this.ids);
  }

  /** Calls `listener` after each change. Returns a function that ends this.
   * @param {() => void} listener */
  listen(listener) {
    this.#listeners.add(listener);
    return () => { this.#listeners.delete(listener); };
  }

  /** @param {number} before */
  #tell(before) {
    if (this.size !== before) for (const listener of this.#listeners) listener();
  }
}

export const selection = new Selection();
/** Tells the user that `add` has left some out. */
export const tooMany = () => say(`At most ${count(MAX_SELECTED)} pictures can be selected.`, { shown: true });

/** Loads the bar when the first picture is selected. `search(ids)` searches by pictures; `changed()` is called when attributes were set.
 * @param {Parameters<typeof import('./selected.js').open>[1]} actions */
export function offerSelection(actions) {
  const stop = selection.listen(() => {
    stop();
    const loading = /** @type {Promise<typeof import('./selected.js')>} */ (loadView('selected'));
    loading.then(({ open }) => open($('#selected'), actions), ({ message }) => say(message, { shown: true }));
  });
}
