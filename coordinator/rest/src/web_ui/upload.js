// The upload dialog, and the notice that shows the progress and the result of uploads in every view.
import { catalog, FIRST_COLLECTION } from './catalog.js';
import { askToConfirm } from './confirm.js';
import { Notice } from './notice.js';
import { compact, el, formatNumber, pluralize, renderWithInlineCode, setText } from './ui.js';
import { UploadQueue } from './upload_queue.js';

/** @import { QueuedUpload } from './upload_queue.js' */
/** @typedef {{ file: File, path: string }} ChosenFile */

const MAX_FILES = 10000;
const TOO_MANY_FILES = `Nothing was uploaded, because the limit is ${formatNumber(MAX_FILES)} files. Use \`omma index\`.`;

/**
 * Whether a file in a chosen folder is hidden, such as `.DS_Store`, or is in a hidden folder.
 * @param {string} path
 */
const isHidden = (path) => path.includes('/.');

/**
 * Yields a dropped file, or the files in a dropped folder and its subfolders.
 * @param {FileSystemEntry} entry
 * @returns {AsyncGenerator<ChosenFile>}
 */
async function* walk(entry) {
  const path = entry.fullPath.slice(1);
  if (isHidden(path)) return;
  if (entry.isFile) {
    yield { path, file: await new Promise((...ends) => /** @type {FileSystemFileEntry} */ (entry).file(...ends)) };
    return;
  }

  const reader = /** @type {FileSystemDirectoryEntry} */ (entry).createReader();
  for (;;) {
    /** @type {FileSystemEntry[]} */
    const batch = await new Promise((...ends) => reader.readEntries(...ends));
    if (!batch.length) return;
    for (const child of batch) yield* walk(child);
  }
}

/**
 * Lists the files of the user's choice. Throws if there are none or too many, or if a folder cannot be read.
 * @param {DroppedItem[]} items
 */
async function listFiles(items) {
  /** @type {ChosenFile[]} */
  const files = [];
  for (const item of items) {
    try {
      const found = item instanceof File ? [{ file: item, path: item.webkitRelativePath || item.name }] : walk(item);
      for await (const file of found) {
        if (!isHidden(file.path) && files.push(file) > MAX_FILES) break;
      }
    } catch {
      throw new Error(`Nothing was uploaded, because a part of ${item.name} cannot be read.`);
    }
    if (files.length > MAX_FILES) throw new Error(TOO_MANY_FILES);
  }
  if (!files.length) throw new Error('Nothing was uploaded, because the folder has no files.');
  return files;
}

/**
 * Describes the progress of uploads, or their result. `progress` is the fraction of bytes, until all have finished.
 * @param {QueuedUpload[]} uploads
 */
function summarize(uploads) {
  /** @param {string} state */
  const count = (state) => uploads.filter(({ result }) => result?.state === state).length;
  /** @param {QueuedUpload[]} list */
  const bytes = (list) => list.reduce((sum, { file }) => sum + file.size, 0);
  const finished = uploads.filter(({ result }) => result);
  const isRunning = finished.length < uploads.length;
  const total = pluralize(uploads.length, 'file');
  const noteCount = uploads.filter(({ result }) => result?.state === 'uploaded' && result.note).length;
  const retryReason = uploads.find((upload) => upload.retryReason)?.retryReason;

  const uploaded = count('uploaded') === uploads.length ? total : `${formatNumber(count('uploaded'))} of ${total}`;
  const sentences = [
    isRunning ? `Uploading: ${formatNumber(finished.length)} of ${total}.` : `Uploaded ${uploaded}.`,
    count('present') && `${pluralize(count('present'), 'was', 'were')} there already.`,
    count('failed') && `${formatNumber(count('failed'))} failed.`,
    noteCount && `${pluralize(noteCount, 'has a note', 'have notes')}.`,
    retryReason && `${retryReason} Trying again.`,
  ];
  return {
    text: uploads.length ? compact(sentences).join(' ') : '',
    progress: isRunning ? bytes(finished) / (bytes(uploads) || 1) : undefined,
    hasFailures: count('failed') > 0,
  };
}

/** @param {QueuedUpload} upload */
const renderNote = ({ path, result }) =>
  el(
    'li',
    { className: result?.state },
    el('b', {}, path),
    ' ',
    el('span', {}, ...renderWithInlineCode(result?.note ?? '')),
  );

class Uploads {
  #frame = 0;
  #queue = new UploadQueue(() => {
    this.#frame ||= requestAnimationFrame(() => this.#render());
  });

  /**
   * The rows of the list, by the result that they show.
   * @type {Map<unknown, HTMLElement>}
   */
  #rows = new Map();
  #title = el('h2', { id: 'upload-title' });
  #refusal = el('p', { id: 'upload-refusal', role: 'alert' });
  #summary = el('p', { id: 'upload-summary', role: 'status' });
  #list = el('ul', { id: 'upload-notes', tabIndex: 0, 'aria-label': 'Failed files, and notes' });
  #retryButton = el('button', { className: 'primary', onclick: () => this.#queue.retryFailed() }, 'Retry failed files');
  #stopButtons = [0, 1].map(() => el('button', { className: 'plain', onclick: () => this.#queue.stop() }, 'Stop'));
  #dialog = el('dialog', { id: 'uploads', className: 'small', 'aria-labelledby': this.#title.id });
  #notice = new Notice(
    'upload-notice',
    [el('button', { className: 'plain', onclick: () => this.open() }, 'Details'), this.#stopButtons[0]],
    () => this.#queue.forgetFinished(),
  );

  constructor() {
    const closeButton = el('button', { className: 'plain', onclick: () => this.#dialog.close() }, 'Close');
    this.#dialog.append(
      this.#title,
      el(
        'p',
        {},
        'Omma keeps a thumbnail of each image, not the file. Nothing is overwritten, and hidden files are left out.',
      ),
      el(
        'p',
        { className: 'actions' },
        ...this.#createPicker('Choose files', { id: 'upload-files', multiple: true }, 'primary'),
        ...this.#createPicker('Choose a folder', { id: 'upload-folder', webkitdirectory: true }, 'plain'),
      ),
      this.#refusal,
      this.#summary,
      this.#list,
      el('p', { className: 'actions' }, this.#retryButton, this.#stopButtons[1], closeButton),
    );
    document.body.append(this.#dialog);
  }

  /** Opens the dialog. `refusal` says why the latest choice of files was not uploaded. */
  open(refusal = '') {
    setText(this.#title, `Upload to ${catalog.name ?? FIRST_COLLECTION}`);
    this.#refusal.replaceChildren(...(refusal ? renderWithInlineCode(refusal) : []));
    if (!this.#dialog.open) this.#dialog.showModal();
    this.#render();
  }

  /**
   * Uploads files and folders to the open collection.
   * @param {DroppedItem[]} items
   */
  async add(items, { asksFirst = false } = {}) {
    await catalog.until(() => catalog.name !== null || catalog.collections?.length === 0);
    const target = { collection: catalog.name ?? FIRST_COLLECTION, createsCollection: catalog.name === null };
    const files = await listFiles(items).catch(({ message }) => this.open(message));
    if (!files) return;

    const question = {
      title: `Upload ${pluralize(files.length, 'file')} to ${target.collection}?`,
      text: 'To search with an image instead, drop only that one.',
      agree: 'Upload',
      decline: 'Cancel',
    };
    if (asksFirst && !(await askToConfirm(question))) return;
    this.#refusal.replaceChildren();
    this.#queue.add(files.map((file) => ({ ...file, ...target })));
  }

  /**
   * Returns a button, and the hidden file input that it opens.
   * @param {string} label
   * @param {Properties<HTMLInputElement>} properties
   * @param {string} className
   */
  #createPicker(label, properties, className) {
    const input = el('input', { ...properties, type: 'file', hidden: true });
    input.onchange = () => {
      this.add([...(input.files ?? [])]);
      // Clear the input, so that picking the same files again fires another `change` event.
      input.value = '';
    };
    return [el('button', { className, onclick: () => input.click() }, label), input];
  }

  #render() {
    this.#frame = 0;
    const { uploads } = this.#queue;
    const { text, progress, hasFailures } = summarize(uploads);
    const isRunning = progress !== undefined;
    if (text) this.#notice.show(text, progress);
    for (const button of this.#stopButtons) button.hidden = !isRunning;
    if (!this.#dialog.open) return;

    this.#summary.ariaBusy = `${isRunning}`;
    setText(this.#summary, text);
    this.#retryButton.hidden = !hasFailures;

    const noted = uploads.filter(({ result }) => result?.note);
    this.#list.hidden = !noted.length;
    if (noted.length === this.#rows.size && noted.every(({ result }) => this.#rows.has(result))) return;
    const failuresFirst = noted.toSorted((a, b) => +(b.result?.state === 'failed') - +(a.result?.state === 'failed'));
    this.#rows = new Map(failuresFirst.map((item) => [item.result, this.#rows.get(item.result) ?? renderNote(item)]));
    this.#list.replaceChildren(...this.#rows.values());
  }
}

export const uploads = new Uploads();
