// A reverse proxy between the browser and the server. It injects network faults, in the same way for every browser.
import { readFile } from 'node:fs/promises';
import { createServer, request as sendRequest } from 'node:http';
import { pipeline } from 'node:stream';
import { listen } from './server.js';

const SOURCE_FOLDER = new URL('../../../coordinator/rest/src/web_ui/', import.meta.url);

/**
 * What happens to a request:
 * - `hang`: it waits until the fault ends, and is then forwarded.
 * - `delay-response`: the server handles it at once, but its response waits until the fault ends.
 * - `cut`: its connection is closed before it reaches the server.
 * - `lose-response`: the server handles it, but its connection is closed instead of a response.
 * - An object: the proxy itself responds with that status and JSON body.
 * @typedef {'hang' | 'delay-response' | 'cut' | 'lose-response' | { status: number, body?: unknown }} Effect
 */

/** A fault that affects the requests whose "METHOD /path?query" matches a pattern. */
class Fault {
  /** How many requests were affected. */
  count = 0;
  isActive = true;
  #resolve = () => {};
  /** @type {Promise<void>} */
  ended = new Promise((resolve) => {
    this.#resolve = resolve;
  });

  /**
   * @param {Effect} effect
   * @param {RegExp} pattern
   * @param {{ after?: number, times?: number }} options
   */
  constructor(effect, pattern, { after = 0, times = Infinity }) {
    this.effect = effect;
    this.pattern = pattern;
    this.sparedCount = after;
    this.times = times;
  }

  /**
   * Returns whether a request is affected, and counts it.
   * @param {string} line
   */
  claim(line) {
    if (!this.isActive || this.count >= this.times || !this.pattern.test(line)) return false;
    if (this.sparedCount-- > 0) return false;
    this.count += 1;
    return true;
  }

  /** Ends the fault, and releases the requests that it holds. */
  end() {
    this.isActive = false;
    this.#resolve();
  }
}

export class FaultProxy {
  url = '';
  /**
   * Every request so far, as "METHOD /path?query".
   * @type {string[]}
   */
  requests = [];
  /** @type {Fault[]} */
  #faults = [];
  #upstream;
  #listener = createServer((request, response) => this.#handle(request, response).catch(() => response.destroy()));

  /** @param {import('./server.js').Server} upstream */
  constructor(upstream) {
    this.#upstream = upstream;
  }

  async start() {
    this.url = `http://127.0.0.1:${await listen(this.#listener)}`;
    return this;
  }

  /**
   * Starts a fault, by default for all API requests. It spares the first `after` matching requests, and affects at
   * most `times`. Browsers repeat a request by themselves if a reused connection is closed.
   * @param {Effect} effect
   * @param {{ after?: number, times?: number }} options
   */
  inject(effect, pattern = / \/v1\//, options = {}) {
    const fault = new Fault(effect, pattern, options);
    this.#faults.push(fault);
    return fault;
  }

  /**
   * Counts the requests so far that match `pattern`.
   * @param {RegExp} pattern
   */
  count(pattern) {
    return this.requests.filter((line) => pattern.test(line)).length;
  }

  stop() {
    this.#listener.close();
    this.#listener.closeAllConnections();
  }

  /**
   * @param {import('node:http').IncomingMessage} request
   * @param {import('node:http').ServerResponse} response
   */
  async #handle(request, response) {
    const line = `${request.method} ${request.url}`;
    this.requests.push(line);
    const fault = this.#faults.find((fault) => fault.claim(line));
    const effect = fault?.effect;

    if (effect === 'cut') return response.destroy();
    if (typeof effect === 'object') {
      return response.writeHead(effect.status, { 'content-type': 'application/json' }).end(JSON.stringify(effect.body));
    }
    if (effect === 'hang') await fault?.ended;
    if (response.destroyed) return;

    const { pathname } = new URL(request.url ?? '', this.url);
    if (process.env.OMMA_WEB_UI_SOURCE && /^\/(assets\/\w+\.(js|css))?$/.test(pathname)) {
      return this.#serveSource(pathname, response);
    }

    const answer = await this.#forward(request, response);
    if (effect === 'lose-response') return response.destroy();
    if (effect === 'delay-response') await fault?.ended;
    response.writeHead(answer.statusCode ?? 502, answer.headers);
    pipeline(answer, response, () => {});
  }

  /**
   * Sends a request to the server, and cancels it if the browser does.
   * @param {import('node:http').IncomingMessage} request
   * @param {import('node:http').ServerResponse} response
   * @returns {Promise<import('node:http').IncomingMessage>}
   */
  #forward(request, response) {
    const { method, url: path, headers } = request;
    return new Promise((resolve, reject) => {
      const target = { host: '127.0.0.1', port: this.#upstream.port, agent: false };
      const forwarded = sendRequest({ ...target, method, path, headers }, resolve).on('error', reject);
      response.on('close', () => forwarded.destroy());
      request.pipe(forwarded);
    });
  }

  /**
   * Serves a file of the web UI from the checkout, with the server's content security policy.
   * @param {string} path
   * @param {import('node:http').ServerResponse} response
   */
  async #serveSource(path, response) {
    if (path !== '/') {
      const content = await readFile(new URL(path.replace('/assets/', ''), SOURCE_FOLDER));
      const type = path.endsWith('.css') ? 'text/css' : 'text/javascript';
      return response.writeHead(200, { 'content-type': `${type}; charset=utf-8` }).end(content);
    }

    const template = await readFile(new URL('index.html', SOURCE_FOLDER), 'utf8');
    const { headers } = await fetch(`http://127.0.0.1:${this.#upstream.port}/`);
    response.setHeader('content-security-policy', headers.get('content-security-policy') ?? '');
    response.setHeader('content-type', 'text/html; charset=utf-8');
    return response.end(template.replace('{endpoint}', this.#upstream.endpoint));
  }
}
