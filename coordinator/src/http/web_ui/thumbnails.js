// Loads thumbnails and attributes of pictures, many with each request: a request takes longer than a thumbnail.
import { images } from './api.js';

const TOGETHER = 30;
/** Concurrent requests. Few, so that they do not delay searches. */
const AT_ONCE = 2;
const TIMEOUT = 2500;
const KEPT = 2000;
/** Width by height of a picture while its real ratio is unknown. */
const USUAL_RATIO = 4 / 3;

/** @type {Map<string, Thumbnail>} */ const known = new Map();
/** @type {Thumbnail[]} */ let waiting = [];
let loading = 0;

/** @type {Map<string, Rest.Collection>} */ const sources = new Map();

/** Remembers a collection, for the URL of its original pictures.
 * @param {Rest.Collection} collection */
export const knowSource = (collection) => sources.set(collection.name, collection);

/** URL of the original picture, if the collection has a URL template for http or https; else null.
 * @param {string} collection @param {string} id */
export function originalOf(collection, id) {
  const template = sources.get(collection)?.image_url;
  try {
    const address = template && new URL(template.replaceAll('{id}', encodeURIComponent(id)), location.href);
    return address && /^https?:$/.test(address.protocol) ? address.href : null;
  } catch {
    return null;
  }
}

/** Width by height, read from a JPEG's frame header, because browsers only know it after loading the picture.
 * @param {string} base64 */
function ratioOf(base64) {
  const bytes = atob(base64);
  /** @param {number} i */
  const two = (i) => bytes.charCodeAt(i) * 256 + bytes.charCodeAt(i + 1);
  let i = 2;
  while (two(i) > 0xffc2) i += 2 + two(i + 2);
  return two(i + 7) / two(i + 5);
}

/** @param {Thumbnail} entry @param {string} [small] */
async function show(entry, small) {
  const { image } = entry;
  const src = small ? null : originalOf(entry.collection, entry.id);
  let ratio = small && ratioOf(small);
  if (small) image.src = `data:image/jpeg;base64,${small}`;
  else if (src) {
    entry.foreign = true;
    image.referrerPolicy = 'no-referrer';
    // A loaded picture has a size, so `decode()` is not needed.
    await new Promise((onload) => { Object.assign(image, { onload, onerror: onload, src }); });
    ratio = image.naturalWidth / image.naturalHeight;
  }
  entry.missing = !ratio;
  entry.ratio = Math.min(4, Math.max(0.4, ratio || USUAL_RATIO));
  entry.loaded = true;
  entry.settled();
}

/** Requests pictures. Retries after temporary errors.
 * @param {string} collection @param {string[]} ids @returns {Promise<Rest.Image[]>} */
async function ask(collection, ids, tries = 5) {
  try {
    return await images(collection, ids);
  } catch (error) {
    if (!/** @type {Problem} */ (error).passing || !tries) return [];
    await new Promise((resolve) => { setTimeout(resolve, 1000); });
    return ask(collection, ids, tries - 1);
  }
}

/** @param {Thumbnail[]} entries */
async function load(entries) {
  setTimeout(() => {
    for (const entry of entries) {
      entry.ratio ??= USUAL_RATIO;
      entry.settled();
    }
  }, TIMEOUT);
  const found = await ask(entries[0].collection, entries.map(({ id }) => id));
  const byId = new Map(found.map((one) => [one.id, one]));
  for (const entry of entries) {
    const { attributes, file_attributes: ofFile, fields, thumbnail: small, lines = [] } = byId.get(entry.id) ?? {};
    entry.tell({ own: attributes ?? {}, all: { ...attributes, ...ofFile, ...fields, ...attributes }, lines });
    show(entry, small);
  }
}

function work() {
  while (loading < AT_ONCE && waiting.length) {
    const some = waiting.filter(({ collection }) => collection === waiting[0].collection).slice(0, TOGETHER);
    waiting = waiting.filter((entry) => !some.includes(entry));
    for (const entry of some) entry.begun = true;
    loading += 1;
    load(some).finally(() => {
      loading -= 1;
      work();
    });
  }
}

function prune() {
  for (const [key, entry] of known) {
    if (known.size <= KEPT) return;
    // Scrolling past pictures leaves entries that were never requested.
    if ((entry.begun ? entry.loaded : !waiting.includes(entry)) && !entry.image.isConnected) known.delete(key);
  }
}

/** The entry of a picture: `image`, `ratio` (once known), `missing`, and the promises `ready` and `attributes`.
 * @param {string} collection @param {string} id */
export function thumbnail(collection, id) {
  const key = `${collection}/${id}`;
  let entry = known.get(key);
  if (!entry) {
    const fresh = /** @type {Thumbnail} */ ({ collection, id, image: new Image() });
    fresh.image.alt = id;
    fresh.image.draggable = false;
    fresh.ready = new Promise((resolve) => { fresh.settled = resolve; });
    fresh.attributes = new Promise((resolve) => { fresh.tell = resolve; });
    entry = fresh;
    if (known.size > KEPT) prune();
    known.set(key, entry);
  }
  if (!entry.begun && !waiting.includes(entry)) {
    // Pictures that are requested at the same time share a request.
    if (!waiting.length) queueMicrotask(work);
    waiting.push(entry);
  }
  return entry;
}

/** Notes that attributes of pictures were set.
 * @param {string} collection @param {string[]} ids @param {Rest.Attributes} set */
export function amend(collection, ids, set) {
  for (const id of ids) {
    const entry = known.get(`${collection}/${id}`);
    if (entry) entry.attributes = entry.attributes.then(({ own, all, lines }) => ({ own: { ...own, ...set }, all: { ...all, ...set }, lines }));
  }
}

/** Cancels waiting requests, because other pictures are needed now. */
export function forgetWaiting() {
  waiting = [];
}

/** The attributes of a stored picture: its `own`, and `all` with those of its file.
 * @param {string} collection @param {string} id */
export const details = (collection, id) => thumbnail(collection, id).attributes;
