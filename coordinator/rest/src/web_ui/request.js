// Sends every request of the web UI, with the API key, a timeout and retries.
import { ApiError, parseError } from './api_error.js';
import { sleep } from './ui.js';

const API_KEY_STORAGE_NAME = 'omma.key';
/** The server's default deadline. */
const DEFAULT_TIMEOUT_MS = 30000;
/** The time for the server's own report of a missed deadline to arrive. */
const TIMEOUT_GRACE_MS = 1000;
/** By default, retries hide only a hiccup, so that the user soon learns of an outage. */
const DEFAULT_RETRY_FOR_MS = 1000;
const FIRST_RETRY_DELAY_MS = 250;
const MAX_RETRY_DELAY_MS = 4000;

/**
 * The API key, and hooks that other modules install. `promptForKey` resolves to null if the user cancels.
 * `namespace` is the namespace that the credentials are bound to. It is empty until a denied request reveals it.
 */
export const auth = {
  /** @type {(wasRejected: boolean) => Promise<string | null>} */
  promptForKey: async () => null,
  /** @type {(error: ApiError) => void} */
  showOriginError: () => {},
  onKeyChange: () => {},
  onNamespaceChange: () => {},
  namespace: '',
  get key() {
    return sessionStorage.getItem(API_KEY_STORAGE_NAME);
  },
  set key(key) {
    if (key === null) sessionStorage.removeItem(API_KEY_STORAGE_NAME);
    else sessionStorage.setItem(API_KEY_STORAGE_NAME, key);
    // The new key may have another namespace, or none. The next denied request reveals it.
    auth.namespace = '';
    auth.onNamespaceChange();
    auth.onKeyChange();
  },
};

/**
 * The open prompt for a key. A prompt that the user has canceled stays here, so that polls do not open it again.
 * @type {Promise<boolean> | null}
 */
let keyPrompt = null;

/**
 * Resolves to whether there is another key to try.
 * @param {string | null} rejectedKey
 */
async function replaceKey(rejectedKey) {
  if (auth.key !== rejectedKey) return true;
  keyPrompt ??= auth.promptForKey(rejectedKey !== null).then((key) => {
    auth.key = key;
    if (key !== null) keyPrompt = null;
    return key !== null;
  });
  return keyPrompt;
}

/**
 * Calls `attempt` until it succeeds, fails for good, or is aborted, and waits longer after each transient error.
 * `onRetry` is told of these errors. No attempt begins after `retryForMs`.
 * @template T
 * @param {() => Promise<T>} attempt
 * @param {{ signal?: Maybe<AbortSignal>, retryForMs?: number, onRetry?(error: CaughtError): void }} options
 * @returns {Promise<T>}
 */
export async function keepTrying(attempt, { signal, retryForMs = Infinity, onRetry } = {}) {
  const end = performance.now() + retryForMs;
  for (let backoffMs = FIRST_RETRY_DELAY_MS; ; backoffMs = Math.min(2 * backoffMs, MAX_RETRY_DELAY_MS)) {
    try {
      const result = await attempt();
      signal?.throwIfAborted();
      return result;
    } catch (caught) {
      signal?.throwIfAborted();
      const error = /** @type {CaughtError} */ (caught);
      const delayMs = Math.max(backoffMs, (error.retryAfter ?? 0) * 1000);
      if (!error.isRetryable || performance.now() + delayMs > end) throw error;
      onRetry?.(error);
      await sleep(delayMs, signal);
      signal?.throwIfAborted();
    }
  }
}

/**
 * Sends a request once, and reads its response. The timeout restarts whenever a part of the response arrives, so it
 * ends a stalled download but not a slow one.
 * @template T
 * @param {string} path
 * @param {RequestOptions} options
 * @param {(response: Response) => Promise<T>} read
 * @returns {Promise<T | ApiError>}
 */
async function sendOnce(path, { signal, timeoutMs, headers, ...options }, read) {
  const { key } = auth;
  // No valid key has other characters, and `fetch` would throw on most of them.
  if (key !== null && !/^[!-~]+$/.test(key)) return new ApiError('', { status: 401, code: 'UNAUTHENTICATED' });

  const timeout = new AbortController();
  let timer = 0;
  const restartTimer = () => {
    clearTimeout(timer);
    timer = setTimeout(() => timeout.abort(), (timeoutMs ?? DEFAULT_TIMEOUT_MS) + TIMEOUT_GRACE_MS);
  };
  const progress = new TransformStream({
    transform(chunk, output) {
      restartTimer();
      output.enqueue(chunk);
    },
  });

  try {
    restartTimer();
    const response = await fetch(path, {
      ...options,
      redirect: 'manual',
      signal: signal ? AbortSignal.any([signal, timeout.signal]) : timeout.signal,
      headers: {
        ...(key && { authorization: `Bearer ${key}` }),
        ...(timeoutMs && { 'grpc-timeout': `${Math.ceil(timeoutMs)}m` }),
        ...headers,
      },
    });
    // Omma never redirects, so this comes from a proxy, and leads to a login page that only a navigation can show.
    if (response.type === 'opaqueredirect') {
      return new ApiError('Your session has ended. Reload the page to log in again.', { status: 401 });
    }
    if (!response.ok) return await parseError(response);
    return await read(new Response(response.body?.pipeThrough(progress), { headers: response.headers }));
  } catch {
    signal?.throwIfAborted();
    return new ApiError('The server is not responding.');
  } finally {
    clearTimeout(timer);
  }
}

/**
 * Sends a request, and returns what `read` makes of the response. Prompts for an API key if one is needed.
 * Throws an `ApiError`, or the reason of the aborted `signal`.
 * @template T
 * @param {string} path
 * @param {RequestOptions} options
 * @param {(response: Response) => Promise<T>} read
 */
export function request(path, { retryForMs = DEFAULT_RETRY_FOR_MS, onRetry, ...options }, read) {
  const attempt = async () => {
    for (;;) {
      const { key } = auth;
      const result = await sendOnce(path, options, read);
      if (!(result instanceof ApiError)) return result;

      if (result.code === 'UNAUTHENTICATED') {
        if (await replaceKey(key)) continue;
        result.message = 'This server requires an API key.';
      }
      if (result.isOriginError) auth.showOriginError(result);
      // A late response to the previous key says nothing about the current one.
      if (result.namespace && auth.key === key) {
        auth.namespace = result.namespace;
        auth.onNamespaceChange();
      }
      throw result;
    }
  };
  return keepTrying(attempt, { signal: options.signal, retryForMs, onRetry });
}
