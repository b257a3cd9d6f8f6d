// Polls the server about the current collection, while the browser tab is visible.
import { auth } from './api.js';

const POLL_INTERVAL_MS = 1500;
const IDLE_POLL_INTERVAL_MS = 10000;
const REQUEST_TIMEOUT_MS = 15000;
/** Delays the first request, so that it does not compete with the first thumbnails. */
const INITIAL_DELAY_MS = 500;

/** @template T The type of the response. */
export class CollectionPoller {
  /** @type {Maybe<string>} */
  collection = null;

  /**
   * `onReset` is called when another collection is tracked. `onResponse` receives null if the request failed. It
   * returns whether changes are expected soon, which shortens the time until the next request.
   * @param {{
   *   request(collection: string, options: { noKeyPrompt: boolean, signal: AbortSignal }): Promise<T>,
   *   onReset(): void,
   *   onResponse(response: T | null): boolean,
   * }} handlers
   */
  constructor(handlers) {
    this.handlers = handlers;
    document.addEventListener('visibilitychange', () => this.#poll());
  }

  /** @param {Maybe<string>} collection */
  track(collection) {
    if (collection === this.collection) return;
    this.collection = collection;
    this.handlers.onReset();
    this.#schedulePoll(INITIAL_DELAY_MS);
  }

  /** @param {number} delayMs */
  #schedulePoll(delayMs) {
    clearTimeout(this.timer);
    this.timer = setTimeout(() => this.#poll(), delayMs);
  }

  async #poll() {
    const { collection } = this;
    if (!collection || document.hidden) return;
    // The server would deny the request. Keep the timer running, because the key may change.
    if (auth.namespace) {
      this.#schedulePoll(IDLE_POLL_INTERVAL_MS);
      return;
    }

    const options = { noKeyPrompt: true, signal: AbortSignal.timeout(REQUEST_TIMEOUT_MS) };
    const response = await this.handlers.request(collection, options).catch(() => null);
    if (collection !== this.collection) return;

    const expectsChanges = this.handlers.onResponse(response);
    this.#schedulePoll(expectsChanges ? POLL_INTERVAL_MS : IDLE_POLL_INTERVAL_MS);
  }
}
