// What the server has: its collections, and the details, activities and jobs of the open one. This is the only poll of
// a collection. It notices changes by the collection's digest, and then invalidates everything that was read from it.
import { auth, collectionPath, fetchJson, getCollection, listCollections, listJobs, setClusterIntact } from './api.js';
import { LiveQuery, invalidate } from './live.js';

/** The name of the collection that the first upload creates. */
export const FIRST_COLLECTION = 'photos';
const POLL_INTERVAL_MS = 2000;
const BUSY_POLL_INTERVAL_MS = 1000;
/** Delays the first request for activities and jobs, so that it does not compete with the first thumbnails. */
const FIRST_POLL_DELAY_MS = 500;
const LIST_INTERVAL_MS = 5000;
export const POLL_TIMEOUT_MS = 4000;
/** Credentials with a namespace get no digest, and neither does anyone while a shard group has no leader. */
const RELOAD_WITHOUT_DIGEST_MS = 10000;

/**
 * Returns a text that changes whenever a collection's images or models change, as far as the server tells.
 * @param {Maybe<Rest.Collection>} info
 */
export const fingerprint = (info) =>
  info &&
  JSON.stringify([
    [info.uid, info.digest, info.image_count, info.default_field, info.image_url],
    info.fields.map(({ id, state, map }) => [id, state, map]),
  ]);

/**
 * Returns the details of a collection and, if `includesWork`, its activities and jobs.
 * @param {string} name
 * @param {boolean} includesWork
 * @param {RequestOptions} options
 * @returns {Promise<Rest.Activities & { jobs: Rest.Job[] | null }>}
 */
async function fetchStatus(name, includesWork, options) {
  if (!includesWork || auth.namespace) {
    return { collection: await getCollection(name, options), activities: [], jobs: includesWork ? [] : null };
  }
  // The jobs are read first, so that the collection has the results of a job that is reported as done.
  const jobs = await listJobs(name, options).catch((error) => (error.isClientError ? [] : Promise.reject(error)));
  if (auth.namespace) return fetchStatus(name, includesWork, options);
  return { .../** @type {Rest.Activities} */ (await fetchJson(collectionPath(name, '/activities'), options)), jobs };
}

class Catalog {
  /**
   * The collections that the API key has access to, without their counts. Null until they are listed.
   * @type {Rest.Collection[] | null}
   */
  collections = null;
  /**
   * The name of the open collection.
   * @type {string | null}
   */
  name = null;
  /**
   * The open collection. Unset until it has loaded, and if it does not exist.
   * @type {Rest.Collection | undefined}
   */
  info;
  /** @type {Rest.Activity[]} */
  activities = [];
  /**
   * The jobs of the open collection, newest first. Null until they are listed.
   * @type {Rest.Job[] | null}
   */
  jobs = null;
  /**
   * Why the open collection cannot be read at the moment.
   * @type {CaughtError | null}
   */
  error = null;
  /**
   * Why the collections cannot be listed at the moment.
   * @type {CaughtError | null}
   */
  listError = null;

  /** @type {Set<() => void>} */
  #listeners = new Set();
  #invalidatedAt = 0;

  #listPoll = new LiveQuery({
    load: (signal) => listCollections({ signal, timeoutMs: POLL_TIMEOUT_MS }),
    intervalMs: () => (this.collections?.length ? LIST_INTERVAL_MS : POLL_INTERVAL_MS),
    onData: (collections) => {
      this.collections = collections;
      this.#notify();
    },
    onError: (error) => {
      this.listError = error;
      if (error) this.#notify();
    },
  });

  #poll = new LiveQuery({
    load: (signal) => fetchStatus(this.name ?? '', Boolean(this.info), { signal, timeoutMs: POLL_TIMEOUT_MS }),
    intervalMs: () => {
      if (this.info && !this.jobs) return FIRST_POLL_DELAY_MS;
      const isBusy = this.activities.length > 0 || this.jobs?.some(({ state }) => state === 'running');
      return isBusy ? BUSY_POLL_INTERVAL_MS : POLL_INTERVAL_MS;
    },
    onData: (status) => this.#update(status),
    onError: (error) => {
      this.error = error;
      if (!error) return;
      setClusterIntact(false);
      if (error.isClientError) this.#forget();
      this.#notify();
    },
  });

  /** Starts to list the collections. */
  start() {
    this.#listPoll.start();
    // A user who returns to this window has often just changed something in another one.
    addEventListener('focus', () => {
      this.#invalidatedAt = -Infinity;
      this.#listPoll.refresh();
      this.#poll.refresh();
    });
  }

  /**
   * Makes `name` the open collection. Resolves once its details have loaded, or have failed to.
   * @param {string | null} name
   */
  open(name) {
    if (name !== this.name) {
      this.name = name;
      this.error = null;
      this.#forget();
      if (name === null) this.#poll.stop();
      else this.#poll.start();
    }
    return this.until(() => name === null || name !== this.name || Boolean(this.info ?? this.error));
  }

  /** Looks for changes now. */
  refresh() {
    this.#poll.refresh();
  }

  /**
   * Calls `listener` after each poll, whether it has succeeded or not. Returns a function that unsubscribes it.
   * @param {() => void} listener
   */
  subscribe(listener) {
    this.#listeners.add(listener);
    return () => {
      this.#listeners.delete(listener);
    };
  }

  /**
   * Resolves as soon as `condition` holds, now or after a poll.
   * @param {() => boolean} condition
   */
  async until(condition) {
    while (!condition()) {
      const { promise, resolve } = Promise.withResolvers();
      const unsubscribe = this.subscribe(() => resolve(null));
      await promise;
      unsubscribe();
    }
  }

  #forget() {
    this.info = undefined;
    this.activities = [];
    this.jobs = null;
  }

  /** @param {Awaited<ReturnType<typeof fetchStatus>>} status */
  #update({ collection, activities, jobs }) {
    const isOverdue = !collection.digest && performance.now() - this.#invalidatedAt > RELOAD_WITHOUT_DIGEST_MS;
    const hasChanged = isOverdue || fingerprint(collection) !== fingerprint(this.info);
    this.info = collection;
    this.activities = activities;
    this.jobs = jobs;
    // For a namespace, the server has counted the images on the leaders.
    setClusterIntact(Boolean(collection.digest || auth.namespace));
    if (hasChanged) {
      this.#invalidatedAt = performance.now();
      invalidate();
    }
    this.#notify();
  }

  #notify() {
    for (const listener of [...this.#listeners]) listener();
  }
}

export const catalog = new Catalog();
