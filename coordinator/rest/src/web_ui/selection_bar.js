// The action bar for selected images: find similar images, change an attribute, or export IDs.
import { MAX_IDS_PER_REQUEST } from './api.js';
import { restoreLostFocus } from './focus.js';
import { selection } from './selection.js';
import { AttributeDialog } from './selection_attribute.js';
import { createExportDialog } from './selection_export.js';
import { $, el, formatNumber, setText } from './ui.js';

/** Returns the selected IDs, sampled evenly if there are too many for one request. */
function sampleSelection() {
  const { ids } = selection;
  const n = Math.min(ids.length, MAX_IDS_PER_REQUEST);
  return Array.from({ length: n }, (_, i) => ids[Math.floor((i * ids.length) / n)]);
}

/**
 * @param {HTMLElement} root
 * @param {{ search(ids: string[]): void, showsWholeFiles(): boolean }} actions
 */
export function open(root, { search, showsWholeFiles }) {
  const attributeDialog = new AttributeDialog();
  const countLabel = el('b', { role: 'status' });
  const findSimilar = () => {
    search(sampleSelection());
    selection.clear();
  };

  root.append(
    countLabel,
    el('button', { className: 'primary', onclick: findSimilar }, 'Find similar'),
    el('button', { className: 'plain', onclick: () => attributeDialog.open(showsWholeFiles()) }, 'Set attribute'),
    el('button', { id: 'export-selection', className: 'plain', onclick: createExportDialog() }, 'Export'),
    el(
      'button',
      {
        className: 'clear-selection',
        title: 'Clear selection',
        'aria-label': 'Clear selection',
        onclick: () => selection.clear(),
      },
      '×',
    ),
  );

  const render = () => {
    root.hidden = !selection.size;
    if (root.hidden) restoreLostFocus();
    document.body.classList.toggle('selecting', selection.size > 0);
    setText(countLabel, `${formatNumber(selection.size)} selected`);
  };

  selection.subscribe(render);
  render();
  addEventListener('keydown', ({ key, target, defaultPrevented }) => {
    if (key === 'Escape' && !defaultPrevented && !$('dialog[open]') && !(target instanceof HTMLInputElement)) {
      selection.clear();
    }
  });
}
