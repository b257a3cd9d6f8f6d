// The navigation tabs, which are the same on every view. They are listed in index.html.
import { auth } from './api.js';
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
  // All views other than the grid need access to the whole collection.
  auth.onNamespaceChange = () => {
    for (const tab of tabs()) tab.hidden = auth.namespace !== '' && tab.dataset.view !== 'search';
  };

  for (const tab of tabs()) {
    tab.addEventListener('click', (event) => {
      // Let the browser open the link in a new tab or window.
      if (event.ctrlKey || event.metaKey || event.shiftKey) return;
      event.preventDefault();
      if (!tab.ariaCurrent) openView(nonNull(tab.dataset.view));
    });
  }
}
