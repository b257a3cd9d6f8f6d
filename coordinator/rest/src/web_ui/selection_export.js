// The dialog that exports the selected image IDs, as Python code or as a text file.
import { catalog } from './catalog.js';
import { saveFile } from './download.js';
import { selection } from './selection.js';
import { copyToClipboard, el, pluralize, setText } from './ui.js';

/** More IDs than this are unwieldy in a notebook cell, so the code reads them from the downloaded file. */
const MAX_INLINE_IDS = 1000;

/**
 * Returns Python code that loads the images. JSON strings and lists are also valid Python.
 * @param {string[]} ids
 * @param {string} fileName
 */
function pythonCode(ids, fileName) {
  if (ids.length <= MAX_INLINE_IDS) return `ids = ${JSON.stringify(ids)}\nimages = collection.get_many(ids)`;
  return [
    `with open(${JSON.stringify(fileName)}, encoding="utf-8") as file:`,
    '    ids = file.read().splitlines()',
    'images = collection.get_many(ids)',
  ].join('\n');
}

/** Creates the dialog, and returns a function that opens it. */
export function createExportDialog() {
  const title = el('h2', { id: 'export-title' });
  const hint = el('label', { htmlFor: 'export-code' });
  const code = el('textarea', { id: 'export-code', readOnly: true, rows: 4, wrap: 'off' });
  const download = el('button', { className: 'plain' }, 'Download IDs');
  const actions = el(
    'p',
    { className: 'actions' },
    el('button', { className: 'primary', autofocus: true, onclick: () => copyToClipboard(code.value) }, 'Copy code'),
    download,
    el('button', { className: 'plain', onclick: () => dialog.close() }, 'Close'),
  );
  const dialog = el('dialog', { id: 'export', className: 'small', 'aria-labelledby': title.id });
  dialog.append(title, hint, code, actions);
  document.body.append(dialog);

  return () => {
    const { ids } = selection;
    const fileName = `${catalog.name}-ids.txt`;
    setText(title, `Export ${pluralize(ids.length, 'image ID')}`);
    const action = ids.length > MAX_INLINE_IDS ? 'Download the IDs, then run' : 'Run';
    setText(hint, `${action} this in Python, where “collection” is your collection object:`);
    code.value = pythonCode(ids, fileName);
    download.onclick = () => saveFile(new Blob([`${ids.join('\n')}\n`], { type: 'text/plain' }), fileName);
    dialog.showModal();
  };
}
