// Reports failed requests to the user.
import { showFieldError } from './header.js';
import { showNotice } from './panel.js';
import { $, nonNull, showToast } from './ui.js';

/** Content this close to the top of the window is covered by the header. */
const HEADER_CLEARANCE_PIXELS = 80;

/**
 * Shows why an image was rejected, and keeps the current results. Also shows a toast if the notice is scrolled out of
 * view.
 * @param {string} message
 */
export function showImageError(message) {
  showNotice(message);
  if (nonNull($('#notice')).getBoundingClientRect().bottom < HEADER_CLEARANCE_PIXELS) showToast(message);
}

/**
 * Shows why a search or listing has failed. A transient error is always being retried.
 * @param {CaughtError} error
 */
export function showRequestError(error) {
  if (error.name === 'AbortError') return;
  if (error.isFilterError) showFieldError('filter', error.message);
  else showNotice(error.isRetryable ? `${error.message} Trying again.` : error.message);
}
