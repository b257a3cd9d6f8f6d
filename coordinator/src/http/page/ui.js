// Helpers for elements, texts and numbers. Data is only inserted as text, never as markup.

export const $ = (selector, root = document) => root.querySelector(selector);

/** Creates an element: `el('a', { href, className }, 'text', child)`. Names with a dash become attributes. */
export function el(name, properties = {}, ...children) {
  const node = document.createElement(name);
  if (name === 'button') node.type = name;
  for (const [key, value] of Object.entries(properties)) {
    if (value === undefined || value === null) continue;
    if (key.includes('-') || key === 'role') node.setAttribute(key, value);
    else node[key] = value;
  }
  node.append(...children.filter(Boolean));
  return node;
}

/** The parts of a message, with its commands, such as `omma status`, as code. */
export const withCommands = (message) => message.split(/`(omma [^`]+)`/).map((part, i) => (i % 2 ? el('code', {}, part) : part));

/** "1,204". Does not use `toLocaleString`, whose first call takes longer than a search. */
export const count = (n) => String(n).replace(/\B(?=(\d{3})+(\.|$))/g, ',');
/** "0.4 MB", "27 MB", "1,204 MB". */
export const megabytes = (bytes) => `${count((bytes / 1e6).toFixed(bytes < 1e7 ? 1 : 0))} MB`;
export const plural = (n, one, many = `${one}s`) => `${count(n)} ${Number(n) === 1 ? one : many}`;

/** "3 minutes". */
export function lasting(seconds) {
  for (const [size, name] of [[86400, 'day'], [3600, 'hour'], [60, 'minute']]) {
    if (seconds >= size) return plural(Math.floor(seconds / size), name);
  }
  return 'less than a minute';
}

/** Sets an element's text if that differs, so that a selection in it stays. */
export function write(node, text) {
  if (node.textContent !== text) node.textContent = text;
}

export const inWords = (names) => (names.length < 3 ? names.join(' and ') : `${names.slice(0, -1).join(', ')} and ${names.at(-1)}`);
export const byTouch = () => matchMedia('(hover: none) and (pointer: coarse)').matches;

/** Formats an attribute's value for people. */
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

/** Copies a text, where the browser allows it. */
export async function copy(text) {
  const done = await navigator.clipboard?.writeText(text).then(() => true, () => false);
  say(done ? 'Copied.' : 'Please copy it by hand.', { shown: true });
}

/** Announces a text to screen readers. With `shown`, also shows it briefly at the bottom. */
export function say(text, { shown = false } = {}) {
  clearTimeout(say.soon);
  say.soon = setTimeout(() => { $('#live').textContent = text; }, 400);
  if (!shown) return;
  const toast = $('#toast');
  toast.textContent = text;
  const hide = () => toast.matches(':popover-open') && toast.hidePopover();
  hide();
  toast.showPopover();
  clearTimeout(say.timer);
  say.timer = setTimeout(hide, 4500);
}

/** Changes the page, and animates one picture from its old place to its new one. */
export async function travel(from, change, to) {
  const still = matchMedia('(prefers-reduced-motion: reduce)').matches;
  if (still || !document.startViewTransition || !from || document.hidden) return change();
  from.style.viewTransitionName = 'picture';
  let target;
  const move = document.startViewTransition(async () => {
    from.style.viewTransitionName = '';
    await change();
    target = to();
    if (target) target.style.viewTransitionName = 'picture';
  });
  move.ready.catch(() => {});
  await move.updateCallbackDone;
  move.finished.finally(() => target && (target.style.viewTransitionName = ''));
}
