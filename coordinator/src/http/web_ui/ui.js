// Helpers for elements, texts and numbers. Data is only inserted as text, never as markup.

/** @template {string} Selector
 * @param {Selector} selector @param {ParentNode} root */
export const $ = (selector, root = document) => /** @type {Found<Selector>} */ (root.querySelector(selector));

/** For the type checker only: the value is there.
 * @template T
 * @param {T} value */
export const sure = (value) => /** @type {NonNullable<T>} */ (value);
/** @param {Event} event */
export const targetOf = (event) => /** @type {HTMLElement} */ (event.target);

/** The values that are not falsy.
 * @template T
 * @param {T[]} values */
export const present = (values) => /** @type {Exclude<T, Maybe<false | 0 | ''>>[]} */ (values.filter(Boolean));

/** Creates an element: `el('a', { href, className }, 'text', child)`. Names with a dash become attributes.
 * @template {keyof HTMLElementTagNameMap} Name
 * @param {Name} name @param {Properties<HTMLElementTagNameMap[Name]>} properties @param {...Child} children */
export function el(name, properties = {}, ...children) {
  const node = document.createElement(name);
  if (name === 'button') node.setAttribute('type', name);
  for (const [key, value] of Object.entries(properties)) {
    if (value === undefined || value === null) continue;
    if (key.includes('-') || key === 'role') node.setAttribute(key, `${value}`);
    else /** @type {Record<string, unknown>} */ (node)[key] = value;
  }
  node.append(...present(children));
  return node;
}

/** @param {number} ms */
export const pause = (ms) => new Promise((resolve) => { setTimeout(resolve, ms); });

/** The views that were requested so far, by name. @type {Record<string, Promise<unknown>>} */
const loadedViews = {};

/** Loads the module and the style sheet of a view on first use. Resolves to the module's exports.
 * @param {string} name */
export function loadView(name) {
  const loadStyleSheet = () => new Promise((onload, onerror) => {
    document.head.append(el('link', { rel: 'stylesheet', href: `page/${name}.css`, onload, onerror }));
  });
  loadedViews[name] ??= Promise.all([import(`./${name}.js`), loadStyleSheet()]).then(([module]) => module, () => {
    throw new Error('A part of this page could not be loaded. Please reload it.');
  });
  return loadedViews[name];
}

/** The parts of a message, with its commands, such as `omma status`, as code.
 * @param {string} message */
export const withCommands = (message) => message.split(/`(omma [^`]+)`/).map((part, i) => (i % 2 ? el('code', {}, part) : part));

/** "1,204". Does not use `toLocaleString`, whose first call takes longer than a search.
 * @param {number | string} n */
export const count = (n) => String(n).replace(/\B(?=(\d{3})+(\.|$))/g, ',');
/** "0.4 MB", "27 MB", "1,204 MB".
 * @param {number} bytes */
export const megabytes = (bytes) => `${count((bytes / 1e6).toFixed(bytes < 1e7 ? 1 : 0))} MB`;
/** @param {number} n @param {string} one */
export const plural = (n, one, many = `${one}s`) => `${count(n)} ${Number(n) === 1 ? one : many}`;

/** "3 minutes".
 * @param {number} seconds */
export function lasting(seconds) {
  for (const [size, name] of /** @type {const} */ ([[86400, 'day'], [3600, 'hour'], [60, 'minute']])) {
    if (seconds >= size) return plural(Math.floor(seconds / size), name);
  }
  return 'less than a minute';
}

/** Sets an element's text if that differs, so that a selection in it stays.
 * @param {Node} node @param {string} text */
export function write(node, text) {
  if (node.textContent !== text) node.textContent = text;
}

/** @param {string[]} names */
export const inWords = (names) => (names.length < 3 ? names.join(' and ') : `${names.slice(0, -1).join(', ')} and ${names.at(-1)}`);
export const byTouch = () => matchMedia('(hover: none) and (pointer: coarse)').matches;

/** Formats an attribute's value for people.
 * @param {Rest.Value} value @returns {string} */
export function readable(value) {
  if (Array.isArray(value)) return value.map(readable).join(', ');
  if (value && typeof value === 'object') {
    const time = new Date(value.time);
    if (!value.time || Number.isNaN(time.getTime())) return JSON.stringify(value);
    const midnight = /T00:00:00(\.0+)?Z$/.test(value.time);
    return time.toLocaleString('en-GB', { dateStyle: 'medium', timeStyle: midnight ? undefined : 'short', timeZone: 'UTC' });
  }
  if (value === true) return 'yes';
  if (value === false) return 'no';
  return typeof value === 'number' ? String(Number(value.toFixed(6))) : String(value);
}

/** Copies a text, where the browser allows it.
 * @param {string} text */
export async function copy(text) {
  const done = await navigator.clipboard?.writeText(text).then(() => true, () => false);
  say(done ? 'Copied.' : 'Please copy it by hand.', { shown: true });
}

let [soon, hiding] = [0, 0];

/** Announces a text to screen readers. With `shown`, also shows it briefly at the bottom.
 * @param {string} text */
export function say(text, { shown = false } = {}) {
  clearTimeout(soon);
  soon = setTimeout(() => { $('#live').textContent = text; }, 400);
  if (!shown) return;
  const toast = $('#toast');
  toast.textContent = text;
  const hide = () => toast.matches(':popover-open') && toast.hidePopover();
  hide();
  toast.showPopover();
  clearTimeout(hiding);
  hiding = setTimeout(hide, 4500);
}

/** Changes the page, and animates one picture from its old place to its new one.
 * @param {Maybe<HTMLElement>} from @param {() => unknown} change @param {() => Maybe<HTMLElement>} to */
export async function travel(from, change, to) {
  const still = matchMedia('(prefers-reduced-motion: reduce)').matches;
  if (still || !document.startViewTransition || !from || document.hidden) return change();
  from.style.viewTransitionName = 'picture';
  /** @type {Maybe<HTMLElement>} */ let target;
  const move = document.startViewTransition(async () => {
    from.style.viewTransitionName = '';
    await change();
    target = to();
    if (target) target.style.viewTransitionName = 'picture';
  });
  move.ready.catch(() => {});
  await move.updateCallbackDone;
  move.finished.finally(() => { if (target) target.style.viewTransitionName = ''; });
}
