// Waits for conditions. No test sleeps for a fixed time, or depends on the speed of the machine.
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';

const TIMEOUT_MS = Number(process.env.OMMA_WAIT_SECONDS ?? 60) * 1000;
const POLL_INTERVAL_MS = 50;

/**
 * Calls `attempt` until it no longer throws, and returns its result. Throws its last error after a generous timeout.
 * @template T
 * @param {() => T | Promise<T>} attempt
 * @returns {Promise<T>}
 */
export async function eventually(attempt) {
  const deadline = Date.now() + TIMEOUT_MS;
  for (;;) {
    try {
      return await attempt();
    } catch (error) {
      if (Date.now() > deadline) throw error;
    }
    await sleep(POLL_INTERVAL_MS);
  }
}

/**
 * Waits until `read` returns a value that deeply equals `expected`.
 * @param {() => unknown} read
 * @param {unknown} expected
 */
export const eventuallyEqual = (read, expected) => eventually(async () => assert.deepEqual(await read(), expected));
