// Keeps what a view shows up to date.
import { ApiError } from './api_error.js';
import { keepTrying } from './request.js';
import { sleep } from './ui.js';

/**
 * After a load, a query rests this many times as long as it took, and longer while changes keep arriving. An upload or
 * an import thus cannot make the web UI compete with it for the server.
 */
const REST_FACTOR = 2;
const MIN_REST_MS = 100;
const MAX_REST_MS = 2000;

/** @type {Set<{ isPoll: boolean, refresh(): void }>} */
const runningQueries = new Set();
let version = 0;

/** Returns a number that grows whenever the open collection may have changed. Read it before the data that it dates. */
export const dataVersion = () => version;

/** Reloads everything that was read from the open collection. */
export function invalidate() {
  version += 1;
  for (const query of runningQueries) if (!query.isPoll) query.refresh();
}

/** Reloads everything, including what is polled. */
export function invalidateAll() {
  version += 1;
  for (const query of runningQueries) query.refresh();
}

/**
 * Loads data, and loads it again whenever the open collection changes. One load runs at a time, and none while the
 * browser tab is hidden. Transient errors are retried until they pass, and other errors after the next change.
 * @template T
 */
export class LiveQuery {
  /** @type {AbortController | null} */
  #controller = null;
  /** Aborted to request the next load. */
  #wake = new AbortController();

  /**
   * `onError` receives each error, and null before each call of `onData`. With `intervalMs`, the query is a poll: it is
   * for data outside of the collection's images, and reloads after that time and after the UI's own writes.
   * @param {{
   *   load(signal: AbortSignal): Promise<T>,
   *   onData(data: T): void,
   *   onError?(error: CaughtError | null): void,
   *   intervalMs?(): number,
   * }} handlers
   */
  constructor(handlers) {
    this.handlers = handlers;
    this.isPoll = Boolean(handlers.intervalMs);
  }

  /**
   * Loads now, and then follows changes. Cancels a load in progress, so call it whenever the inputs of `load` change.
   */
  start() {
    this.stop();
    this.#controller = new AbortController();
    runningQueries.add(this);
    this.#run(this.#controller.signal);
  }

  /** Cancels the query. No handler is called afterward. */
  stop() {
    this.#controller?.abort();
    this.#wake.abort();
    runningQueries.delete(this);
  }

  /** Loads again soon, without canceling a load in progress. */
  refresh() {
    this.#wake.abort();
  }

  /** @param {AbortSignal} signal */
  async #run(signal) {
    for (let minRestMs = MIN_REST_MS; !signal.aborted; ) {
      const wake = new AbortController();
      this.#wake = wake;
      const durationMs = await this.#load(signal);

      const interval = sleep(this.handlers.intervalMs?.() ?? Infinity, wake.signal);
      await sleep(Math.min(MAX_REST_MS, Math.max(minRestMs, REST_FACTOR * durationMs)), signal);
      minRestMs = wake.signal.aborted ? 2 * minRestMs : MIN_REST_MS;
      await interval;
      while (document.hidden && !signal.aborted) {
        await new Promise((resolve) => document.addEventListener('visibilitychange', resolve, { once: true }));
      }
    }
  }

  /**
   * Returns the duration of the attempt that succeeded.
   * @param {AbortSignal} signal
   */
  async #load(signal) {
    const { load, onData, onError = () => {} } = this.handlers;
    let startedAt = 0;
    const attempt = () => {
      startedAt = performance.now();
      return load(signal);
    };

    try {
      const data = await keepTrying(attempt, { signal, onRetry: onError });
      signal.throwIfAborted();
      onError(null);
      onData(data);
      return performance.now() - startedAt;
    } catch (error) {
      if (signal.aborted) return 0;
      if (!(error instanceof ApiError)) reportError(error);
      onError(/** @type {CaughtError} */ (error));
      return 0;
    }
  }
}
