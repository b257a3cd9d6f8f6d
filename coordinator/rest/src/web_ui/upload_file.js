// Uploads one file. It never overwrites an image: if its name is taken by another file, it gets a number.
import { ApiError, auth, collectionPath, fetchJson, getImages, imagePath, jsonPost, toBase64, write } from './api.js';
import { compact, formatNumber } from './ui.js';

/**
 * A file to upload. `path` is its name, preceded by its folders if the user has chosen a folder.
 * @typedef {{ file: File, path: string, collection: string, createsCollection: boolean }} Upload
 */
/** @typedef {{ state: 'uploaded' | 'present' | 'failed', note: string }} UploadResult */

/** No server accepts more. It would close the connection early, which a browser reports like an outage. */
const MAX_FILE_BYTES = 16 * 2 ** 20;
const MAX_NAME_NUMBER = 1000;
/** How many names are tried, if others keep taking them. */
const MAX_ATTEMPTS = 20;
const BASE_TIMEOUT_MS = 30000;
const MAX_TIMEOUT_MS = 600000;
/** The timeout allows for an uplink as slow as this. */
const MIN_BYTES_PER_MS = 20;
const OUTAGE_TOLERANCE_MS = 120000;

/**
 * Returns the IDs that a file may get, in order of preference: `a.jpg`, `a (2).jpg`, and so on.
 * @param {string} id
 */
function candidateIds(id) {
  const extension = /(?<=[^/])\.[^./]+$/.exec(id)?.[0] ?? '';
  const stem = id.slice(0, id.length - extension.length);
  return Array.from({ length: MAX_NAME_NUMBER }, (_, i) => (i ? `${stem} (${i + 1})${extension}` : id));
}

/**
 * Returns why a file is not worth sending, or an empty string.
 * @param {File} file
 */
function checkFile({ size, type }) {
  if (!size) return 'The file is empty.';
  if (type.startsWith('video/')) return 'Videos cannot be uploaded here. Add them with `omma index`.';
  return size > MAX_FILE_BYTES ? 'The file is larger than 16 MiB. Add it with `omma index`, which scales it down.' : '';
}

/**
 * Returns `fallback` if the API key may not make this read. A key with a namespace may not search for duplicates.
 * @template T
 * @param {Promise<T>} read
 * @param {T} fallback
 */
const unlessDenied = (read, fallback) =>
  read.catch((error) => (error.status === 403 ? fallback : Promise.reject(error)));

/**
 * Returns the ID of the image among `images` that has the same bytes as the file, if any.
 * @param {Upload} upload
 * @param {string} content The file in base64.
 * @param {Rest.Image[]} images
 * @param {RequestOptions} options
 */
async function findIdentical({ file, collection }, content, images, options) {
  const ids = images.filter((image) => image.file_attributes.bytes === file.size).map(({ id }) => id);
  if (!ids.length) return undefined;

  /** @type {Promise<{ duplicates: { id: string, relation: Rest.Relation }[] }>} */
  const search = fetchJson(collectionPath(collection, '/duplicates/search'), jsonPost({ image: content }, options));
  const { duplicates } = await unlessDenied(search, { duplicates: [] });
  return duplicates.find(({ id, relation }) => relation.kind === 'identical' && ids.includes(id))?.id;
}

/**
 * Returns a warning if the server has indexed only the first of a file's pages.
 * @param {Upload} upload
 * @param {string} id
 * @param {RequestOptions} options
 */
async function checkPages({ file, collection }, id, options) {
  if (/^image\/(jpeg|png|webp)$/.test(file.type)) return '';
  // The file is stored, so a failure here must not fail the upload.
  const [image] = await getImages(collection, [id], { ...options, includesThumbnails: false }).catch(() => []);
  const pages = Number(image?.file_attributes.pages);
  return pages > 1 ? `Only the first of its ${formatNumber(pages)} pages was added. \`omma index\` adds all.` : '';
}

/**
 * @param {Upload} upload
 * @param {string} content The file in base64.
 * @param {RequestOptions} options
 * @returns {Promise<UploadResult>}
 */
async function store(upload, content, options) {
  const { collection, path } = upload;
  const candidates = candidateIds(auth.namespace ? `${auth.namespace}/${path}` : path);
  const folder = path.includes('/') ? candidates[0].replace(/\/[^/]*$/, '') : undefined;
  const body = jsonPost({ content, if_absent: true, file_attributes: { folder } }, options);
  const takenIds = new Set();

  for (let attempt = 0; attempt < MAX_ATTEMPTS; attempt += 1) {
    const id = candidates.find((candidate) => !takenIds.has(candidate));
    if (id === undefined) break;
    try {
      /** @type {{ warnings?: string[] }} */
      const { warnings = [] } = await write(imagePath(collection, id), { ...body, method: 'PUT' });
      const renaming = attempt > 0 && `Stored as ${id}, because another image has its name.`;
      const notes = [renaming, ...warnings.map((text) => `Warning: ${text}.`), await checkPages(upload, id, options)];
      return { state: 'uploaded', note: compact(notes).join(' ') };
    } catch (error) {
      if (/** @type {CaughtError} */ (error).reason !== 'IMAGE_CHANGED') throw error;
    }

    const images = await unlessDenied(getImages(collection, candidates, { ...options, includesThumbnails: false }), []);
    if (await findIdentical(upload, content, images, options)) return { state: 'present', note: '' };
    for (const takenId of [id, ...images.map((image) => image.id)]) takenIds.add(takenId);
  }
  return { state: 'failed', note: 'Too many other images have this name. Rename the file.' };
}

/**
 * Uploads a file, and waits out a short outage. Throws an `ApiError`, or the reason of the aborted signal.
 * @param {Upload} upload
 * @param {Pick<RequestOptions, 'signal' | 'onRetry'>} handlers
 * @returns {Promise<UploadResult>}
 */
export async function uploadFile(upload, handlers) {
  const { file, collection, createsCollection } = upload;
  const problem = checkFile(file);
  if (problem) return { state: 'failed', note: problem };
  const content = await toBase64(file).catch(() => {
    throw new ApiError('The file cannot be read. It may have been moved or changed.', { status: 400 });
  });

  const timeoutMs = Math.min(MAX_TIMEOUT_MS, BASE_TIMEOUT_MS + file.size / MIN_BYTES_PER_MS);
  const options = { ...handlers, timeoutMs, retryForMs: timeoutMs + OUTAGE_TOLERANCE_MS };
  const { namespace } = auth;
  try {
    return await store(upload, content, options);
  } catch (error) {
    const hasRevealedNamespace = auth.namespace && auth.namespace !== namespace;
    if (createsCollection && /** @type {CaughtError} */ (error).reason === 'COLLECTION_NOT_FOUND') {
      await write(collectionPath(collection), { ...options, method: 'PUT' }).catch((error) => {
        if (error.reason !== 'COLLECTION_EXISTS') throw error;
      });
    } else if (!hasRevealedNamespace) {
      throw error;
    }
    return store(upload, content, options);
  }
}
