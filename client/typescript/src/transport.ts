import createClient, { type Client } from "openapi-fetch";
import { clientError, errorFromResponse, invalidArgument, isTransient, OmmaError } from "./error.js";
import type { paths } from "./openapi.js";
import type { WriteResult } from "./types.js";

export interface ClientOptions {
  /** An API key or a JWT, or a function that returns the current one. */
  apiKey?: string | (() => string | Promise<string>);
  /**
   * The timeout of each request in milliseconds, including retries. The default is 30,000, and the maximum is one day.
   */
  timeout?: number;
  /** Replaces the global `fetch`. */
  fetch?: (url: string, init: RequestInit) => Promise<Response>;
}

export interface CallOptions extends Pick<ClientOptions, "timeout"> {
  /** Aborts the request, which then throws the signal's reason. */
  signal?: AbortSignal;
}

export interface WriteOptions extends CallOptions {
  /** An idempotency key, which makes it safe to repeat the write within ten minutes. The default is a random key. */
  requestId?: string;
}

export interface ReadOptions extends CallOptions {
  /** The read consistency. By default, a read sees all acknowledged writes. `any` allows stale reads from any replica. */
  consistency?: "linearizable" | "any";
}

/** All routes except the two streaming routes, because the retry logic buffers whole responses. */
export type Api = Client<Omit<paths, `${string}/ingest` | `${string}/stream`>>;

/** The maximum number of attempts if no server has ever responded, which suggests a wrong address. */
const MAX_INITIAL_ATTEMPTS = 5;
const MAX_TIMEOUT_MS = 86_400_000;
/** Matches the batch write routes, which return a separate result for each image. */
const BATCH_WRITE_PATH = /\/collections\/[^/]+\/(images|update)(\?|$)/;
const BASE_BACKOFF_MS = 50;
const MAX_BACKOFF_MS = 2000;

/** An attempt has both a response and an error if some images of a batch should be retried. */
type Attempt = { response: Response; error?: undefined } | { response?: Response; error: OmmaError; retryAfterMs?: number };

/** Sends requests with credentials, a deadline and retries. */
export class Transport {
  readonly api: Api;
  readonly timeout: number;
  readonly #options: ClientOptions;
  #hasResponded = false;

  constructor(url: string, options: ClientOptions) {
    if (!/^(https?:\/)?\//.test(url)) throw invalidArgument(`${url} is not a URL such as http://127.0.0.1:8080`);
    this.#options = options;
    this.timeout = options.timeout ?? 30_000;
    this.api = createClient({ baseUrl: url, fetch: this.fetcher() });
    this.api.use({
      onRequest({ params }) {
        // An empty, "." or ".." segment would make the URL refer to a different resource.
        for (const [name, value] of Object.entries(params.path ?? {})) {
          if (/^\.{0,2}$/.test(String(value ?? ""))) throw invalidArgument(`${name} cannot be "${value}" in a path`);
        }
      },
    });
  }

  /** Returns a `fetch` function for `api` that applies these options. */
  fetcher(options: WriteOptions = {}): (request: Request) => Promise<Response> {
    return (request) => this.#send(request, options);
  }

  async #send(request: Request, { signal = request.signal, timeout = this.timeout, requestId }: WriteOptions) {
    if (!(timeout > 0 && timeout <= MAX_TIMEOUT_MS))
      throw invalidArgument(`timeout must be from 1 to ${MAX_TIMEOUT_MS} milliseconds`);
    const { method, url, headers } = request;
    if (method !== "GET" && !headers.has("Idempotency-Key")) headers.set("Idempotency-Key", requestId || newRequestId());
    const body = method === "GET" ? null : await request.blob();

    const deadline = performance.now() + timeout;
    let partialResponse: Response | undefined;
    for (let attempts = 1; ; attempts++) {
      const attempt = await this.#attempt(url, { method, headers, body }, deadline, signal);
      if (!attempt.error) return attempt.response;

      signal.throwIfAborted();
      partialResponse = attempt.response ?? partialResponse;
      const backoff = Math.min(BASE_BACKOFF_MS * 2 ** attempts, MAX_BACKOFF_MS);
      const jitter = 0.5 + Math.random() / 2;
      const wait = (attempt.retryAfterMs || 0) + backoff * jitter;
      const isPermanent = !isTransient(attempt.error) || (!this.#hasResponded && attempts >= MAX_INITIAL_ATTEMPTS);
      if (isPermanent || performance.now() + wait >= deadline) {
        if (partialResponse) return partialResponse;
        throw attempt.error;
      }
      await sleep(wait, signal);
    }
  }

  async #attempt(url: string, init: RequestInit & { headers: Headers }, deadline: number, signal: AbortSignal): Promise<Attempt> {
    const { apiKey, fetch = globalThis.fetch } = this.#options;
    if (apiKey) init.headers.set("Authorization", `Bearer ${typeof apiKey === "string" ? apiKey : await apiKey()}`);
    const remainingMs = Math.max(1, Math.ceil(deadline - performance.now()));
    init.headers.set("Grpc-Timeout", `${remainingMs}m`);
    signal.throwIfAborted();

    const controller = new AbortController();
    const cancel = onTimeoutOrAbort(remainingMs, signal, () => controller.abort());
    try {
      const response = await fetch(url, { ...init, signal: controller.signal });
      this.#hasResponded = true;
      // The connection may also break while the body is being read.
      const body = await response.blob();
      if (!response.ok) {
        return {
          error: errorFromResponse(response.status, await body.text()),
          retryAfterMs: 1000 * Number(response.headers.get("Retry-After")),
        };
      }

      const results: WriteResult[] =
        init.method === "POST" && BATCH_WRITE_PATH.test(url) ? JSON.parse(await body.text()).results : [];
      const failure = results.find((result) => isTransient(result.error))?.error;
      const buffered = new Response(body, response);
      return failure ? { response: buffered, error: new OmmaError(failure) } : { response: buffered };
    } catch (cause) {
      if (!controller.signal.aborted) return { error: connectionError(url, cause) };
      return { error: clientError("DEADLINE_EXCEEDED", "DEADLINE_EXCEEDED", "no response arrived before the timeout") };
    } finally {
      cancel();
    }
  }
}

function connectionError(url: string, cause: unknown): OmmaError {
  const rootCause = cause instanceof Error && cause.cause ? cause.cause : cause;
  // Browsers do not distinguish CORS errors from network errors.
  const corsHint = globalThis.location ? `, and was the server started with --http-origin ${location.origin}` : "";
  const message = `no response from ${new URL(url).origin} (${rootCause}): is this Omma's HTTP port${corsHint}?`;
  return clientError("UNAVAILABLE", "CONNECTION_FAILED", message, cause);
}

/** Returns a random request ID. Avoids `crypto.randomUUID`, which browsers only provide over HTTPS. */
export function newRequestId(): string {
  return Array.from(crypto.getRandomValues(new Uint8Array(16)), (byte) => byte.toString(16).padStart(2, "0")).join("");
}

/** Calls `callback` after the delay, or when the signal is aborted. Returns a function that cancels both. */
function onTimeoutOrAbort(milliseconds: number, signal: AbortSignal | undefined, callback: () => void): () => void {
  const timer = setTimeout(callback, milliseconds);
  signal?.addEventListener("abort", callback);
  return () => {
    clearTimeout(timer);
    signal?.removeEventListener("abort", callback);
  };
}

/** Waits, but returns early if the signal is aborted. */
export function sleep(milliseconds: number, signal?: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    const cancel = onTimeoutOrAbort(milliseconds, signal, () => resolve(cancel()));
  });
}

/** Returns the body of an `api` response. It is always present, because the transport throws on errors. */
export async function responseBody<T>(call: Promise<{ data?: T }>): Promise<T> {
  return (await call).data as T;
}

/** Yields pages, and fetches each one on demand. */
export async function* paginate<T extends { next_page_token: string }>(
  fetchPage: (token: string) => Promise<T>,
  firstToken = "",
) {
  let token = firstToken;
  do {
    const page = await fetchPage(token);
    yield page;
    token = page.next_page_token;
  } while (token);
}
