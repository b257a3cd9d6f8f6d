import createClient, { type Client } from "openapi-fetch";
import { clientError, errorOf, invalid, isTemporary, OmmaError } from "./error.js";
import type { paths } from "./openapi.js";
import type { WriteResult } from "./types.js";

export interface ClientOptions {
  /** An API key or a JWT, or a function that gives the current one. */
  apiKey?: string | (() => string | Promise<string>);
  /** Milliseconds for each call, including its retries: 30,000 by default, and a day at most. */
  timeout?: number;
  /** Replaces the global `fetch`. */
  fetch?: (url: string, init: RequestInit) => Promise<Response>;
}

export interface CallOptions extends Pick<ClientOptions, "timeout"> {
  /** Ends the call, which then throws the signal's reason. */
  signal?: AbortSignal;
}

export interface WriteOptions extends CallOptions {
  /** For repeating a write yourself, within ten minutes, without a second effect. By default each call has a new one. */
  requestId?: string;
}

export interface ReadOptions extends CallOptions {
  /** By default a read sees all acknowledged writes. With `any` it may lag, but needs no leader. */
  consistency?: "linearizable" | "any";
}

/** All routes but the two streams, because a call that can be retried reads its whole answer. */
export type Api = Client<Omit<paths, `${string}/ingest` | `${string}/stream`>>;

/** Until a server has answered, a wrong address is more likely than a restart. */
const TRIES_OF_FIRST_CONTACT = 5;
const MAX_TIMEOUT = 86_400_000;
/** The routes that write several images, each with its own outcome. */
const BATCH = /\/collections\/[^/]+\/(images|update)(\?|$)/;

/** An attempt has both an answer and an error if some images of a batch should be retried. */
type Attempt = { answer: Response; error?: undefined } | { answer?: Response; error: OmmaError; retryAfter?: number };

/** Makes calls with credentials, a deadline and retries. */
export class Transport {
  readonly api: Api;
  readonly timeout: number;
  readonly #options: ClientOptions;
  #hasAnswered = false;

  constructor(url: string, options: ClientOptions) {
    if (!/^(https?:\/)?\//.test(url)) throw invalid(`${url} is no address such as http://127.0.0.1:8080`);
    this.#options = options;
    this.timeout = options.timeout ?? 30_000;
    this.api = createClient({ baseUrl: url, fetch: this.fetcher() });
    this.api.use({
      onRequest({ params }) {
        // Such a path would be that of something else.
        for (const [name, value] of Object.entries(params.path ?? {})) {
          if (/^\.{0,2}$/.test(String(value ?? ""))) throw invalid(`${name} cannot be "${value}" in a path`);
        }
      },
    });
  }

  /** The `fetch` for a call of `api` with these options. */
  fetcher(options: WriteOptions = {}): (request: Request) => Promise<Response> {
    return (request) => this.#send(request, options);
  }

  async #send(request: Request, { signal = request.signal, timeout = this.timeout, requestId }: WriteOptions) {
    if (!(timeout > 0 && timeout <= MAX_TIMEOUT)) throw invalid(`timeout must be from 1 to ${MAX_TIMEOUT} milliseconds`);
    const { method, url, headers } = request;
    if (method !== "GET" && !headers.has("Idempotency-Key")) headers.set("Idempotency-Key", requestId || newRequestId());
    const body = method === "GET" ? null : await request.blob();
    const deadline = performance.now() + timeout;
    let partial: Response | undefined;
    for (let tries = 1; ; tries++) {
      const attempt = await this.#attempt(url, { method, headers, body }, deadline, signal);
      if (!attempt.error) return attempt.answer;
      signal.throwIfAborted();
      partial = attempt.answer ?? partial;
      const wait = (attempt.retryAfter || 0) + Math.min(50 * 2 ** tries, 2000) * (0.5 + Math.random() / 2);
      const isHopeless = !isTemporary(attempt.error) || (!this.#hasAnswered && tries >= TRIES_OF_FIRST_CONTACT);
      if (isHopeless || performance.now() + wait >= deadline) {
        if (partial) return partial;
        throw attempt.error;
      }
      await sleep(wait, signal);
    }
  }

  async #attempt(url: string, init: RequestInit & { headers: Headers }, deadline: number, signal: AbortSignal): Promise<Attempt> {
    const { apiKey, fetch = globalThis.fetch } = this.#options;
    if (apiKey) init.headers.set("Authorization", `Bearer ${typeof apiKey === "string" ? apiKey : await apiKey()}`);
    const left = Math.max(1, Math.ceil(deadline - performance.now()));
    init.headers.set("Grpc-Timeout", `${left}m`);
    signal.throwIfAborted();
    const ending = new AbortController();
    const cancel = after(left, signal, () => ending.abort());
    try {
      const response = await fetch(url, { ...init, signal: ending.signal });
      this.#hasAnswered = true;
      // The connection may also break within the answer.
      const body = await response.blob();
      if (!response.ok) {
        return {
          error: errorOf(response.status, await body.text()),
          retryAfter: 1000 * Number(response.headers.get("Retry-After")),
        };
      }
      const results: WriteResult[] = init.method === "POST" && BATCH.test(url) ? JSON.parse(await body.text()).results : [];
      const failure = results.find((result) => isTemporary(result.error))?.error;
      const answer = new Response(body, response);
      return failure ? { answer, error: new OmmaError(failure) } : { answer };
    } catch (cause) {
      if (!ending.signal.aborted) return { error: connectionError(url, cause) };
      return { error: clientError("DEADLINE_EXCEEDED", "DEADLINE_EXCEEDED", "no answer came before the timeout") };
    } finally {
      cancel();
    }
  }
}

function connectionError(url: string, cause: unknown): OmmaError {
  const why = cause instanceof Error && cause.cause ? cause.cause : cause;
  // Browsers do not tell a refused origin from a failure of the network.
  const origin = globalThis.location ? `, and has the server --http-origin ${location.origin}` : "";
  const message = `no answer from ${new URL(url).origin} (${why}): is this Omma's HTTP port${origin}?`;
  return clientError("UNAVAILABLE", "CONNECTION_FAILED", message, cause);
}

/** Pages without HTTPS lack `crypto.randomUUID`. */
export function newRequestId(): string {
  return Array.from(crypto.getRandomValues(new Uint8Array(16)), (byte) => byte.toString(16).padStart(2, "0")).join("");
}

/** Calls `act` after this time, or when the signal is aborted. Returns what cancels that. */
function after(milliseconds: number, signal: AbortSignal | undefined, act: () => void): () => void {
  const timer = setTimeout(act, milliseconds);
  signal?.addEventListener("abort", act);
  return () => {
    clearTimeout(timer);
    signal?.removeEventListener("abort", act);
  };
}

/** Ends early if the signal is aborted. */
export function sleep(milliseconds: number, signal?: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    const cancel = after(milliseconds, signal, () => resolve(cancel()));
  });
}

/** The answer of a call of `api`, which has thrown if there is none. */
export async function data<T>(call: Promise<{ data?: T }>): Promise<T> {
  return (await call).data as T;
}

/** Reads one page after the other, as they are needed. */
export async function* pages<T extends { next_page_token: string }>(read: (token: string) => Promise<T>, first = "") {
  let token = first;
  do {
    const page = await read(token);
    yield page;
    token = page.next_page_token;
  } while (token);
}
