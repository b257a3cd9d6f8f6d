// The buttons of the review views, which display their keyboard shortcuts.
import { el } from './ui.js';

/**
 * @param {string} key
 * @param {string} text
 * @param {() => void} onclick
 */
export const shortcutButton = (key, text, onclick, className = 'key') =>
  el(
    'button',
    { className, onclick, 'aria-keyshortcuts': key },
    el('kbd', { 'aria-hidden': true }, key),
    el('span', {}, text),
  );
