// DOM and formatting helpers. Data is always inserted as text, never as markup.

const ANNOUNCE_DELAY_MS = 400;
const TOAST_DURATION_MS = 4500;
const STYLE_SHEET_RETRY_DELAY_MS = 2000;
const MAX_STYLE_SHEET_ATTEMPTS = 300;

/**
 * @template {string} Selector
 * @param {Selector} selector
 * @param {ParentNode} root
 */
export const $ = (selector, root = document) => /** @type {ElementFor<Selector>} */ (root.querySelector(selector));

/**
 * Tells the type checker that a value is not null or undefined. Has no effect at run time.
 * @template T
 * @param {T} value
 */
export const nonNull = (value) => /** @type {NonNullable<T>} */ (value);

/** @param {Event} event */
export const eventTarget = (event) => /** @type {HTMLElement} */ (event.target);

/**
 * Removes falsy values from an array.
 * @template T
 * @param {T[]} values
 */
export const compact = (values) => /** @type {Exclude<T, Maybe<false | 0 | ''>>[]} */ (values.filter(Boolean));

/**
 * Creates an element: `el('a', { href, className }, 'text', child)`. Names with a dash become attributes.
 * @template {keyof HTMLElementTagNameMap} Name
 * @param {Name} name
 * @param {Properties<HTMLElementTagNameMap[Name]>} properties
 * @param {...Child} children
 */
export function el(name, properties = {}, ...children) {
  const node = document.createElement(name);
  if (name === 'button') node.setAttribute('type', 'button');
  for (const [key, value] of Object.entries(properties)) {
    if (value === undefined || value === null) continue;
    if (key.includes('-') || key === 'role') node.setAttribute(key, `${value}`);
    else Object.assign(node, { [key]: value });
  }
  node.append(...compact(children));
  return node;
}

/**
 * Resolves after `ms`, which may be infinite, or as soon as `signal` is aborted.
 * @param {number} ms
 * @param {Maybe<AbortSignal>} [signal]
 * @returns {Promise<void>}
 */
export const sleep = (ms, signal) =>
  new Promise((resolve) => {
    if (signal?.aborted) return resolve();
    const finish = () => {
      clearTimeout(timer);
      signal?.removeEventListener('abort', finish);
      resolve();
    };
    const timer = ms === Infinity ? undefined : setTimeout(finish, ms);
    signal?.addEventListener('abort', finish);
  });

/**
 * The views that were requested so far, by name.
 * @type {Record<string, Promise<unknown>>}
 */
const loadedModules = {};

/**
 * Loads a style sheet, and waits for the server if it is down. Resolves to whether it has succeeded.
 * @param {string} href
 */
async function loadStyleSheet(href) {
  for (let attempt = 0; attempt < MAX_STYLE_SHEET_ATTEMPTS; attempt += 1) {
    const link = el('link', { rel: 'stylesheet', href });
    /** @type {Event} */
    const { type } = await new Promise((done) =>
      document.head.append(Object.assign(link, { onload: done, onerror: done })),
    );
    if (type === 'load') return true;
    link.remove();
    await sleep(STYLE_SHEET_RETRY_DELAY_MS);
  }
  return false;
}

/**
 * Loads the style sheet and the module of a view on first use. Resolves to the module's exports.
 * @param {string} name
 */
export function loadUiModule(name) {
  // A browser never repeats an import that has failed, so the style sheet must first show that the server is up.
  loadedModules[name] ??= loadStyleSheet(`assets/${name}.css`)
    .then((isLoaded) => (isLoaded ? import(`./${name}.js`) : Promise.reject()))
    .catch(() => {
      throw new Error('A part of this page could not be loaded. Please reload it.');
    });
  return loadedModules[name];
}

/**
 * Splits a message into nodes, and wraps commands such as `omma status` in `<code>`.
 * `split` puts the captured commands at the odd indexes.
 * @param {string} message
 */
export const renderWithInlineCode = (message) =>
  message.split(/`(omma [^`]+)`/).map((part, i) => (i % 2 ? el('code', {}, part) : part));

/**
 * Adds thousands separators, as in "1,204". Avoids `toLocaleString`, whose first call is slow.
 * @param {number | string} n
 */
export const formatNumber = (n) => String(n).replace(/\B(?=(\d{3})+(\.|$))/g, ',');

/**
 * Formats a size, such as "0.4 MB" or "1,204 MB".
 * @param {number} bytes
 */
export const formatMegabytes = (bytes) => `${formatNumber((bytes / 1e6).toFixed(bytes < 1e7 ? 1 : 0))} MB`;

/**
 * Formats a count with its noun, such as "1 image" or "1,204 images".
 * @param {number} n
 * @param {string} singular
 */
export const pluralize = (n, singular, pluralForm = `${singular}s`) =>
  `${formatNumber(n)} ${Number(n) === 1 ? singular : pluralForm}`;

/**
 * Formats a duration in its largest whole unit, such as "3 minutes".
 * @param {number} seconds
 */
export function formatDuration(seconds) {
  for (const [size, name] of /** @type {const} */ ([
    [86400, 'day'],
    [3600, 'hour'],
    [60, 'minute'],
  ])) {
    if (seconds >= size) return pluralize(Math.floor(seconds / size), name);
  }
  return 'less than a minute';
}

/**
 * Sets a node's text only if it has changed, which preserves the user's text selection.
 * @param {Node} node
 * @param {string} text
 */
export function setText(node, text) {
  if (node.textContent !== text) node.textContent = text;
}

/**
 * Joins names, as in "a, b and c".
 * @param {string[]} names
 */
export const formatList = (names) =>
  names.length < 3 ? names.join(' and ') : `${names.slice(0, -1).join(', ')} and ${names.at(-1)}`;

export const isTouchDevice = () => matchMedia('(hover: none) and (pointer: coarse)').matches;

/**
 * Formats an attribute value for display.
 * @param {Rest.Value} value
 * @returns {string}
 */
export function formatValue(value) {
  if (Array.isArray(value)) return value.map(formatValue).join(', ');
  if (value && typeof value === 'object') {
    const time = new Date(value.time);
    if (!value.time || Number.isNaN(time.getTime())) return JSON.stringify(value);
    const isMidnight = /T00:00:00(\.0+)?Z$/.test(value.time);
    return time.toLocaleString('en-GB', {
      dateStyle: 'medium',
      timeStyle: isMidnight ? undefined : 'short',
      timeZone: 'UTC',
    });
  }
  if (value === true) return 'yes';
  if (value === false) return 'no';
  return typeof value === 'number' ? String(Number(value.toFixed(6))) : String(value);
}

/**
 * Copies text to the clipboard, and reports the outcome in a toast.
 * @param {string} text
 */
export async function copyToClipboard(text) {
  const isCopied = await navigator.clipboard?.writeText(text).then(
    () => true,
    () => false,
  );
  showToast(isCopied ? 'Copied.' : 'Could not copy. Please copy it manually.');
}

let announceTimer = 0;
let toastTimer = 0;

/**
 * Announces a message to screen readers.
 * @param {string} text
 */
export function announce(text) {
  clearTimeout(announceTimer);
  announceTimer = setTimeout(() => {
    $('#live').textContent = text;
  }, ANNOUNCE_DELAY_MS);
}

/**
 * Shows a message briefly at the bottom of the window, and announces it to screen readers.
 * @param {string} text
 */
export function showToast(text) {
  announce(text);

  const toast = $('#toast');
  toast.textContent = text;
  const hide = () => {
    if (toast.matches(':popover-open')) {
      toast.hidePopover();
    }
  };
  hide();
  toast.showPopover();
  clearTimeout(toastTimer);
  toastTimer = setTimeout(hide, TOAST_DURATION_MS);
}

/**
 * Runs `update`, and animates an image from the element `from` to the element that `getTarget` returns.
 * @param {Maybe<HTMLElement>} from
 * @param {() => unknown} update
 * @param {() => Maybe<HTMLElement>} getTarget
 */
export async function withViewTransition(from, update, getTarget) {
  const prefersReducedMotion = matchMedia('(prefers-reduced-motion: reduce)').matches;
  if (prefersReducedMotion || !document.startViewTransition || !from || document.hidden) return update();

  from.style.viewTransitionName = 'image';
  /** @type {Maybe<HTMLElement>} */
  let target;
  const transition = document.startViewTransition(async () => {
    from.style.viewTransitionName = '';
    await update();
    target = getTarget();
    if (target) target.style.viewTransitionName = 'image';
  });
  transition.ready.catch(() => {});
  await transition.updateCallbackDone;
  transition.finished.finally(() => {
    if (target) target.style.viewTransitionName = '';
  });
}

/** @param {string} pathData An SVG path in a 20 × 20 view box. */
export function icon(pathData) {
  const [svg, path] = ['svg', 'path'].map((name) => document.createElementNS('http://www.w3.org/2000/svg', name));
  for (const [name, value] of Object.entries({
    viewBox: '0 0 20 20',
    fill: 'none',
    stroke: 'currentColor',
    'stroke-width': '1.8',
    'aria-hidden': 'true',
  })) {
    svg.setAttribute(name, value);
  }

  path.setAttribute('d', pathData);
  svg.append(path);
  return svg;
}
