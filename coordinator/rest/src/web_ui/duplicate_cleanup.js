// The "Free up space" dialog. The web UI cannot delete files, so it shows their total size and the command to run.
//
// An image is redundant if Omma considers it safe to delete, and hidden if the user has excluded it from search
// results.
import { formatBytes } from './duplicate_cards.js';
import { isHidden } from './duplicate_group.js';
import { fetchDuplicates } from './duplicate_list.js';
import { cliCommand } from './panel.js';
import { $, el, pluralize } from './ui.js';

/** A set of files and their total size. */
class FileTotals {
  /** @type {Set<string>} */
  ids = new Set();
  bytes = 0;

  /**
   * Adds an image's file. Videos and multi-page documents are counted once, by their first frame or page.
   * @param {Rest.Duplicate} image
   */
  add({ id, file_attributes: { bytes, page, missing } }) {
    if (this.ids.has(id) || missing || Number(page) > 1) return;
    this.ids.add(id);
    this.bytes += Number(bytes ?? 0);
  }
}

export class CleanupDialog {
  /** Incremented to invalidate asynchronous work that is still in progress. */
  generation = 0;
  body = el('div', { 'aria-live': 'polite' });

  /** @type {HTMLDialogElement} */
  root = el(
    'dialog',
    {
      id: 'cleanup',
      className: 'small',
      'aria-labelledby': 'cleanup-title',
      onclose: () => {
        this.generation += 1;
      },
    },
    el('h2', { id: 'cleanup-title' }, 'Free up space'),
    el(
      'p',
      {},
      'Run this on the machine that has the files. It checks each pair again, lists the files to remove, and asks for confirmation.',
    ),
    this.body,
    el('p', {}, 'Files are moved to the trash. Use ', el('code', {}, '--undo'), ' to restore them.'),
    el('p', { className: 'actions' }, el('button', { className: 'plain', onclick: () => this.root.close() }, 'Close')),
  );

  /**
   * Opens the dialog and totals all duplicate groups. Stops early if the dialog is closed.
   * @param {string} collection
   */
  async show(collection) {
    const generation = ++this.generation;
    const redundant = new FileTotals();
    const hidden = new FileTotals();
    const command = cliCommand('duplicates clean -c', collection);
    let hiddenNonRedundantCount = 0;
    this.body.replaceChildren(el('p', {}, 'Counting…'));
    this.root.showModal();

    // Similar shots (different photos of one scene) are not listed by default, so they need a second listing.
    for (const kindFilter of /** @type {Params[]} */ ([{}, { kind: 'similar_shot' }])) {
      for (let token = '', hasMore = true; hasMore; hasMore = Boolean(token)) {
        const page = await fetchDuplicates(collection, { ...kindFilter, page_size: 200, page_token: token });
        if (generation !== this.generation) return;
        for (const image of page.groups.flatMap(({ images }) => images)) {
          if (image.verdict === 'redundant') redundant.add(image);
          if (isHidden(image)) hidden.add(image);
          if (isHidden(image) && image.verdict !== 'redundant') hiddenNonRedundantCount += 1;
        }
        token = page.next_page_token;
      }
    }

    this.body.replaceChildren(
      this.#renderOption(redundant, pluralize(redundant.ids.size, 'duplicate'), command),
      this.#renderOption(
        hidden,
        pluralize(hidden.ids.size, 'hidden image'),
        `${command} --hidden`,
        hiddenNonRedundantCount > 0,
      ),
    );
    $('button', this.body)?.focus();
  }

  /**
   * Renders one cleanup command and the space it frees. `includesEdits` says that some of the files are not redundant.
   * @param {FileTotals} totals
   * @param {string} label
   * @param {string} command
   */
  #renderOption({ ids, bytes }, label, command, includesEdits = false) {
    const code = el('code', {}, command);
    const copyButton = el('button', { className: 'plain', 'aria-label': `Copy ${command}` }, 'Copy');
    // The clipboard API requires HTTPS, so also select the text for manual copying.
    copyButton.onclick = async () => {
      getSelection()?.selectAllChildren(code);
      await navigator.clipboard?.writeText(command).then(
        () => {
          copyButton.textContent = 'Copied';
        },
        () => {},
      );
    };

    if (!ids.size) return el('section', {}, el('h3', {}, label));
    return el(
      'section',
      {},
      el('h3', {}, el('b', {}, formatBytes(bytes)), ` in ${label}`),
      el('p', { className: 'command' }, code, copyButton),
      includesEdits &&
        el(
          'p',
          {},
          'To also remove resized or edited versions and similar shots, add ',
          el('code', {}, '--even-if-different'),
          '.',
        ),
    );
  }
}
