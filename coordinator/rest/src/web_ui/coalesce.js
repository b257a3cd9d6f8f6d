// Dragging the crop frame triggers many searches. This module ensures that only one of them runs at a time.

/**
 * Wraps `task` so that it never runs concurrently. All calls made during a run are merged into one further run.
 * @param {() => Promise<void>} task
 * @param {(error: CaughtError) => void} onError
 */
export function coalesceCalls(task, onError) {
  let isRunning = false;
  let isPending = false;
  return async () => {
    isPending = true;
    if (isRunning) return;
    isRunning = true;
    try {
      while (isPending) {
        isPending = false;
        await task();
      }
    } catch (error) {
      onError(/** @type {CaughtError} */ (error));
    } finally {
      isRunning = false;
    }
  };
}
