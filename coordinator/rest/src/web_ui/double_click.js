// Makes a double click on a button count once.
//
// The first click usually replaces what is under the pointer, so the second would act on something that the user has
// not seen. Buttons that are meant to be pressed in quick succession, such as Next, have `data-repeatable="true"`.
import { eventTarget, isTouchDevice } from './ui.js';

const DOUBLE_TAP_MS = 400;
const DOUBLE_TAP_PIXELS = 30;

/** @param {Event} event */
const pressesButtonOnce = (event) => Boolean(eventTarget(event).closest?.('button:not([data-repeatable=true])'));

/**
 * Whether a click continues the double click that `first` began. Not every browser counts taps in `detail`.
 * @param {MouseEvent} click
 * @param {MouseEvent} first
 */
function continues(click, first) {
  if (click.detail > 1) return true;
  const distance = Math.hypot(click.clientX - first.clientX, click.clientY - first.clientY);
  return isTouchDevice() && click.timeStamp - first.timeStamp < DOUBLE_TAP_MS && distance < DOUBLE_TAP_PIXELS;
}

/** @param {Event} event */
function ignore(event) {
  event.preventDefault();
  event.stopImmediatePropagation();
}

export function ignoreDoubleClicks() {
  /** @type {MouseEvent | null} */
  let buttonClick = null;

  /** @param {MouseEvent} event */
  const onClick = (event) => {
    // A click from the keyboard has no count.
    if (!event.detail) return;
    if (buttonClick && continues(event, buttonClick)) ignore(event);
    else buttonClick = pressesButtonOnce(event) ? event : null;
  };

  /** @param {KeyboardEvent} event */
  const onKeyDown = (event) => {
    // Holding Enter would click the focused button again and again.
    if (event.key === 'Enter' && event.repeat && pressesButtonOnce(event)) ignore(event);
  };

  /** @param {MouseEvent} event */
  const onMouseDown = (event) => {
    // The second press would select text or move the focus.
    if (buttonClick && event.detail > 1) event.preventDefault();
  };

  addEventListener('mousedown', onMouseDown, { capture: true });
  addEventListener('click', onClick, { capture: true });
  addEventListener('dblclick', onClick, { capture: true });
  addEventListener('keydown', onKeyDown, { capture: true });
}
