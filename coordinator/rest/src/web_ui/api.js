// A client of Omma's REST API. URLs are relative, so the web UI also works behind a proxy with a path prefix.
import { invalidateAll } from './live.js';
import { request } from './request.js';

export { ApiError, describeStatus } from './api_error.js';
export { auth, keepTrying } from './request.js';

/** The server accepts at most this many image IDs in one request. */
export const MAX_IDS_PER_REQUEST = 1000;
const MAX_LISTED_COLLECTIONS = 1000;
const WRITE_RETRY_FOR_MS = 20000;

let isClusterIntact = false;

/**
 * Records whether every shard group is known to have a leader.
 * @param {boolean} isIntact
 */
export function setClusterIntact(isIntact) {
  isClusterIntact = isIntact;
}

/**
 * Returns the consistency level for reads. A lagging replica could miss the change that has caused a reload, so any
 * replica will do only if a leader may be missing.
 */
export const readConsistency = () => (isClusterIntact ? 'linearizable' : 'any');

/**
 * Parses JSON, converting integers outside the safe range to BigInts. The reviver is slow, so it is used only if the
 * text contains such a long number.
 * @param {string} text
 */
function parseJson(text) {
  /**
   * @param {string} _
   * @param {unknown} value
   * @param {{ source?: string }} context
   */
  const reviver = (_, value, { source = '' } = {}) =>
    /^-?\d+$/.test(source) && !Number.isSafeInteger(value) ? BigInt(source) : value;
  return JSON.parse(text, /[:,[]-?\d{16}/.test(text) ? reviver : undefined);
}

/**
 * Sends a request and parses its JSON response. The type `T` is not checked at run time.
 * @type {<T = unknown>(path: string, options?: RequestOptions) => Promise<T>}
 */
export const fetchJson = async (path, options = {}) =>
  parseJson(await request(path, options, (response) => response.text()));

/**
 * Fetches a file, and the headers of its response.
 * @param {string} path
 * @param {RequestOptions} options
 */
export const fetchFile = (path, options = {}) =>
  request(path, options, async (response) => ({ blob: await response.blob(), headers: response.headers }));

/**
 * Sends a request that changes something, and then reloads whatever is shown. The change takes effect at most once,
 * however often it is retried.
 * @type {<T = unknown>(path: string, options: RequestOptions) => Promise<T>}
 */
export const write = (path, options) => {
  // `crypto.randomUUID` is missing on pages that are served over plain HTTP.
  const key = crypto.getRandomValues(new BigUint64Array(2)).join('-');
  const headers = { 'idempotency-key': key, ...options.headers };
  // A request that has failed may have taken effect, too.
  return /** @type {Promise<never>} */ (
    fetchJson(path, { retryForMs: WRITE_RETRY_FOR_MS, ...options, headers }).finally(invalidateAll)
  );
};

/** @param {Params | [string, Params[string]][]} values */
export const queryString = (values) => new URLSearchParams(/** @type {Record<string, string>} */ (values));

/**
 * Returns the request options for a POST with a JSON body.
 * @param {object} body
 * @param {RequestOptions} [options]
 */
export const jsonPost = (body, options) => ({
  ...options,
  method: 'POST',
  body: JSON.stringify(body),
  headers: { 'content-type': 'application/json' },
});

/** @param {string} collection */
export const collectionPath = (collection, suffix = '') => `v1/collections/${encodeURIComponent(collection)}${suffix}`;

/**
 * @param {string} collection
 * @param {string} id
 */
export const imagePath = (collection, id, suffix = '') =>
  collectionPath(collection, `/images/${encodeURIComponent(id)}${suffix}`);

/**
 * Quotes and escapes a string for use in a filter.
 * @param {string} text
 * @param {string} quote
 */
export const quoteString = (text, quote) => quote + text.replace(/[\\'`]/g, '\\$&') + quote;

/**
 * Quotes an attribute name for use in a filter, if it has special characters or is a reserved word (`not` or `id`).
 * @param {string} name
 */
export const quoteAttribute = (name) => (/^(?!not$|id$)[a-z_][\w.:-]*$/i.test(name) ? name : quoteString(name, '`'));

/** @param {RequestOptions} options */
export async function listCollections(options) {
  const collections = [];
  for (let token = ''; ; ) {
    const path = `v1/collections?page_size=100${token && `&page_token=${encodeURIComponent(token)}`}`;
    /** @type {Rest.Collections} */
    const page = await fetchJson(path, options);
    collections.push(...(page.collections ?? []));
    token = page.next_page_token;
    if (!token || collections.length >= MAX_LISTED_COLLECTIONS) return collections;
  }
}

/**
 * @param {string} collection
 * @param {RequestOptions} options
 * @returns {Promise<Rest.Collection>}
 */
export const getCollection = (collection, options) => fetchJson(collectionPath(collection), options);

/**
 * @param {RequestOptions} options
 * @returns {Promise<Rest.Cluster>}
 */
export const getClusterStatus = (options) => fetchJson('v1/cluster', { ...options, cache: 'no-store' });

/**
 * @param {RequestOptions} options
 * @returns {Promise<Rest.Moves>}
 */
export const listMoves = (options) => fetchJson('v1/cluster/moves', options);

/**
 * Lists the jobs of a collection, or of all collections if `collection` is null.
 * @param {string | null} collection
 * @param {RequestOptions} options
 */
export const listJobs = async (collection, options) =>
  /** @type {Rest.Jobs} */ (
    await fetchJson(`v1/jobs${collection ? `?collection=${encodeURIComponent(collection)}` : ''}`, options)
  ).jobs;

/**
 * Changes a job's state. `action` is "pause", "resume" or "cancel".
 * @param {number} id
 * @param {string} action
 * @returns {Promise<Rest.Job>}
 */
export const controlJob = (id, action) => write(`v1/jobs/${id}/${action}`, { method: 'POST' });

/**
 * Fetches stored images with their attributes. Omits those that do not exist.
 * @param {string} collection
 * @param {string[]} ids
 * @param {RequestOptions & { includesThumbnails?: boolean }} options
 */
export async function getImages(collection, ids, { includesThumbnails = true, ...options } = {}) {
  const images = [];
  for (let remainingIds = ids; remainingIds.length; ) {
    /** @type {Rest.Images & { remaining_ids: string[] }} */
    const response = await fetchJson(
      collectionPath(collection, `/get?consistency=${readConsistency()}`),
      jsonPost({ ids: remainingIds, include_thumbnail: includesThumbnails }, options),
    );
    images.push(...response.images);
    remainingIds = response.remaining_ids;
  }
  return images;
}

/**
 * Strips a content type that is not an image type, so that the server detects the format from the bytes.
 * @param {Blob} blob
 */
const toImageBody = (blob) => (blob.type.startsWith('image/') ? blob : new Blob([blob]));

/**
 * @param {Blob} blob
 * @returns {Promise<string>}
 */
export const toBase64 = (blob) =>
  new Promise((resolve, reject) => {
    const reader = new FileReader();
    reader.onload = () => resolve(/** @type {string} */ (reader.result).split(',')[1]);
    reader.onerror = () => reject(reader.error);
    reader.readAsDataURL(blob);
  });

/** @type {(name: string, values: string[]) => [string, string][]} */
const repeatParameter = (name, values) => values.map((value) => [name, value]);

/** Searches may return partial results, for which the UI shows a warning. */
const searchOptions = () => ({ consistency: readConsistency(), allow_partial: true });

/**
 * Searches with one or more targets, which are the query's texts and images. Only the first may be an image file.
 * @param {string} collection
 * @param {Target[]} targets
 * @param {{
 *   signal?: AbortSignal,
 *   models: string[],
 *   k: number,
 *   filter?: string,
 *   attribute_names?: string,
 *   text_attributes?: string[],
 *   min_relevance?: number,
 *   min_score?: number,
 *   facets?: Rest.Facet[],
 *   collapse_duplicates?: boolean,
 *   moments?: boolean,
 *   objects?: boolean,
 * }} options
 * @returns {Promise<Rest.Search>}
 */
export async function search(collection, targets, { signal, models, facets = [], ...options }) {
  const [first, ...others] = targets;
  const facetTexts = facets.map((facet) => JSON.stringify(facet));
  const repeatedParams = [...repeatParameter('field', models), ...repeatParameter('facet', facetTexts)];

  /** @param {Params} [extraParams] */
  const path = (extraParams) =>
    collectionPath(
      collection,
      `/search?${queryString([...Object.entries({ ...searchOptions(), ...extraParams }), ...repeatedParams])}`,
    );

  if (first.image && !others.length) {
    return fetchJson(path({ ...options, ...(first.box && { box: first.box }) }), {
      method: 'POST',
      body: toImageBody(first.image),
      signal,
    });
  }

  const jsonTargets = first.image ? [{ ...first, image: await toBase64(first.image) }, ...others] : targets;
  // A single unweighted target goes directly into the body. Any other query needs the `targets` list.
  const query = others.length || first.weight ? { targets: jsonTargets } : first;
  const body = { ...options, attribute_names: options.attribute_names && [options.attribute_names], ...query };
  return fetchJson(path(), jsonPost(body, { signal }));
}

/**
 * Fetches recommendations for several liked images, in the format of a search response.
 * @param {string} collection
 * @param {object} body
 * @param {AbortSignal} [signal]
 */
export async function recommend(collection, body, signal) {
  /** @type {Rest.Recommendations} */
  const response = await fetchJson(
    collectionPath(collection, `/recommend?consistency=${readConsistency()}`),
    jsonPost(body, { signal }),
  );
  return { ...response, fields: [response.field] };
}

/**
 * Fetches one page of images, sorted by ID by default.
 * @param {string} collection
 * @param {Params} options
 * @param {AbortSignal} [signal]
 * @returns {Promise<Rest.Images & Rest.Paged>}
 */
export const listImages = (collection, options, signal) =>
  fetchJson(collectionPath(collection, `/images?${queryString(options)}`), { signal });

/**
 * Fetches one page of images with a POST request, which also accepts a filter object.
 * @param {string} collection
 * @param {object} body
 * @param {RequestOptions} [options]
 * @returns {Promise<Rest.Images & Rest.Paged>}
 */
export const listImagesWithPost = (collection, body, options) =>
  fetchJson(collectionPath(collection, '/list'), jsonPost(body, options));

/**
 * Counts images. Unless `linearizable` is set, the count may come from a lagging replica during an outage.
 * @param {string} collection
 * @param {object} body
 * @param {RequestOptions & { linearizable?: boolean }} [options]
 * @returns {Promise<Rest.Counts>}
 */
export const countImages = (collection, body, options) =>
  fetchJson(
    collectionPath(collection, options?.linearizable ? '/count' : `/count?consistency=${readConsistency()}`),
    jsonPost(body, options),
  );
