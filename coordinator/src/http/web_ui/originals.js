// The original pictures that the server has, scaled for this screen.
import { at, request } from './api.js';

/** The shown picture, its neighbors, and a few to go back to. */
const KEPT = 6;
/** Sizes are multiples of this, so that caches have them more often. */
const STEP = 256;
const LARGEST = 4096;

/** @type {Map<string, { address: Promise<string | null>, stop: AbortController }>} */ const kept = new Map();

/** The longest side of a picture that fills the window.
 * @param {number} ratio */
function sizeFor(ratio) {
  const height = Math.min(innerHeight, innerWidth / ratio);
  return Math.min(LARGEST, Math.ceil(Math.max(height, height * ratio, 1) * devicePixelRatio / STEP) * STEP);
}

/** Promises a URL of the original, or null if the server has none. It is fetched, because an element could not send the key.
 * @param {string} collection @param {string} id @param {number} ratio */
export function served(collection, id, ratio) {
  const path = at(collection, `/images/${encodeURIComponent(id)}/original?size=${sizeFor(ratio)}`);
  let entry = kept.get(path);
  if (!entry) {
    const stop = new AbortController();
    const address = request(path, { quiet: true, signal: stop.signal }).then((answer) => answer.blob()).then(URL.createObjectURL, (error) => {
      if (error.status === 404) return null;
      kept.delete(path);
      throw error;
    });
    entry = { address, stop };
  }
  kept.delete(path);
  kept.set(path, entry);
  for (const [old, { address, stop }] of [...kept].slice(0, -KEPT)) {
    kept.delete(old);
    stop.abort();
    address.then((url) => url && URL.revokeObjectURL(url), () => {});
  }
  return entry.address;
}
