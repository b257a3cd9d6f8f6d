// Says how much of the disk the copies take, and which command frees it. The page cannot reach any file.
import { $, el, plural } from './ui.js';
import { size } from './duplicate_cards.js';
import { isHidden } from './duplicate_group.js';
import { pageOf } from './duplicate_list.js';

/** Files and their bytes. */
class Sum {
  /** @type {Set<string>} */ ids = new Set();
  bytes = 0;

  /** The first frame stands for its whole video.
   * @param {Rest.Duplicate} image */
  add({ id, file_attributes: { bytes, page, missing } }) {
    if (this.ids.has(id) || missing || Number(page) > 1) return;
    this.ids.add(id);
    this.bytes += Number(bytes ?? 0);
  }
}

export class Freeing {
  turn = 0;
  body = el('div', { 'aria-live': 'polite' });
  /** @type {HTMLDialogElement} */
  root = el('dialog', { id: 'freeing', className: 'small', 'aria-labelledby': 'freeing-title', onclose: () => { this.turn += 1; } },
    el('h2', { id: 'freeing-title' }, 'Free the disk'),
    el('p', {}, 'Run this on the machine that has the files. It compares each pair at full resolution, shows what would go, and asks.'),
    this.body,
    el('p', {}, 'The files go to the trash, and ', el('code', {}, '--undo'), ' brings them back.'),
    el('p', { className: 'acts' }, el('button', { className: 'plain', onclick: () => this.root.close() }, 'Close')));

  /** Goes through all groups, for as long as the dialog is open.
   * @param {string} collection */
  async show(collection) {
    const [mine, spare, hidden, command] = [++this.turn, new Sum(), new Sum(), `omma duplicates free -c ${collection}`];
    let differing = 0;
    this.body.replaceChildren(el('p', {}, 'Counting…'));
    this.root.showModal();
    for (const kind of /** @type {Params[]} */ ([{}, { kind: 'similar_shot' }])) {
      for (let token = '', more = true; more; more = Boolean(token)) {
        const page = await pageOf(collection, { ...kind, page_size: 200, page_token: token });
        if (mine !== this.turn) return;
        for (const image of page.groups.flatMap(({ images }) => images)) {
          if (image.verdict === 'spare') spare.add(image);
          if (isHidden(image)) hidden.add(image);
          differing += Number(isHidden(image) && image.verdict !== 'spare');
        }
        token = page.next_page_token;
      }
    }
    this.body.replaceChildren(
      this.#offer(spare, plural(spare.ids.size, 'spare copy', 'spare copies'), command),
      this.#offer(hidden, `${plural(hidden.ids.size, 'picture')} that you have hidden`, `${command} --hidden`,
        differing > 0));
    $('button', this.body)?.focus();
  }

  /** @param {Sum} sum @param {string} what @param {string} command */
  #offer({ ids, bytes }, what, command, differ = false) {
    const code = el('code', {}, command);
    const copy = el('button', { className: 'plain', 'aria-label': `Copy ${command}` }, 'Copy');
    // Browsers have no clipboard for a page without TLS.
    copy.onclick = async () => {
      getSelection()?.selectAllChildren(code);
      await navigator.clipboard?.writeText(command).then(() => { copy.textContent = 'Copied'; }, () => {});
    };
    const lines = [el('p', { className: 'command' }, code, copy), ...(differ ? [el('p', {}, 'Edits and other shots only go with ', el('code', {}, '--even-if-different'), '.')] : [])];
    return el('section', {}, el('h3', {}, ...(ids.size ? [el('b', {}, size(bytes)), ` in ${what}`] : [what])), ...(ids.size ? lines : []));
  }
}
