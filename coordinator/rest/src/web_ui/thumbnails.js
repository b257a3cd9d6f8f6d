// Loads and caches thumbnails and attributes. Thumbnails are fetched in batches, because they are so small that
// per-request overhead would dominate.
import { getImages } from './api.js';

const BATCH_SIZE = 30;
/** Kept low, so that thumbnail requests do not delay searches. */
const MAX_CONCURRENT_REQUESTS = 2;
/** After this time, a thumbnail that is still loading reports the default aspect ratio, so that layout can continue. */
const READY_TIMEOUT_MS = 2500;
const CACHE_SIZE = 2000;
/** The aspect ratio to assume until the real one is known. */
const DEFAULT_RATIO = 4 / 3;
const MIN_RATIO = 0.4;
const MAX_RATIO = 4;
const JPEG_SOF2_MARKER = 0xffc2;
const RETRY_DELAY_MS = 1000;

/** @type {Map<string, Thumbnail>} */
const cache = new Map();
/** @type {Thumbnail[]} */
let queue = [];
let activeRequests = 0;

/** @type {Map<string, Rest.Collection>} */
const collections = new Map();

/**
 * Registers a collection, so that `originalUrl` can use its URL template.
 * @param {Rest.Collection} collection
 */
export const registerCollection = (collection) => collections.set(collection.name, collection);

/**
 * Returns the URL of the original image, or null if the collection has no HTTP(S) URL template.
 * @param {string} collection
 * @param {string} id
 */
export function originalUrl(collection, id) {
  const template = collections.get(collection)?.image_url;
  try {
    const url = template && new URL(template.replaceAll('{id}', encodeURIComponent(id)), location.href);
    return url && /^https?:$/.test(url.protocol) ? url.href : null;
  } catch {
    return null;
  }
}

/**
 * Reads the aspect ratio from a JPEG's frame header, without waiting for the browser to load the image.
 * @param {string} base64
 */
function jpegAspectRatio(base64) {
  const bytes = atob(base64);
  /** @param {number} i */
  const readUint16 = (i) => bytes.charCodeAt(i) * 256 + bytes.charCodeAt(i + 1);

  // Skip the start-of-image marker, and then each segment up to the frame header (markers SOF0 to SOF2).
  let offset = 2;
  while (readUint16(offset) > JPEG_SOF2_MARKER) offset += 2 + readUint16(offset + 2);
  const height = readUint16(offset + 5);
  const width = readUint16(offset + 7);
  return width / height;
}

/**
 * Shows the thumbnail `base64`, or the original image if there is no thumbnail, and records the aspect ratio.
 * @param {Thumbnail} entry
 * @param {string} [base64]
 */
async function setImageSource(entry, base64) {
  const { image } = entry;
  const src = base64 ? null : originalUrl(entry.collection, entry.id);
  let aspectRatio = base64 && jpegAspectRatio(base64);
  if (base64) {
    image.src = `data:image/jpeg;base64,${base64}`;
  } else if (src) {
    entry.isCrossOrigin = true;
    image.referrerPolicy = 'no-referrer';
    // Only the dimensions are needed, so wait for the `load` event instead of decoding the image.
    await new Promise((onload) => {
      Object.assign(image, { onload, onerror: onload, src });
    });
    aspectRatio = image.naturalWidth / image.naturalHeight;
  }

  entry.isMissing = !aspectRatio;
  entry.aspectRatio = Math.min(MAX_RATIO, Math.max(MIN_RATIO, aspectRatio || DEFAULT_RATIO));
  entry.isLoaded = true;
  entry.resolveReady();
}

/**
 * Fetches images, and retries after transient errors. Returns an empty list on failure.
 * @param {string} collection
 * @param {string[]} ids
 * @returns {Promise<Rest.Image[]>}
 */
async function fetchWithRetry(collection, ids, retriesLeft = 5) {
  try {
    return await getImages(collection, ids);
  } catch (error) {
    if (!(/** @type {CaughtError} */ (error).isRetryable) || !retriesLeft) return [];
    await new Promise((resolve) => {
      setTimeout(resolve, RETRY_DELAY_MS);
    });
    return fetchWithRetry(collection, ids, retriesLeft - 1);
  }
}

/** @param {Thumbnail[]} entries */
async function loadBatch(entries) {
  setTimeout(() => {
    for (const entry of entries) {
      entry.aspectRatio ??= DEFAULT_RATIO;
      entry.resolveReady();
    }
  }, READY_TIMEOUT_MS);

  const images = await fetchWithRetry(
    entries[0].collection,
    entries.map(({ id }) => id),
  );
  const byId = new Map(images.map((image) => [image.id, image]));
  for (const entry of entries) {
    const {
      attributes,
      file_attributes: fileAttributes,
      fields,
      thumbnail: base64,
      lines = [],
    } = byId.get(entry.id) ?? {};

    entry.resolveDetails({
      custom: attributes ?? {},
      // The user's attributes are spread twice, so that they are listed first and also take precedence.
      all: { ...attributes, ...fileAttributes, ...fields, ...attributes },
      lines,
    });
    setImageSource(entry, base64);
  }
}

function processQueue() {
  while (activeRequests < MAX_CONCURRENT_REQUESTS && queue.length) {
    const batch = queue.filter(({ collection }) => collection === queue[0].collection).slice(0, BATCH_SIZE);
    queue = queue.filter((entry) => !batch.includes(entry));
    for (const entry of batch) entry.isRequested = true;
    activeRequests += 1;
    loadBatch(batch).finally(() => {
      activeRequests -= 1;
      processQueue();
    });
  }
}

function prune() {
  for (const [key, entry] of cache) {
    if (cache.size <= CACHE_SIZE) return;
    // Only evict entries that are neither loading nor queued, and whose image is not on the page.
    const isIdle = entry.isRequested ? entry.isLoaded : !queue.includes(entry);
    if (isIdle && !entry.image.isConnected) cache.delete(key);
  }
}

/**
 * Returns an image's cache entry, and queues it for loading if necessary.
 * @param {string} collection
 * @param {string} id
 */
export function getThumbnail(collection, id) {
  const key = `${collection}/${id}`;
  let entry = cache.get(key);
  if (!entry) {
    const newEntry = /** @type {Thumbnail} */ ({ collection, id, image: new Image() });
    newEntry.image.alt = id;
    newEntry.image.draggable = false;
    newEntry.ready = new Promise((resolve) => {
      newEntry.resolveReady = resolve;
    });
    newEntry.details = new Promise((resolve) => {
      newEntry.resolveDetails = resolve;
    });
    entry = newEntry;
    if (cache.size > CACHE_SIZE) prune();
    cache.set(key, entry);
  }
  if (!entry.isRequested && !queue.includes(entry)) {
    // Defer to a microtask, so that thumbnails requested together share a batch.
    if (!queue.length) queueMicrotask(processQueue);
    queue.push(entry);
  }
  return entry;
}

/**
 * Applies an attribute update to the cache.
 * @param {string} collection
 * @param {string[]} ids
 * @param {Rest.Attributes} updates
 * @param {string[]} removedNames
 */
export function updateCachedAttributes(collection, ids, updates, removedNames = []) {
  /** @param {Rest.Attributes} attributes */
  const apply = (attributes) =>
    Object.fromEntries(Object.entries({ ...attributes, ...updates }).filter(([name]) => !removedNames.includes(name)));

  for (const id of ids) {
    const entry = cache.get(`${collection}/${id}`);
    if (entry) {
      entry.details = entry.details.then(({ custom, all, lines }) => ({
        custom: apply(custom),
        all: apply(all),
        lines,
      }));
    }
  }
}

/** Drops the queued thumbnails that have not been requested yet. */
export function clearThumbnailQueue() {
  queue = [];
}

/**
 * Resolves to an image's attributes and OCR lines.
 * @param {string} collection
 * @param {string} id
 */
export const getImageDetails = (collection, id) => getThumbnail(collection, id).details;
