// The action bar for selected images: find similar images, set an attribute, or export IDs.
import { collectionPath, fetchJson, jsonPost } from './api.js';
import { selection } from './selection.js';
import { updateCachedAttributes } from './thumbnails.js';
import { $, el, formatNumber, formatValue, plural, setText, showToast } from './ui.js';

/** The server's limit on both the updates in a request and the liked images in a recommendation. */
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
  const time = /^\d{4}-\d\d-\d\d$/.test(text) ? `${text}T00:00:00Z` : text;
  if (/^\d{4}-\d\d-\d\dT[\d:.]+Z$/.test(time) && new Date(time).toJSON()?.startsWith(time.slice(0, 10))) {
    return [{ time }, 'the date'];
  }
  return [text.replace(/^(['"])(.*)\1$/, '$2'), 'the text'];
}

/**
 * Sets attributes in batches, and stops at the first failed request. Returns the number of updated images and the first
 * error.
 * @param {string} name
 * @param {string[]} ids
 * @param {Rest.Attributes} set
 * @param {(updatedCount: number) => void} onProgress
 */
async function setAttributes(name, ids, set, onProgress) {
  let updatedCount = 0;
  let errorMessage = '';
  try {
    for (let from = 0; from < ids.length; from += MAX_IDS_PER_REQUEST) {
      onProgress(from);
      /** @type {{ results: { id: string, error?: Rest.Failure }[] }} */
      const { results } = await fetchJson(
        collectionPath(name, '/update'),
        jsonPost({ updates: ids.slice(from, from + MAX_IDS_PER_REQUEST).map((id) => ({ id, set })) }),
      );
      const updatedIds = results.filter(({ error }) => !error).map(({ id }) => id);
      updateCachedAttributes(name, updatedIds, set);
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
function attributeDialog(onChange) {
  const [name, value] = ['name', 'value'].map((part) =>
    el('input', { id: `set-${part}`, required: true, autocomplete: 'off', autocapitalize: 'off', spellcheck: false }),
  );
  const title = el('h2', { id: 'set-title' });
  const note = el('p', { role: 'status' });
  const submit = el('button', { className: 'primary', type: 'submit' }, 'Set');
  const form = el(
    'form',
    {},
    title,
    el('label', { htmlFor: name.id }, 'Name'),
    name,
    el('label', { htmlFor: value.id }, 'Value'),
    value,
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
    const [parsedValue, type] = parseValue(value.value.trim());
    setText(
      note,
      value.value.trim()
        ? `Stores ${type} “${formatValue(parsedValue)}”, replacing any existing value.`
        : 'Enter text, a number, true, false, or a date such as 2024-05-01.',
    );
  };

  value.oninput = updateHint;
  form.onsubmit = async (event) => {
    event.preventDefault();
    const { ids } = selection;
    submit.disabled = true;
    const set = { [name.value.trim()]: parseValue(value.value.trim())[0] };
    const { updatedCount, errorMessage } = await setAttributes(currentCollection(), ids, set, (n) =>
      setText(note, `${formatNumber(n)} of ${formatNumber(ids.length)} updated.`),
    );
    submit.disabled = false;
    const outcome = errorMessage
      ? `Updated ${formatNumber(updatedCount)} of ${plural(ids.length, 'image')}. ${errorMessage}`
      : `${name.value.trim()} is set for ${plural(updatedCount, 'image')}.`;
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
    setText(title, `Set an attribute on ${plural(selection.size, 'image')}`);
    updateHint();
    dialog.showModal();
  };
}

function exportIds() {
  const href = URL.createObjectURL(new Blob([`${selection.ids.join('\n')}\n`], { type: 'text/plain' }));
  el('a', { href, download: `${currentCollection()}-ids.txt` }).click();
  setTimeout(() => URL.revokeObjectURL(href), 60000);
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
    el('button', { className: 'plain', onclick: attributeDialog(onChange) }, 'Set attribute'),
    el('button', { className: 'plain', onclick: exportIds }, 'Export IDs'),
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
