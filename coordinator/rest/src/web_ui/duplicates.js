// The duplicates view: a tab for each kind of duplicate, bulk actions, and the review of individual groups.
import { CleanupDialog } from './duplicate_cleanup.js';
import { DuplicateScan } from './duplicate_job.js';
import { DuplicateGroupList, describeError, fetchDuplicates } from './duplicate_list.js';
import { GroupReviewPanel } from './duplicate_review.js';
import { $, announce, el, eventTarget, formatNumber, nonNull, pluralize, setText, showToast } from './ui.js';

const KIND_LABELS = {
  identical: { title: 'Identical', description: 'The same file, byte for byte.' },
  same_image: { title: 'Same image', description: 'Resized, recompressed, rotated, grayscale or captioned.' },
  part_of: { title: 'Cropped', description: 'Cropped from another image, or pasted into one.' },
  similar_shot: {
    title: 'Similar shots',
    description: 'Similar, but not duplicates. Omma never suggests hiding them.',
  },
};

const KINDS = /** @type {Rest.DuplicateKind[]} */ (Object.keys(KIND_LABELS));
const SAFETY_NOTE = 'Hiding an image only removes it from search results. Your files are not changed.';
const MAX_UNDO_STEPS = 200;
const HEADER_HEIGHT_PIXELS = 60;

class DuplicatesView {
  /** @type {Maybe<string>} */
  collection = null;
  /** @type {DuplicateGroupList | null} */
  list = null;
  /** @type {Undo[]} */
  undoStack = [];
  /** @type {Maybe<string>} */
  previousTitle;
  isBusy = false;
  isStopRequested = false;
  /** Incremented to invalidate asynchronous work that is still in progress. */
  generation = 0;
  title = el('h1');
  subtitle = el('p');
  kindDescription = el('p');
  lastAction = el('span', { id: 'last-action' });
  cleanupDialog = new CleanupDialog();
  errorMessage = el('p', { className: 'error-message', role: 'alert', hidden: true });

  /**
   * `onChange` is called after any change that may affect search results.
   * @param {HTMLElement} root
   * @param {() => void} onChange
   */
  constructor(root, onChange) {
    this.root = root;
    this.onChange = onChange;
    this.scan = new DuplicateScan({ onEnd: () => this.#onScanEnd(), showError: (message) => this.#showError(message) });
    this.review = new GroupReviewPanel({
      runAction: (...args) => this.#runAction(...args),
      recordChange: (...args) => this.#recordChange(...args),
      undo: () => this.#undo(),
      rescan: () => this.#rescan(),
    });

    this.tabs = KINDS.map((kind) =>
      el(
        'a',
        { href: `#/duplicates/${kind}` },
        el('b'),
        ' ',
        el('span', {}, KIND_LABELS[kind].title),
        ' ',
        el('small'),
      ),
    );

    this.unresolvedCheckbox = el('input', {
      id: 'undecided',
      type: 'checkbox',
      checked: true,
      onchange: () => this.#load(this.list?.kind),
    });

    this.bulkButtons = Object.fromEntries(
      /** @type {const} */ (['hide', 'unhide']).map((action) => [
        action,
        el('button', { id: `${action}-all`, className: 'plain', onclick: () => this.#applyToAll(action) }),
      ]),
    );

    const openCleanup = () =>
      this.cleanupDialog.show(nonNull(this.collection)).catch((error) => {
        this.cleanupDialog.root.close();
        this.#showError(error.message);
      });

    root.replaceChildren(
      el(
        'div',
        { className: 'top' },
        el('div', {}, this.title, this.subtitle),
        el('nav', { 'aria-label': 'Kinds of duplicates' }, ...this.tabs),
        this.scan.root,
      ),
      el(
        'div',
        { className: 'category-bar' },
        this.kindDescription,
        el(
          'p',
          { className: 'actions' },
          this.lastAction,
          this.bulkButtons.hide,
          this.bulkButtons.unhide,
          el('button', { id: 'free-space', className: 'plain', onclick: openCleanup }, 'Free up space…'),
          el('label', {}, this.unresolvedCheckbox, 'Unresolved only'),
        ),
      ),
      this.errorMessage,
      this.review.root,
      this.cleanupDialog.root,
    );

    root.className = 'loading';
    addEventListener('keydown', (event) => {
      if (
        root.hidden ||
        !this.#isShowingGroups ||
        event.ctrlKey ||
        event.metaKey ||
        event.altKey ||
        eventTarget(event).matches('select') ||
        $('dialog[open]:not(#compare)')
      ) {
        return;
      }
      if (this.review.handleKey(event)) event.preventDefault();
    });
  }

  /** False in the loading and empty states, which each set a class on the root element. */
  get #isShowingGroups() {
    return !this.root.className;
  }

  /**
   * Shows the view. `kind` defaults to the first kind that has duplicates left to hide.
   * @param {string | undefined} collection
   * @param {string} [kind]
   */
  async show(collection, kind) {
    this.previousTitle ??= document.title;
    document.title = 'Duplicates – Omma';
    this.#showError('');
    if (collection !== this.collection) {
      this.collection = collection;
      this.undoStack = [];
      this.root.className = 'loading';
      this.#setLastAction('');
      await this.scan.track(collection);
    }
    if (collection) await this.#load(kind);
    else this.#render([]);
  }

  leave() {
    if (this.previousTitle && document.title.startsWith('Duplicates')) document.title = this.previousTitle;
    this.collection = null;
    this.previousTitle = null;
    this.generation += 1;
    this.isStopRequested = true;
    this.scan.track(null);
    this.review.compareDialog.root.close();
    this.cleanupDialog.root.close();
  }

  /** @param {Maybe<string>} requestedKind */
  async #load(requestedKind) {
    const { collection } = this;
    const generation = ++this.generation;
    if (!collection) return;

    try {
      const validKind = KINDS.find((kind) => kind === requestedKind);
      const counts = validKind ? [] : (await fetchDuplicates(collection, { page_size: 1 })).counts;

      /** @param {(kindCount: Rest.KindCount) => unknown} predicate */
      const findKind = (predicate) =>
        KINDS.find((kind) => counts.some((kindCount) => kindCount.kind === kind && predicate(kindCount)));
      const kind =
        validKind ??
        findKind((kindCount) => kindCount.image_count > kindCount.hidden_count) ??
        findKind((kindCount) => kindCount.image_count) ??
        'identical';
      if (generation !== this.generation) return;

      if (this.list) this.list.isDiscarded = true;
      this.list = new DuplicateGroupList(collection, kind, this.unresolvedCheckbox.checked);
      await this.review.show(this.list, 0);
      if (generation === this.generation) this.#render();
    } catch (error) {
      if (generation === this.generation) this.#showError(/** @type {Error} */ (error).message);
    }
  }

  #render(counts = nonNull(this.list).counts) {
    /** @param {string} kind */
    const countFor = (kind) =>
      counts.find((kindCount) => kindCount.kind === kind) ?? { image_count: 0, hidden_count: 0 };
    const duplicateCount = ['identical', 'same_image', 'part_of'].reduce(
      (sum, kind) => sum + countFor(kind).image_count,
      0,
    );
    const isEmpty = !counts.some(({ image_count: total }) => total);
    // Skip the empty state while there is a decision to undo, even if no duplicates are left.
    this.root.className = isEmpty && !this.undoStack.length ? 'no-duplicates' : '';
    this.scan.updateButton(!this.#isShowingGroups);
    this.scan.root.hidden = !this.collection;

    const needsFirstScan = isEmpty && this.scan.job?.state !== 'done';
    const countTitle = duplicateCount ? pluralize(duplicateCount, 'duplicate') : 'No duplicates';
    setText(this.title, needsFirstScan ? 'Review duplicates' : countTitle);

    setText(
      this.subtitle,
      needsFirstScan
        ? `Omma finds duplicates, even if they are resized, rotated or cropped, and suggests which to keep. ${SAFETY_NOTE}`
        : SAFETY_NOTE,
    );

    if (!this.collection) return;

    const { kind } = nonNull(this.list);
    for (const [i, tab] of this.tabs.entries()) {
      const { image_count: total, hidden_count: hiddenCount } = countFor(KINDS[i]);
      tab.ariaCurrent = KINDS[i] === kind ? 'page' : null;
      setText($('b', tab), formatNumber(total));
      setText($('small', tab), hiddenCount ? `${formatNumber(hiddenCount)} hidden` : '');
    }

    setText(this.kindDescription, KIND_LABELS[kind].description);
    const { image_count: total, hidden_count: hiddenCount } = countFor(kind);
    Object.assign(this.bulkButtons.hide, {
      textContent: 'Hide all duplicates',
      hidden: kind === 'similar_shot',
      ariaDisabled: total === hiddenCount,
    });
    // "Unhide all" stays enabled even if `hiddenCount` is 0. That count omits the first image of each group, with which
    // the others were compared, and that image may be hidden too.
    Object.assign(this.bulkButtons.unhide, { textContent: 'Unhide all', ariaDisabled: !total });
  }

  async #onScanEnd() {
    this.onChange();
    await this.#load(this.#isShowingGroups ? this.list?.kind : null);
    announce(`${this.title.textContent}. ${this.scan.status.textContent}`.trim());
  }

  /** @param {string} message */
  #showError(message) {
    this.errorMessage.textContent = message;
    this.errorMessage.hidden = !message;
    // If the error message has scrolled out of view, show it as a toast too.
    if (message && this.errorMessage.getBoundingClientRect().top < HEADER_HEIGHT_PIXELS) showToast(message);
  }

  /**
   * @param {string} description
   * @param {() => Promise<void>} work
   */
  async #runAction(description, work) {
    if (this.isBusy) return;
    this.isBusy = true;
    this.#showError('');
    document.body.classList.add('busy');
    await work().catch((error) => this.#showError(describeError(error, description)));
    document.body.classList.remove('busy');
    this.isBusy = false;
    if (this.collection && this.#isShowingGroups) this.#render();
  }

  /**
   * Reports a change to the user, and pushes `undo` onto the undo stack.
   * @param {string} message
   * @param {Undo} [undo]
   */
  #recordChange(message, undo) {
    if (undo) this.undoStack = [...this.undoStack.slice(1 - MAX_UNDO_STEPS), undo];
    this.#setLastAction(message);
    if (!message) return;
    announce(message);
    this.onChange();
  }

  /**
   * Shows `message` in the status line, and enables the Undo button only if there is something to undo.
   * @param {string} message
   */
  #setLastAction(message) {
    this.review.buttons.undo.ariaDisabled = `${!this.undoStack.length}`;
    setText(this.lastAction, message);
  }

  #undo() {
    if (!this.undoStack.length) return;
    this.#runAction('undo this', async () => {
      const undo = nonNull(this.undoStack.at(-1));
      const isUpToDate = await undo();
      if (!isUpToDate) await this.#load(this.list?.kind);
      this.undoStack.pop();
      this.#recordChange('Undone.');
    });
  }

  /**
   * Starts a duplicate scan. Undoing a "Not duplicates" decision needs a scan to put the images back into one group.
   * Returns true, which tells `#undo` not to reload the list: the list is reloaded when the scan ends.
   */
  async #rescan() {
    await this.scan.start();
    return true;
  }

  /**
   * Hides or unhides all duplicates of the current kind. A second click stops the operation.
   * @param {'hide' | 'unhide'} action
   */
  #applyToAll(action) {
    const list = nonNull(this.list);
    const button = this.bulkButtons[action];
    if (this.isBusy) {
      this.isStopRequested = true;
      return;
    }

    this.isStopRequested = false;
    if (button.ariaDisabled === 'true') return;
    this.#runAction(action === 'hide' ? 'hide images' : 'unhide images', async () => {
      /** @type {string[]} */
      const ids = [];
      const message = () =>
        action === 'hide' ? `Hid ${pluralize(ids.length, 'image')}.` : `${pluralize(ids.length, 'image')} unhidden.`;

      /** @param {string[]} batch */
      const onProgress = (batch) => {
        ids.push(...batch);
        setText(this.lastAction, message());
        setText(button, 'Stop');
      };

      try {
        await list.applyToAll(action, onProgress, () => this.isStopRequested);
        if (!ids.length) this.#recordChange('Nothing to change.');
      } finally {
        if (ids.length) {
          this.#recordChange(message(), () => list.applyInBatches(action === 'hide' ? 'unhide' : 'hide', ids));
          await this.#load(this.list?.kind);
        }
      }
    });
  }
}

/**
 * @param {HTMLElement} root
 * @param {() => void} onChange
 */
export const open = (root, onChange) => new DuplicatesView(root, onChange);
