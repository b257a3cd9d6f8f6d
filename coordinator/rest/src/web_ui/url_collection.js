// Opens the collection that the URL names, or chooses one if it names none.
import { auth, getCollection } from './api.js';
import { FIRST_COLLECTION, POLL_TIMEOUT_MS, catalog } from './catalog.js';
import { isUnavailable } from './problems.js';
import { parseRoute } from './route.js';
import { nonNull } from './ui.js';

/** How many collections are searched for one with images, if the URL names none. */
const MAX_DEFAULT_CANDIDATES = 10;

/** Returns the collection to open if the URL names none: the first one with images, or else the first one. */
async function defaultCollection() {
  const names = nonNull(catalog.collections).map(({ name }) => name);
  /** @param {string} name */
  const describe = (name) => getCollection(name, { timeoutMs: POLL_TIMEOUT_MS });
  if (!names.length) {
    // A key without access sees no collections either. Only the response for a name tells the two cases apart.
    const error = auth.key && (await describe(FIRST_COLLECTION).catch((error) => error));
    return error?.status === 403 ? FIRST_COLLECTION : null;
  }

  for (const name of names.length > 1 ? names.slice(0, MAX_DEFAULT_CANDIDATES) : []) {
    if ((await describe(name).catch(() => null))?.image_count !== 0) return name;
  }
  return names[0];
}

/**
 * Opens the URL's collection, or the default one. Returns false if that is not known yet.
 * @param {AbortSignal} signal
 */
export async function openCollection(signal) {
  let { collection } = parseRoute().state;
  if (!collection) {
    if (!catalog.collections) return false;
    collection = await defaultCollection();
    if (signal.aborted) return false;
    // With the collection in the URL, no other one takes its place if it is deleted.
    const url = new URL(location.href);
    if (collection && catalog.collections.length) url.searchParams.set('collection', collection);
    history.replaceState(history.state, '', url);
  }
  await catalog.open(collection ?? null);
  return true;
}

/** Returns a text that changes whenever the same URL must be shown differently because of the server's collections. */
export const availability = () =>
  [isUnavailable(), !parseRoute().state.collection && catalog.collections && catalog.collections.length > 0].join();
