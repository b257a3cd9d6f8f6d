// The action bar for selected images: find similar images, set an attribute, or export IDs.
import { collectionPath, fetchJson, jsonPost } from './api.js';
import { restoreLostFocus } from './focus.js';
import { selection } from './selection.js';
import { createExportDialog } from './selection_export.js';
import { updateCachedAttributes } from './thumbnails.js';
import { $, el, formatNumber, formatValue, pluralize, setText, showToast } from './ui.js';

/** The server accepts at most this many image IDs in an update request or a recommendation request. */
const MAX_IDS_PER_REQUEST = 1000;

const currentCollection = () => $('#collection').value;

/**
 * Parses user input, and returns the value and a label for its type. Quoted input stays a string, as do numbers with a
 * leading zero, such as product codes.
 * @param {string} text
 * @returns {[Rest.Value, string]}
 */
function parseValue(text) {
  if (/^-?(0|[1-9]\d{0,14})(\.\d+)?$/.test(text)) return [Number(text), 'the number'];
  if (/^(true|false)$/.test(text)) return [text === 'true', 'the boolean'];
  // A date without a time means midnight UTC. The round trip through `Date` rejects dates such as February 30.
  const time = /^\d{4}-\d\d-\d\d$/.test(text) ? `${text}T00:00:00Z` : text;
  if (/^\d{4}-\d\d-\d\dT[\d:.]+Z$/.test(time) && new Date(time).toJSON()?.startsWith(time.slice(0, 10))) {
    return [{ time }, 'the date'];
  }
  return [text.replace(/^(['"])(.*)\1$/, '$2'), 'the text'];
}

/**
 * Sets attributes in batches, and stops at the first failed request. Returns the number of updated images and the first
 * error.
 * @param {string} collection
 * @param {string[]} ids
 * @param {Rest.Attributes} attributes
 * @param {(updatedCount: number) => void} onProgress
 */
async function setAttributes(collection, ids, attributes, onProgress) {
  let updatedCount = 0;
  let errorMessage = '';
  try {
    for (let from = 0; from < ids.length; from += MAX_IDS_PER_REQUEST) {
      onProgress(from);
      /** @type {{ results: { id: string, error?: Rest.ErrorStatus }[] }} */
      const { results } = await fetchJson(
        collectionPath(collection, '/update'),
        jsonPost({ updates: ids.slice(from, from + MAX_IDS_PER_REQUEST).map((id) => ({ id, set: attributes })) }),
      );
      const updatedIds = results.filter(({ error }) => !error).map(({ id }) => id);
      updateCachedAttributes(collection, updatedIds, attributes);
      updatedCount += updatedIds.length;
      errorMessage ||= results.find(({ error }) => error)?.error?.message ?? '';
    }
  } catch (error) {
    errorMessage = /** @type {CaughtError} */ (error).message;
  }
  return { updatedCount, errorMessage };
}

/**
 * Creates the "Set attribute" dialog, and returns a function that opens it. `onChange` is called after images are
 * updated.
 * @param {() => void} onChange
 */
function createAttributeDialog(onChange) {
  /** @param {string} id */
  const createInput = (id) =>
    el('input', { id, required: true, autocomplete: 'off', autocapitalize: 'off', spellcheck: false });
  const nameInput = createInput('set-name');
  const valueInput = createInput('set-value');
  const title = el('h2', { id: 'set-title' });
  const note = el('p', { role: 'status' });
  const submit = el('button', { className: 'primary', type: 'submit' }, 'Set');
  const form = el(
    'form',
    {},
    title,
    el('label', { htmlFor: nameInput.id }, 'Name'),
    nameInput,
    el('label', { htmlFor: valueInput.id }, 'Value'),
    valueInput,
    note,
    el(
      'p',
      { className: 'actions' },
      submit,
      el('button', { className: 'plain', onclick: () => dialog.close() }, 'Close'),
    ),
  );

  const dialog = el('dialog', { id: 'set-attribute', className: 'small', 'aria-labelledby': title.id }, form);
  const updateHint = () => {
    const [parsedValue, type] = parseValue(valueInput.value.trim());
    setText(
      note,
      valueInput.value.trim()
        ? `Stores ${type} “${formatValue(parsedValue)}”, replacing any existing value.`
        : 'Enter text, a number, true, false, or a date such as 2024-05-01.',
    );
  };

  valueInput.oninput = updateHint;
  form.onsubmit = async (event) => {
    event.preventDefault();
    const { ids } = selection;
    submit.disabled = true;
    const attributes = { [nameInput.value.trim()]: parseValue(valueInput.value.trim())[0] };
    const { updatedCount, errorMessage } = await setAttributes(currentCollection(), ids, attributes, (n) =>
      setText(note, `${formatNumber(n)} of ${formatNumber(ids.length)} updated.`),
    );
    submit.disabled = false;
    const outcome = errorMessage
      ? `Updated ${formatNumber(updatedCount)} of ${pluralize(ids.length, 'image')}. ${errorMessage}`
      : `${nameInput.value.trim()} is set for ${pluralize(updatedCount, 'image')}.`;
    if (errorMessage && dialog.open) {
      setText(note, outcome);
    } else {
      dialog.close();
      showToast(outcome);
    }
    if (updatedCount) onChange();
  };

  document.body.append(dialog);
  return () => {
    setText(title, `Set an attribute on ${pluralize(selection.size, 'image')}`);
    updateHint();
    dialog.showModal();
  };
}

/** Returns the selected IDs, sampled evenly if there are too many for one request. */
function sampleSelection() {
  const { ids } = selection;
  const n = Math.min(ids.length, MAX_IDS_PER_REQUEST);
  return Array.from({ length: n }, (_, i) => ids[Math.floor((i * ids.length) / n)]);
}

/**
 * @param {HTMLElement} root
 * @param {{ search(ids: string[]): void, onChange(): void }} actions
 */
export function open(root, { search, onChange }) {
  const countLabel = el('b', { role: 'status' });
  const findSimilar = () => {
    search(sampleSelection());
    selection.clear();
  };

  root.append(
    countLabel,
    el('button', { className: 'primary', onclick: findSimilar }, 'Find similar'),
    el('button', { className: 'plain', onclick: createAttributeDialog(onChange) }, 'Set attribute'),
    el(
      'button',
      { id: 'export-selection', className: 'plain', onclick: createExportDialog(currentCollection) },
      'Export',
    ),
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
