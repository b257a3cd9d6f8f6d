// The "Free up space" dialog. The web UI cannot delete files, so it shows their total size and the command to run.
//
// An image is redundant if Omma considers it safe to delete, and hidden if the user has excluded it from search
// results.
import { formatBytes } from './duplicate_cards.js';
import { isHidden } from './duplicate_group.js';
import { groupPages } from './duplicate_list.js';
import { LiveQuery } from './live.js';
import { cliCommand } from './panel.js';
import { $, el, pluralize } from './ui.js';

/** A set of files and their total size. */
class FileTotals {
  /** @type {Set<string>} */
  ids = new Set();
  bytes = 0;

  /**
   * Adds an image's file. A video or document is counted once.
   * @param {Rest.Duplicate} image
   */
  add({ id, file_id: fileId, file_attributes: { bytes, page, missing } }) {
    if (this.ids.has(fileId || id) || missing || (!fileId && Number(page) > 1)) return;
    this.ids.add(fileId || id);
    this.bytes += Number(bytes ?? 0);
  }
}

/**
 * Totals all duplicate groups. `includesEdits` says that some hidden files are not redundant.
 * @param {string} collection
 * @param {AbortSignal} signal
 */
async function loadTotals(collection, signal) {
  const totals = { redundant: new FileTotals(), hidden: new FileTotals(), includesEdits: false };
  // Similar shots (different photos of one scene) are not listed by default, so they need a second listing.
  for (const kind of /** @type {const} */ ([undefined, 'similar_shot'])) {
    for await (const groups of groupPages(collection, kind, signal)) {
      for (const image of groups.flatMap(({ images }) => images)) {
        if (image.verdict === 'redundant') totals.redundant.add(image);
        if (isHidden(image)) totals.hidden.add(image);
        totals.includesEdits ||= isHidden(image) && image.verdict !== 'redundant';
      }
    }
  }
  return totals;
}

export class CleanupDialog {
  collection = '';
  body = el('div', { 'aria-live': 'polite' });
  live = new LiveQuery({
    load: (signal) => loadTotals(this.collection, signal),
    onData: (totals) => this.#render(totals),
    onError: (error) => {
      if (error) this.body.replaceChildren(el('p', {}, error.message));
    },
  });

  /** @type {HTMLDialogElement} */
  root = el(
    'dialog',
    { id: 'cleanup', className: 'small', 'aria-labelledby': 'cleanup-title', onclose: () => this.live.stop() },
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

  /** @param {string} collection */
  show(collection) {
    this.collection = collection;
    this.body.replaceChildren(el('p', {}, 'Counting…'));
    this.root.showModal();
    this.live.start();
  }

  /** @param {Awaited<ReturnType<typeof loadTotals>>} totals */
  #render({ redundant, hidden, includesEdits }) {
    const command = cliCommand('duplicates clean -c', this.collection);
    const options = [
      this.#renderOption(redundant, pluralize(redundant.ids.size, 'duplicate'), command),
      this.#renderOption(hidden, pluralize(hidden.ids.size, 'hidden image'), `${command} --hidden`, includesEdits),
    ];
    if (options.every((option, i) => option.isEqualNode(this.body.children[i] ?? null))) return;
    this.body.replaceChildren(...options);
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
