// A client of Omma's REST API. URLs are relative, so the page also works behind a proxy with a path prefix.

const KEY = 'omma.key';
const coded = encodeURIComponent;

class ApiError extends Error {
  constructor(message, { status = 0, code = '', reason = '', fields = [], retryAfter = 0 } = {}) {
    super(message);
    Object.assign(this, { status, code, reason, fields, retryAfter });
  }

  /** Whether a retry may succeed. */
  get passing() {
    return this.status === 0 || [429, 502, 503].includes(this.status);
  }

  /** Whether the request is invalid. */
  get refused() {
    return this.status >= 400 && this.status < 500 && !this.passing;
  }

  /** Whether Omma takes this page for one of another site. Refusals of keys have a reason. */
  get aboutHost() {
    return this.code === 'PERMISSION_DENIED' && !this.reason;
  }

  /** Whether a picture cannot be read. */
  get aboutPicture() {
    return this.refused && /PICTURE/.test(this.reason);
  }

  /** Whether the chosen models are gone, or cannot take the query. */
  get aboutModel() {
    return ['VECTOR_NOT_FOUND', 'VECTOR_SPACE_MISMATCH', 'NO_ENCODER'].includes(this.reason);
  }

  /** Whether the filter is invalid. */
  get aboutFilter() {
    return this.fields.some(({ field }) => /(^|\.)filter/.test(field ?? '')) || /FILTER/.test(this.reason) || /\n *\^\s*$/.test(this.message);
  }
}

/** The page sets two functions. `ask(refused)` asks the user for a key. `refused`: the last key was refused. Returns null
 * without a key. `explain(error)` says why the page is refused under its address. */
export const access = { ask: async () => null, explain: () => {}, get key() { return sessionStorage.getItem(KEY); } };
let asking = null;

/** What a proxy means by the statuses that it sends without Omma's JSON. */
const OF_PROXY = {
  404: 'The proxy in front of Omma does not pass this path on.',
  413: 'The proxy in front of Omma refuses a request of this size. In nginx, raise client_max_body_size.',
  502: 'The proxy cannot reach Omma.',
};

async function errorOf(response) {
  const { error = {} } = await response.json().catch(() => ({}));
  const sentence = (error.message || error.fields?.[0]?.description || OF_PROXY[response.status] || `The server answered ${response.status}.`).replace(/^parts\[\d+\]\./, '').replace(/\w$/, '$&.');
  return new ApiError(sentence[0].toUpperCase() + sentence.slice(1), { ...error, status: response.status, retryAfter: Number(response.headers.get('retry-after')) || 0 });
}

/** Sends a request. With `quiet`, never asks the user for a key. */
export async function request(path, { quiet = false, headers = {}, ...options } = {}) {
  for (;;) {
    const key = access.key;
    let response;
    try {
      response = await fetch(path, { ...options, headers: key ? { ...headers, authorization: `Bearer ${key}` } : headers });
    } catch (error) {
      if (error.name === 'AbortError') throw error;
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

/** Parses JSON. Integers that a number would round become BigInts. That is slower, so only texts with such digits take it. */
function parsed(text) {
  const exact = (_, value, { source = '' } = {}) => (/^-?\d+$/.test(source) && !Number.isSafeInteger(value) ? BigInt(source) : value);
  return JSON.parse(text, /[:,[]-?\d{16}/.test(text) ? exact : undefined);
}

export const json = async (...all) => parsed(await (await request(...all)).text());
export const posted = (body, options) => ({ ...options, method: 'POST', body: JSON.stringify(body), headers: { 'content-type': 'application/json' } });
export const at = (collection, rest = '') => `v1/collections/${coded(collection)}${rest}`;

export async function collections() {
  const all = [];
  for (let token = ''; ;) {
    const page = await json(`v1/collections?page_size=100${token && `&page_token=${coded(token)}`}`);
    all.push(...(page.collections ?? []));
    token = page.next_page_token;
    if (!token || all.length >= 1000) return all;
  }
}

export const collection = (name, options) => json(at(name), options);
export const cluster = (options) => json('v1/cluster', { ...options, cache: 'no-store' });
export const moves = (options) => json('v1/cluster/moves', options);
/** The jobs of a collection, or all without one. */
export const jobs = async (name, options) => (await json(`v1/jobs${name ? `?collection=${coded(name)}` : ''}`, options)).jobs;
/** `how`: pause, resume or cancel. */
export const steer = (id, how) => json(`v1/jobs/${id}/${how}`, { method: 'POST' });
/** Stored pictures, with their attributes and thumbnails. */
export async function images(name, ids) {
  const ask = async (wanted, how) => (await json(at(name, `/get${how}`), posted({ ids: wanted, thumbnail: true }, { quiet: true }))).images;
  const found = await ask(ids, '?consistency=any');
  const there = new Set(found.map(({ id }) => id));
  // Some replicas may not have the newest images yet.
  const others = ids.filter((id) => !there.has(id));
  return others.length ? [...found, ...await ask(others, '')] : found;
}
export const create = (name) => request(at(name), { method: 'PUT' });
export const store = (name, id, file) => json(at(name, `/images/${coded(id)}`), { method: 'PUT', body: asPicture(file) });

/** Removes the type of a file that the browser does not recognise as a picture. The server then looks at the bytes. */
const asPicture = (blob) => (blob.type.startsWith('image/') ? blob : new Blob([blob]));

export const base64 = (blob) => new Promise((resolve, reject) => {
  const reader = new FileReader();
  reader.onload = () => resolve(reader.result.split(',')[1]);
  reader.onerror = () => reject(reader.error);
  reader.readAsDataURL(blob);
});

/** Any replica may answer, and some groups may be missing. The page then shows the incomplete answer with a message. */
const READ = { consistency: 'any', allow_partial: true };

/** Searches. Each part is `{ picture: Blob }`, `{ like: id }` or `{ text }`, and may have a `weight` and a `box`. */
export async function search(name, parts, { signal, models, ...options }) {
  const [first, ...others] = parts;
  const path = (more) => at(name, `/search?${new URLSearchParams([...Object.entries({ ...READ, ...more }), ...models.map((model) => ['vector', model])])}`);
  if (first.picture && !others.length) return json(path({ ...options, ...(first.box && { box: first.box }) }), { method: 'POST', body: asPicture(first.picture), signal });
  if (first.picture) parts = [{ ...first, picture: await base64(first.picture) }, ...others];
  return json(path(), posted({ ...options, ...(others.length || first.weight ? { parts } : first) }, { signal }));
}

/** Hits for several liked pictures, as the answer to a search. */
export async function recommend(name, asked, signal) {
  const answer = await json(at(name, '/recommend?consistency=any'), posted(asked, { signal }));
  return { ...answer, vectors: [answer.vector] };
}

/** A page of the pictures, ordered by id: `{ images, next_page_token }`. */
export const list = (name, options, signal) => json(at(name, `/images?${new URLSearchParams(options)}`), { signal });

/** The most frequent values of each attribute, up to `most`. */
export async function valuesOf(name, attributes, most) {
  const asked = new URLSearchParams([['max_values', most], ...attributes.map((attribute) => ['by', attribute])]);
  return (await json(at(name, `/count?${asked}`), { quiet: true })).attributes ?? {};
}
