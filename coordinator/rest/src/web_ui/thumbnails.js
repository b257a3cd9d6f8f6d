// The cache of thumbnails and attributes. They are fetched in batches, because they are so small that per-request
// overhead would dominate.
//
// An entry is valid until the collection changes. It is then checked again when it is next used, or at once if its
// image is on the page. The check fetches the attributes, and the thumbnail only if the image has another content.
import { getImages, keepTrying } from './api.js';
import { catalog } from './catalog.js';
import { dataVersion, LiveQuery } from './live.js';

const BATCH_SIZE = 30;
/** The size of a batch of checks, whose responses have no thumbnails. */
const CHECK_BATCH_SIZE = 200;
/** Kept low, so that thumbnail requests do not delay searches. */
const MAX_CONCURRENT_REQUESTS = 2;
const REQUEST_TIMEOUT_MS = 10000;
/** After this time, a thumbnail that is still loading reports the default aspect ratio, so that layout can continue. */
const READY_TIMEOUT_MS = 2500;
const CACHE_SIZE = 2000;
/** The aspect ratio to assume until the real one is known. */
const DEFAULT_RATIO = 4 / 3;
const MIN_RATIO = 0.4;
const MAX_RATIO = 4;
const JPEG_SOF2_MARKER = 0xffc2;

/** @type {Map<string, Thumbnail>} */
const cache = new Map();
/** @type {Set<Thumbnail>} */
const queue = new Set();
/** @type {Set<(entry: Thumbnail, hasNewContent: boolean) => void>} */
const listeners = new Set();
let activeRequests = 0;

/**
 * Returns the URL of the original image, or null if the collection has no HTTP(S) URL template.
 * @param {string} collection
 * @param {string} id
 */
export function originalUrl(collection, id) {
  const info =
    (collection === catalog.name && catalog.info) || catalog.collections?.find(({ name }) => name === collection);
  try {
    const url = info?.image_url && new URL(info.image_url.replaceAll('{id}', encodeURIComponent(id)), location.href);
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
 * Returns what identifies the pixels that are shown for an image. An image that was stored as an embedding has no
 * digest, and may be shown from an external URL.
 * @param {string} collection
 * @param {Rest.Image | undefined} stored
 */
const contentKey = (collection, stored) =>
  stored ? `${stored.content_digest || stored.etag} ${originalUrl(collection, stored.id)}` : '';

/**
 * Shows the stored thumbnail, or the original image if there is none, and records the aspect ratio.
 * @param {Thumbnail} entry
 * @param {Rest.Image | undefined} stored
 */
async function setImageSource(entry, stored) {
  const { image } = entry;
  const base64 = stored?.thumbnail;
  const src = stored && !base64 && originalUrl(entry.collection, entry.id);
  let aspectRatio = base64 && jpegAspectRatio(base64);
  entry.isCrossOrigin = Boolean(src);
  if (base64) {
    image.src = `data:image/jpeg;base64,${base64}`;
  } else if (src) {
    image.referrerPolicy = 'no-referrer';
    // Only the dimensions are needed, so wait for the `load` event instead of decoding the image.
    await new Promise((onload) => {
      Object.assign(image, { onload, onerror: onload, src });
    });
    aspectRatio = image.naturalWidth / image.naturalHeight;
  } else {
    image.removeAttribute('src');
  }

  entry.isMissing = !aspectRatio;
  entry.aspectRatio = Math.min(MAX_RATIO, Math.max(MIN_RATIO, aspectRatio || DEFAULT_RATIO));
  entry.isLoaded = true;
}

/**
 * Completes the load of an entry. `stored` is unset if the image does not exist, or cannot be read.
 * @param {Thumbnail} entry
 * @param {Rest.Image | undefined} stored
 */
async function update(entry, stored) {
  const { attributes = {}, file_attributes: fileAttributes, fields, lines = [] } = stored ?? {};
  // The user's attributes are spread twice, so that they are listed first and also take precedence.
  const all = { ...attributes, ...fileAttributes, ...fields, ...attributes };
  entry.resolveDetails({ custom: attributes, all, lines });

  const content = contentKey(entry.collection, stored);
  const detailsKey = [stored?.etag, ...Object.entries(all)].join();
  const hasNewContent = content !== entry.content;
  const hasChanged = hasNewContent || detailsKey !== entry.detailsKey;
  if (hasNewContent) await setImageSource(entry, stored);
  Object.assign(entry, { content, detailsKey, isPending: false });
  entry.resolveReady();

  if (hasChanged && entry.wasReady) for (const listener of listeners) listener(entry, hasNewContent);
  entry.wasReady = true;
  // The collection may have changed during the request.
  if (entry.image.isConnected) getThumbnail(entry.collection, entry.id);
}

/**
 * Fetches images by ID. Retries as long as errors are transient, and returns no images after any other error.
 * @param {Thumbnail[]} entries
 * @param {boolean} includesThumbnails
 */
async function fetchStored(entries, includesThumbnails) {
  const ids = entries.map(({ id }) => id);
  const attempt = () => {
    for (const entry of entries) entry.version = dataVersion();
    return getImages(entries[0].collection, ids, { includesThumbnails, timeoutMs: REQUEST_TIMEOUT_MS });
  };
  const images = await keepTrying(attempt).catch(() => []);
  return new Map(images.map((image) => [image.id, image]));
}

/**
 * @param {Thumbnail[]} entries
 * @param {boolean} isCheck
 */
async function loadBatch(entries, isCheck) {
  const stored = await fetchStored(entries, !isCheck);
  for (const entry of entries) {
    const image = stored.get(entry.id);
    if (isCheck && image && contentKey(entry.collection, image) !== entry.content) {
      entry.content = undefined;
      queue.add(entry);
    } else {
      update(entry, image);
    }
  }
}

/** @param {Thumbnail} entry */
const needsOnlyCheck = ({ content }) => content !== undefined;

function processQueue() {
  while (activeRequests < MAX_CONCURRENT_REQUESTS && queue.size) {
    const [first] = queue;
    const isCheck = needsOnlyCheck(first);
    const batch = [...queue]
      .filter((entry) => entry.collection === first.collection && needsOnlyCheck(entry) === isCheck)
      .slice(0, isCheck ? CHECK_BATCH_SIZE : BATCH_SIZE);
    for (const entry of batch) queue.delete(entry);
    activeRequests += 1;
    loadBatch(batch, isCheck).finally(() => {
      activeRequests -= 1;
      processQueue();
    });
  }
}

/** @param {Thumbnail} entry */
function markPending(entry) {
  const ready = /** @type {PromiseWithResolvers<void>} */ (Promise.withResolvers());
  const details = /** @type {PromiseWithResolvers<ImageDetails>} */ (Promise.withResolvers());
  const timer = setTimeout(() => {
    entry.aspectRatio ??= DEFAULT_RATIO;
    entry.wasReady = true;
    ready.resolve();
  }, READY_TIMEOUT_MS);
  ready.promise.then(() => clearTimeout(timer));
  Object.assign(entry, {
    isPending: true,
    ready: ready.promise,
    resolveReady: ready.resolve,
    details: details.promise,
    resolveDetails: details.resolve,
  });
}

function prune() {
  for (const [key, entry] of cache) {
    if (cache.size <= CACHE_SIZE) return;
    if ((!entry.isPending || entry.isSkipped) && !entry.image.isConnected) cache.delete(key);
  }
}

/**
 * Returns an image's cache entry, and queues it for loading if it is new or may be outdated. Its promises `ready` and
 * `details` then wait for the response.
 * @param {string} collection
 * @param {string} id
 */
export function getThumbnail(collection, id) {
  const key = `${collection}/${id}`;
  let entry = cache.get(key);
  if (!entry) {
    const image = Object.assign(new Image(), { alt: id, draggable: false });
    entry = /** @type {Thumbnail} */ ({ collection, id, image });
    prune();
    cache.set(key, entry);
  }

  const isOutdated = !entry.isPending && entry.version !== dataVersion();
  if (isOutdated) markPending(entry);
  if (isOutdated || entry.isSkipped) {
    entry.isSkipped = false;
    // Defer to a microtask, so that thumbnails requested together share a batch.
    if (!queue.size) queueMicrotask(processQueue);
    queue.add(entry);
  }
  return entry;
}

/** Postpones the queued thumbnails that were never loaded and are not on the page, until they are needed again. */
export function clearThumbnailQueue() {
  for (const entry of queue) {
    if (entry.isLoaded || entry.isAwaited || entry.image.isConnected) continue;
    entry.isSkipped = true;
    queue.delete(entry);
  }
}

/**
 * Resolves to an image's attributes and OCR lines.
 * @param {string} collection
 * @param {string} id
 */
export const getImageDetails = (collection, id) => getThumbnail(collection, id).details;

/**
 * Like `getImageDetails`, for an image that will not be on the page. `clearThumbnailQueue` does not postpone it.
 * @param {string} collection
 * @param {string} id
 */
export const awaitImageDetails = (collection, id) =>
  Object.assign(getThumbnail(collection, id), { isAwaited: true }).details;

/**
 * Calls `listener` when an entry changes after it was ready: its image was replaced, edited or deleted, or has arrived
 * late. Returns a function that unsubscribes it.
 * @param {(entry: Thumbnail, hasNewContent: boolean) => void} listener
 */
export function onImageChange(listener) {
  listeners.add(listener);
  return () => {
    listeners.delete(listener);
  };
}

new LiveQuery({
  load: async () => [...cache.values()].filter(({ image }) => image.isConnected),
  onData: (entries) => {
    for (const { collection, id } of entries) getThumbnail(collection, id);
  },
}).start();
