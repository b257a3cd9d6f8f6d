// The navigation tabs, which are the same on every view. They are listed in index.html.
import { $, nonNull } from './ui.js';

const tabs = () => $('#tabs').querySelectorAll('a');

/**
 * Marks the tab of the view that is shown.
 * @param {string} view The ID of the view's `<main>` element.
 */
export function showCurrentTab(view) {
  for (const tab of tabs()) tab.ariaCurrent = tab.dataset.view === view ? 'page' : null;
}

/** @param {(view: string) => void} openView */
export function initTabs(openView) {
  for (const tab of tabs()) {
    tab.addEventListener('click', (event) => {
      // Let the browser open the link in a new tab or window.
      if (event.ctrlKey || event.metaKey || event.shiftKey) return;
      event.preventDefault();
      if (!tab.ariaCurrent) openView(nonNull(tab.dataset.view));
    });
  }
}
