// A client of Omma's REST API. URLs are relative, so the page also works behind a proxy with a path prefix.

const KEY = 'omma.key';
const coded = encodeURIComponent;

export class ApiError extends Error {
  /** @param {string} message @param {Partial<Rest.Failure> & { status?: number, retryAfter?: number }} details */
  constructor(message, { status = 0, code = '', reason = '', fields = [], retryAfter = 0 } = {}) {
    super(message);
    this.status = status;
    this.code = code;
    this.reason = reason;
    this.fields = fields;
    this.retryAfter = retryAfter;
  }

  /** Whether a retry may succeed. */
  get passing() {
    return this.status === 0 || [429, 502, 503].includes(this.status);
  }

  /** Whether the request is invalid. */
  get refused() {
    return this.status >= 400 && this.status < 500 && !this.passing;
  }

  /** Whether Omma takes this page for one of another site. Rejections of keys have a reason. */
  get aboutHost() {
    return this.code === 'PERMISSION_DENIED' && !this.reason;
  }

  /** Whether a picture cannot be read. */
  get aboutPicture() {
    return this.refused && /PICTURE/.test(this.reason);
  }

  /** Whether the chosen models are gone, or cannot take the query. */
  get aboutModel() {
    return ['FIELD_NOT_FOUND', 'VECTOR_SPACE_MISMATCH', 'NO_ENCODER'].includes(this.reason);
  }

  /** Whether the filter is invalid. */
  get aboutFilter() {
    return this.fields.some(({ field }) => /(^|\.)filter/.test(field ?? '')) || /FILTER/.test(this.reason) || /\n *\^\s*$/.test(this.message);
  }
}

/** The page sets two functions. `ask(refused)` asks the user for a key. `refused`: the last key was refused. Returns null
 * without a key. `explain(error)` says why the page is refused under its address.
 * @type {{ ask(refused: boolean): Promise<string | null>, explain(error: ApiError): void, readonly key: string | null }} */
export const access = { ask: async () => null, explain: () => {}, get key() { return sessionStorage.getItem(KEY); } };
/** @type {Promise<string | null> | null} */ let asking = null;

/** What a proxy means by the statuses that it sends without Omma's JSON. @type {Record<number, string>} */
const OF_PROXY = {
  404: 'The proxy in front of Omma does not pass this path on.',
  413: 'The proxy in front of Omma refuses a request of this size. In nginx, raise client_max_body_size.',
  502: 'The proxy cannot reach Omma.',
};

/** @param {Response} response */
async function errorOf(response) {
  /** @type {{ error?: Partial<Rest.Failure> }} */
  const { error = {} } = await response.json().catch(() => ({}));
  const sentence = (error.message || error.fields?.[0]?.description || OF_PROXY[response.status] || `The server answered ${response.status}.`).replace(/^terms\[\d+\]\./, '').replace(/\w$/, '$&.');
  return new ApiError(sentence[0].toUpperCase() + sentence.slice(1), { ...error, status: response.status, retryAfter: Number(response.headers.get('retry-after')) || 0 });
}

/** Sends a request. With `quiet`, never asks the user for a key.
 * @param {string} path @param {Sending} sending */
export async function request(path, { quiet = false, headers = {}, ...options } = {}) {
  for (;;) {
    const key = access.key;
    let response;
    try {
      response = await fetch(path, { ...options, headers: key ? { ...headers, authorization: `Bearer ${key}` } : headers });
    } catch (error) {
      if (/** @type {Error} */ (error).name === 'AbortError') throw error;
      throw new ApiError('The server does not answer.');
    }
    if (response.ok) return response;
    if (response.status !== 401 || quiet) {
      const error = await errorOf(response);
      if (error.aboutHost) access.explain(error);
      throw error;
    }
    if (access.key !== key) continue;
    asking ??= access.ask(key !== null).finally(() => { asking = null; });
    const fresh = await asking;
    if (!fresh) throw new ApiError('This server wants a key. Reload the page to enter one.', { status: 401 });
    sessionStorage.setItem(KEY, fresh);
  }
}

/** Parses JSON. Integers that a number would round become BigInts. That is slower, so only texts with such digits take it.
 * @param {string} text */
function parsed(text) {
  /** @param {string} _ @param {unknown} value @param {{ source?: string }} context */
  const exact = (_, value, { source = '' } = {}) => (/^-?\d+$/.test(source) && !Number.isSafeInteger(value) ? BigInt(source) : value);
  return JSON.parse(text, /[:,[]-?\d{16}/.test(text) ? exact : undefined);
}

/** The caller says which answer it expects.
 * @type {<T = unknown>(path: string, options?: Sending) => Promise<T>} */
export const json = async (path, options) => parsed(await (await request(path, options)).text());
/** @param {Params | [string, Params[string]][]} values */
export const params = (values) => new URLSearchParams(/** @type {Record<string, string>} */ (values));
/** @param {object} body @param {Sending} [options] */
export const posted = (body, options) => ({ ...options, method: 'POST', body: JSON.stringify(body), headers: { 'content-type': 'application/json' } });
/** @param {string} collection */
export const at = (collection, rest = '') => `v1/collections/${coded(collection)}${rest}`;

/** A text, quoted for a filter.
 * @param {string} text @param {string} quote */
export const escaped = (text, quote) => quote + text.replace(/[\\'`]/g, '\\$&') + quote;
/** An attribute, as a filter names it.
 * @param {string} name */
export const named = (name) => (/^(?!not$|id$)[a-z_][\w.:-]*$/i.test(name) ? name : escaped(name, '`'));

export async function collections() {
  const all = [];
  for (let token = ''; ;) {
    /** @type {Rest.Collections} */
    const page = await json(`v1/collections?page_size=100${token && `&page_token=${coded(token)}`}`);
    all.push(...(page.collections ?? []));
    token = page.next_page_token;
    if (!token || all.length >= 1000) return all;
  }
}

/** @param {string} name @param {Sending} options @returns {Promise<Rest.Collection>} */
export const collection = (name, options) => json(at(name), options);
/** @param {Sending} options @returns {Promise<Rest.Cluster>} */
export const cluster = (options) => json('v1/cluster', { ...options, cache: 'no-store' });
/** @param {Sending} options @returns {Promise<Rest.Moves>} */
export const moves = (options) => json('v1/cluster/moves', options);
/** The jobs of a collection, or all without one.
 * @param {string | null} name @param {Sending} options */
export const jobs = async (name, options) => /** @type {Rest.Jobs} */ (await json(`v1/jobs${name ? `?collection=${coded(name)}` : ''}`, options)).jobs;
/** `how`: pause, resume or cancel.
 * @param {number} id @param {string} how @returns {Promise<Rest.Job>} */
export const steer = (id, how) => json(`v1/jobs/${id}/${how}`, { method: 'POST' });
/** Stored pictures, with their attributes and thumbnails.
 * @param {string} name @param {string[]} ids */
export async function images(name, ids) {
  /** @param {string[]} ids @param {string} how @returns {Promise<Rest.Image[]>} */
  const ask = async (ids, how) => {
    if (!ids.length) return [];
    /** @type {Rest.Images & { remaining_ids: string[] }} */
    const part = await json(at(name, `/get${how}`), posted({ ids, include_thumbnail: true }, { quiet: true }));
    return [...part.images, ...await ask(part.remaining_ids, how)];
  };
  const found = await ask(ids, '?consistency=any');
  const there = new Set(found.map(({ id }) => id));
  // Some replicas may not have the newest images yet.
  return [...found, ...await ask(ids.filter((id) => !there.has(id)), '')];
}
/** @param {string} name */
export const create = (name) => request(at(name), { method: 'PUT' });
/** @param {string} name @param {string} id @param {Blob} file */
export const store = (name, id, file) => json(at(name, `/images/${coded(id)}`), { method: 'PUT', body: asPicture(file) });

/** Removes the type of a file that the browser does not recognise as a picture. The server then looks at the bytes.
 * @param {Blob} blob */
const asPicture = (blob) => (blob.type.startsWith('image/') ? blob : new Blob([blob]));

/** @param {Blob} blob @returns {Promise<string>} */
export const base64 = (blob) => new Promise((resolve, reject) => {
  const reader = new FileReader();
  reader.onload = () => resolve(/** @type {string} */ (reader.result).split(',')[1]);
  reader.onerror = () => reject(reader.error);
  reader.readAsDataURL(blob);
});

/** @type {(name: string, values: string[]) => [string, string][]} */
const repeated = (name, values) => values.map((value) => [name, value]);

/** Any replica may answer, and some groups may be missing. The page then shows the incomplete answer with a message. */
const READ = { consistency: 'any', allow_partial: true };

/** Searches. Each part is `{ picture: Blob }`, `{ image_id }` or `{ text }`, and may have a `weight` and a `box`.
 * @param {string} name @param {Target[]} parts
 * @param {{ signal?: AbortSignal, models: string[], k: number, filter?: string, attribute_names?: string, min_relevance?: number, collapse_duplicates?: boolean }} asked
 * @returns {Promise<Rest.Search>} */
export async function search(name, parts, { signal, models, ...options }) {
  const [first, ...others] = parts;
  /** @param {Params} [more] */
  const path = (more) => at(name, `/search?${params([...Object.entries({ ...READ, ...more }), ...repeated('field', models)])}`);
  if (first.picture && !others.length) return json(path({ ...options, ...(first.box && { box: first.box }) }), { method: 'POST', body: asPicture(first.picture), signal });
  const sent = first.picture ? [{ ...first, picture: await base64(first.picture) }, ...others] : parts;
  return json(path(), posted({ ...options, attribute_names: options.attribute_names && [options.attribute_names], ...(others.length || first.weight ? { terms: sent } : first) }, { signal }));
}

/** Hits for several liked pictures, as the answer to a search.
 * @param {string} name @param {object} asked @param {AbortSignal} [signal] */
export async function recommend(name, asked, signal) {
  /** @type {Rest.Recommendations} */
  const answer = await json(at(name, '/recommend?consistency=any'), posted(asked, { signal }));
  return { ...answer, fields: [answer.field] };
}

/** A page of the pictures, ordered by id.
 * @param {string} name @param {Params} options @param {AbortSignal} [signal] @returns {Promise<Rest.Images & Rest.Paged>} */
export const list = (name, options, signal) => json(at(name, `/images?${params(options)}`), { signal });

/** The same for a filter that may be an object.
 * @param {string} name @param {object} asked @returns {Promise<Rest.Images & Rest.Paged>} */
export const listed = (name, asked) => json(at(name, '/list'), posted(asked));

/** Counts pictures. Any replica may answer, unless `exact` is set.
 * @param {string} name @param {object} asked @param {Sending & { exact?: boolean }} [options] @returns {Promise<Rest.Counts>} */
export const counts = (name, asked, options) => json(at(name, options?.exact ? '/count' : '/count?consistency=any'), posted(asked, options));

/** The most frequent values of each attribute, up to `most`, among the pictures that pass a filter. Times count by their months.
 * @param {string} name @param {string[]} attributes @param {number} most */
export async function valuesOf(name, attributes, most, filter = '') {
  return (await counts(name, { attributes, max_values: most, period: 'month', filter: filter || undefined }, { quiet: true })).attributes ?? {};
}
