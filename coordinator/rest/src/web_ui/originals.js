// Fetches original images from the server for display. They are cached by ID and content.
import { fetchFile, imagePath } from './api.js';
import { getThumbnail } from './thumbnails.js';

/** The cache holds the current image, its neighbors and a few recently viewed ones. */
const CACHE_SIZE = 6;
/** Requested sizes are rounded up to a multiple of this, to improve cache hit rates. */
const SIZE_STEP = 256;
const MAX_SIZE = 4096;
/** The thumbnail is shown meanwhile, so an original can wait for the end of an outage. */
const RETRY_FOR_MS = 60000;
/** The raster formats that every browser displays. */
const BROWSER_FORMATS = /^(JPEG|PNG|WebP|GIF|AVIF|BMP)$/i;

/** @type {Map<string, { objectUrl: Promise<string | null>, controller: AbortController }>} */
const cache = new Map();

/**
 * Returns the longer side, in device pixels, of an image with this aspect ratio that fills the window.
 * @param {number} aspectRatio
 */
function fullScreenImageSize(aspectRatio) {
  const height = Math.min(innerHeight, innerWidth / aspectRatio);
  return Math.min(
    MAX_SIZE,
    Math.ceil((Math.max(height, height * aspectRatio, 1) * devicePixelRatio) / SIZE_STEP) * SIZE_STEP,
  );
}

/**
 * Resolves to an object URL for the original at the size of the screen, or to null if the server has none.
 * @param {string} collection
 * @param {string} id
 * @param {number} aspectRatio
 */
export const fetchOriginal = (collection, id, aspectRatio) =>
  fetchObjectUrl(collection, id, `/original?size=${fullScreenImageSize(aspectRatio)}`);

/**
 * Resolves to an object URL for the original file, or for its largest rendition if browsers cannot display its format.
 * @param {string} collection
 * @param {string} id
 * @param {string} format
 */
export const fetchFullResolution = (collection, id, format) =>
  fetchObjectUrl(collection, id, BROWSER_FORMATS.test(format) ? '/download' : `/original?size=${MAX_SIZE}`);

/**
 * Loads an image through the cache. Uses `fetch`, because an `<img>` cannot send the API key.
 * @param {string} collection
 * @param {string} id
 * @param {string} route
 */
async function fetchObjectUrl(collection, id, route) {
  const thumbnail = getThumbnail(collection, id);
  await thumbnail.ready;
  const path = imagePath(collection, id, route);
  const key = `${path} ${thumbnail.content}`;
  let entry = cache.get(key);
  if (!entry) {
    const controller = new AbortController();
    const objectUrl = fetchFile(path, { signal: controller.signal, retryForMs: RETRY_FOR_MS }).then(
      ({ blob }) => URL.createObjectURL(blob),
      (error) => {
        // A file that is missing may be back next time.
        if (!error.namespace && cache.get(key) === entry) cache.delete(key);
        if (error.status === 404 || error.namespace) return null;
        throw error;
      },
    );
    entry = { objectUrl, controller };
  }

  // Mark the entry as most recently used, and evict the oldest ones.
  cache.delete(key);
  cache.set(key, entry);
  for (const [oldKey, { objectUrl, controller }] of [...cache].slice(0, -CACHE_SIZE)) {
    cache.delete(oldKey);
    controller.abort();
    objectUrl.then(
      (url) => url && URL.revokeObjectURL(url),
      () => {},
    );
  }
  return entry.objectUrl;
}
