// The bar that appears with a selection: search by it, set an attribute, export its ids.
import { at, json, posted } from './api.js';
import { selection } from './selection.js';
import { amend } from './thumbnails.js';
import { $, count, el, plural, readable, say, write } from './ui.js';

/** The server's limit, for the updates of a request and for the likes of a search. */
const AT_ONCE = 1000;

const collection = () => $('#collection').value;

/** What a typed value means, and the name of its type. Quotes keep a text, and so does a leading zero, as in an article number.
 * @param {string} text @returns {[Rest.Value, string]} */
function typed(text) {
  if (/^-?(0|[1-9]\d{0,14})(\.\d+)?$/.test(text)) return [Number(text), 'the number'];
  if (/^(true|false)$/.test(text)) return [text === 'true', 'the answer'];
  const time = /^\d{4}-\d\d-\d\d$/.test(text) ? `${text}T00:00:00Z` : text;
  if (/^\d{4}-\d\d-\d\dT[\d:.]+Z$/.test(time) && new Date(time).toJSON()?.startsWith(time.slice(0, 10))) return [{ time }, 'the date'];
  return [text.replace(/^(['"])(.*)\1$/, '$2'), 'the text'];
}

/** Sets attributes of pictures. Returns how many have them now, and the first problem. A failed request ends it.
 * @param {string} name @param {string[]} ids @param {Rest.Attributes} set @param {(done: number) => void} tell */
async function update(name, ids, set, tell) {
  let [done, problem] = [0, ''];
  try {
    for (let from = 0; from < ids.length; from += AT_ONCE) {
      tell(from);
      /** @type {{ results: { id: string, error?: Rest.Failure }[] }} */
      const { results } = await json(at(name, '/update'), posted({ updates: ids.slice(from, from + AT_ONCE).map((id) => ({ id, set })) }));
      const changed = results.filter(({ error }) => !error).map(({ id }) => id);
      amend(name, changed, set);
      done += changed.length;
      problem ||= results.find(({ error }) => error)?.error?.message ?? '';
    }
  } catch (error) {
    problem = /** @type {Problem} */ (error).message;
  }
  return { done, problem };
}

/** Returns a function that opens the dialog for an attribute. `changed()` is called when pictures have changed.
 * @param {() => void} changed */
function attributeDialog(changed) {
  const [name, value] = ['name', 'value'].map((part) => el('input', { id: `set-${part}`, required: true, autocomplete: 'off', autocapitalize: 'off', spellcheck: false }));
  const [title, note] = [el('h2', { id: 'set-title' }), el('p', { role: 'status' })];
  const submit = el('button', { className: 'main', type: 'submit' }, 'Set');
  const form = el('form', {}, title, el('label', { htmlFor: name.id }, 'Name'), name, el('label', { htmlFor: value.id }, 'Value'), value, note,
    el('p', { className: 'acts' }, submit, el('button', { className: 'plain', onclick: () => dialog.close() }, 'Close')));
  const dialog = el('dialog', { id: 'set', className: 'small', 'aria-labelledby': title.id }, form);
  const explain = () => {
    const [read, type] = typed(value.value.trim());
    write(note, value.value.trim() ? `Stores ${type} “${readable(read)}”, in place of an earlier value.` : 'A text, a number, true, false, or a date such as 2024-05-01.');
  };
  value.oninput = explain;
  form.onsubmit = async (event) => {
    event.preventDefault();
    const { ids } = selection;
    submit.disabled = true;
    const set = { [name.value.trim()]: typed(value.value.trim())[0] };
    const { done, problem } = await update(collection(), ids, set, (n) => write(note, `${count(n)} of ${count(ids.length)} are done.`));
    submit.disabled = false;
    const outcome = problem ? `Set for ${count(done)} of ${plural(ids.length, 'picture')}. ${problem}` : `${name.value.trim()} is set for ${plural(done, 'picture')}.`;
    if (problem && dialog.open) write(note, outcome);
    else {
      dialog.close();
      say(outcome, { shown: true });
    }
    if (done) changed();
  };
  document.body.append(dialog);
  return () => {
    write(title, `Set an attribute of ${plural(selection.size, 'picture')}`);
    explain();
    dialog.showModal();
  };
}

function exportIds() {
  const href = URL.createObjectURL(new Blob([`${selection.ids.join('\n')}\n`], { type: 'text/plain' }));
  el('a', { href, download: `${collection()}-ids.txt` }).click();
  setTimeout(() => URL.revokeObjectURL(href), 60000);
}

/** The ids to search by. Of too many, some from all over the selection. */
function likes() {
  const { ids } = selection;
  const n = Math.min(ids.length, AT_ONCE);
  return Array.from({ length: n }, (_, i) => ids[Math.floor(i * ids.length / n)]);
}

/** @param {HTMLElement} root @param {{ search(ids: string[]): void, changed(): void }} actions */
export function open(root, { search, changed }) {
  const sum = el('b', { role: 'status' });
  const find = () => {
    search(likes());
    selection.clear();
  };
  root.append(sum, el('button', { className: 'main', onclick: find }, 'More like these'),
    el('button', { className: 'plain', onclick: attributeDialog(changed) }, 'Set an attribute'),
    el('button', { className: 'plain', onclick: exportIds }, 'Export ids'),
    el('button', { className: 'end', title: 'Select nothing', 'aria-label': 'Select nothing', onclick: () => selection.clear() }, '×'));
  const show = () => {
    root.hidden = !selection.size;
    document.body.classList.toggle('selecting', selection.size > 0);
    write(sum, `${count(selection.size)} selected`);
  };
  selection.listen(show);
  show();
  addEventListener('keydown', ({ key, target, defaultPrevented }) => {
    if (key === 'Escape' && !defaultPrevented && !$('dialog[open]') && !(target instanceof HTMLInputElement)) selection.clear();
  });
}
