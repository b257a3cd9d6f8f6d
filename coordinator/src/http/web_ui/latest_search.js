// Searches while the frame moves: one at a time, for its latest position.

/** `ask()` searches for the framed part and shows the result. `failed(error)` shows an error.
 * @param {() => Promise<void>} ask @param {(error: Problem) => void} failed */
export function latestSearch(ask, failed) {
  let busy = false;
  let moved = false;
  return async () => {
    moved = true;
    if (busy) return;
    busy = true;
    try {
      while (moved) {
        moved = false;
        await ask();
      }
    } catch (error) {
      failed(/** @type {Problem} */ (error));
    } finally {
      busy = false;
    }
  };
}
