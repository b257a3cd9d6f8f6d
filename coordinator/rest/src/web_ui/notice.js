// A message about a long action. Unlike a toast, it has buttons, and stays in every view until the user dismisses it.
import { restoreLostFocus } from './focus.js';
import { $, el, setText } from './ui.js';

export class Notice {
  text = el('span', { role: 'status' });
  progress = el('progress', { 'aria-label': 'Progress' });

  /**
   * @param {string} id
   * @param {HTMLElement[]} buttons
   * @param {() => void} onDismiss
   */
  constructor(id, buttons, onDismiss = () => {}) {
    const onclick = () => {
      this.root.hidden = true;
      restoreLostFocus();
      onDismiss();
    };
    this.dismissButton = el('button', { className: 'dismiss', 'aria-label': 'Dismiss', onclick }, '×');
    this.root = el('div', { id, hidden: true }, this.text, ...buttons, this.dismissButton, this.progress);
    $('#notices').append(this.root);
  }

  /**
   * Shows a message. While it has a `progress`, from 0 to 1, it cannot be dismissed.
   * @param {string} text
   * @param {number} [progress]
   */
  show(text, progress) {
    const isRunning = progress !== undefined;
    this.root.hidden = false;
    // Screen readers wait for the result, instead of reading each step.
    this.text.ariaBusy = `${isRunning}`;
    setText(this.text, text);
    Object.assign(this.progress, { hidden: !isRunning, value: progress ?? 0 });
    this.dismissButton.hidden = isRunning;
  }
}

/**
 * Resolves like `work`. Until then, the browser asks the user before it closes the page.
 * @template T
 * @param {Promise<T>} work
 */
export function keepPageOpen(work) {
  const finished = new AbortController();
  addEventListener('beforeunload', (event) => event.preventDefault(), { signal: finished.signal });
  return work.finally(() => finished.abort());
}
