// The buttons of the review views, which display their keyboard shortcuts.
import { el } from './ui.js';

/** The keys for Previous and Next, which may be pressed in quick succession. */
export const isNavigationKey = (/** @type {string} */ key) => /^(p|n|arrow\w+)$/i.test(key);

/**
 * @param {string} key
 * @param {string} text
 * @param {() => void} onclick
 */
export const shortcutButton = (key, text, onclick, className = 'key') =>
  el(
    'button',
    { className, onclick, 'aria-keyshortcuts': key, 'data-repeatable': isNavigationKey(key) },
    el('kbd', { 'aria-hidden': true }, key),
    el('span', {}, text),
  );
