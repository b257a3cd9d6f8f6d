// Moves the keyboard focus to the content of the current view.
import { $, nonNull } from './ui.js';

/** Focuses the current image, or the view itself if it shows no images. */
export function focusContent() {
  const view = $('main:not([hidden])');
  view.tabIndex = -1;
  ($('.tile-button[tabindex="0"]', view) ?? view).focus({ preventScroll: true });
}

/** Calls `focusContent` if the focused element has been hidden or removed. */
export function restoreLostFocus() {
  const focused = nonNull(document.activeElement);
  if (focused === document.body || !focused.getClientRects().length) focusContent();
}
