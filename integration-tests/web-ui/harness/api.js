// Reads and changes a collection as another client would. Its requests do not pass through the proxy.
import assert from 'node:assert/strict';
import { eventually } from './wait.js';

export class Api {
  #server;

  /**
   * @param {import('./server.js').Server} server
   * @param {string} collection
   */
  constructor(server, collection) {
    this.#server = server;
    this.collection = collection;
  }

  /**
   * Sends a JSON request, and returns the response's JSON. Throws if it fails. A path that begins with `/v1` is
   * absolute, and any other is appended to the path of the collection.
   * @param {string} method
   * @param {string} path
   * @param {unknown} [body]
   * @returns {Promise<any>}
   */
  async request(method, path, body) {
    const { port, keys } = this.#server;
    const fullPath = path.startsWith('/v1') ? path : `/v1/collections/${this.collection}${path}`;
    const response = await fetch(`http://127.0.0.1:${port}${fullPath}`, {
      method,
      body: JSON.stringify(body),
      headers: { 'content-type': 'application/json', ...(keys.admin && { authorization: `Bearer ${keys.admin}` }) },
    });
    const text = await response.text();
    assert.ok(response.ok, `${method} ${fullPath}: ${response.status} ${text}`);
    return text && JSON.parse(text);
  }

  /** Creates the collection. */
  create(settings = {}) {
    return this.request('PUT', '', settings);
  }

  /**
   * Upserts images, and throws if one is rejected.
   * @param {{ id: string, content: Buffer, attributes?: object }[]} images
   */
  async upsert(images) {
    const encoded = images.map((image) => ({ ...image, content: image.content.toString('base64') }));
    const { results } = await this.request('POST', '/images', { images: encoded });
    for (const result of results) assert.equal(result.error, undefined);
  }

  /**
   * Sets and removes attributes of an image.
   * @param {string} id
   * @param {{ set?: object, remove?: string[] }} change
   */
  update(id, change) {
    return this.request('PATCH', `/images/${encodeURIComponent(id)}`, change);
  }

  /** @param {string[]} ids */
  delete(ids) {
    return this.request('POST', '/delete', { ids });
  }

  /**
   * Lists all images that match `filter`, sorted by ID.
   * @returns {Promise<{ id: string, etag: string, attributes: Record<string, any> }[]>}
   */
  async list(filter = '') {
    const images = [];
    let token;
    do {
      /** @type {{ images: any[], next_page_token?: string }} */
      const page = await this.request('POST', '/list', { filter: filter || undefined, page_token: token });
      images.push(...page.images);
      token = page.next_page_token;
    } while (token);
    return images;
  }

  /** Returns the IDs of all images that match `filter`, sorted. */
  async ids(filter = '') {
    return (await this.list(filter)).map(({ id }) => id);
  }

  /** Waits until no job of the collection is running. */
  waitForJobs() {
    return eventually(async () => {
      /** @type {{ jobs: { state: string }[] }} */
      const { jobs } = await this.request('GET', `/v1/jobs?collection=${this.collection}`);
      assert.ok(!jobs.some(({ state }) => state === 'running'), JSON.stringify(jobs));
    });
  }
}
