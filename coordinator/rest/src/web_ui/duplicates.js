// The duplicates view: a tab for each kind of duplicate, bulk actions, and the review of individual groups.
import { changeAll, undoChangeAll, undoDecision } from './duplicate_changes.js';
import { CleanupDialog } from './duplicate_cleanup.js';
import { applyDecision } from './duplicate_group.js';
import { DuplicateScan } from './duplicate_job.js';
import { DuplicateGroupList, decide, describeError, fetchDuplicates } from './duplicate_list.js';
import { GroupReviewPanel } from './duplicate_review.js';
import { dataVersion, LiveQuery } from './live.js';
import { $, announce, el, eventTarget, formatNumber, nonNull, pluralize, setText, showToast } from './ui.js';
import { UndoHistory } from './undo.js';

const KIND_LABELS = {
  identical: { title: 'Identical', description: 'The same file, byte for byte.' },
  same_image: { title: 'Same image', description: 'Resized, recompressed, rotated, grayscale or captioned.' },
  part_of: { title: 'Cropped', description: 'Cropped from another image, pasted into one, or lacking pages.' },
  similar_shot: {
    title: 'Similar shots',
    description: 'Similar, but not duplicates. Omma never suggests hiding them.',
  },
};

const KINDS = /** @type {Rest.DuplicateKind[]} */ (Object.keys(KIND_LABELS));
const SAFETY_NOTE = 'Hiding an image only removes it from search results. Your files are not changed.';
const MAX_UNDO_STEPS = 200;
const HEADER_HEIGHT_PIXELS = 60;

/**
 * Returns the first kind that has duplicates left to hide, or else the first that has any.
 * @param {Rest.KindCount[]} counts
 */
function mostUrgentKind(counts) {
  /** @param {(count: Rest.KindCount) => unknown} test */
  const findKind = (test) => KINDS.find((kind) => counts.some((count) => count.kind === kind && test(count)));
  return findKind((count) => count.image_count > count.hidden_count) ?? findKind((count) => count.image_count);
}

/** @param {number} count */
const formatCopies = (count) => pluralize(count, 'copy', 'copies');

class DuplicatesView {
  /** @type {Maybe<string>} */
  collection = null;
  /**
   * Unset until the user has chosen a kind, or a scan has found duplicates.
   * @type {Rest.DuplicateKind | undefined}
   */
  kind;
  /** The groups that the user has seen since the list was opened. */
  pinnedIds = /** @type {Set<string>} */ (new Set());
  /**
   * Where the next load puts the review. Without a group, that is the start. If unset, the review stays where it is.
   * @type {{ groupId?: string, imageId?: string } | null}
   */
  destination = null;
  /** @type {UndoHistory<DuplicateStep>} */
  history = new UndoHistory(MAX_UNDO_STEPS);
  isBusy = false;
  isStopRequested = false;
  hasLoadError = false;
  /**
   * The data version of the list. Unset if the list is outdated for another reason.
   * @type {number | undefined}
   */
  version;
  live = new LiveQuery({
    load: (signal) => this.#load(signal),
    onData: (loaded) => {
      if (loaded) this.#showList(loaded);
    },
    onError: (error) => {
      if (error || this.hasLoadError) this.#showError(error?.message ?? '');
      this.hasLoadError = Boolean(error);
    },
  });
  title = el('h1');
  subtitle = el('p');
  kindDescription = el('p');
  lastAction = el('span', { id: 'last-action' });
  cleanupDialog = new CleanupDialog();
  errorMessage = el('p', { className: 'error-message', role: 'alert', hidden: true });

  /** @param {HTMLElement} root */
  constructor(root) {
    this.root = root;
    this.scan = new DuplicateScan({
      onChange: () => this.#onScanChange(),
      showError: (message) => this.#showError(message),
    });
    this.review = new GroupReviewPanel({
      decide: (...args) => this.#decide(...args),
      step: (direction) => this.#step(direction),
      undo: () => this.#undo(),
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
      onchange: () => this.#restart(),
    });

    this.bulkButtons = Object.fromEntries(
      /** @type {const} */ (['hide', 'unhide']).map((action) => [
        action,
        el('button', { id: `${action}-all`, className: 'plain', onclick: () => this.#applyToAll(action) }),
      ]),
    );

    const openCleanup = () => this.cleanupDialog.show(nonNull(this.collection));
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
  show(collection, kind) {
    this.#showError('');
    if (collection !== this.collection || kind !== this.kind) setText(this.lastAction, '');
    if (collection !== this.collection) {
      this.collection = collection;
      this.root.className = 'loading';
      this.scan.update();
    }
    this.kind = KINDS.find((known) => known === kind);
    if (collection) this.#restart();
    else this.#render([]);
  }

  leave() {
    this.collection = null;
    this.isStopRequested = true;
    this.live.stop();
    this.review.compareDialog.root.close();
    this.cleanupDialog.root.close();
  }

  #onScanChange() {
    this.version = undefined;
    if (this.collection && !this.isBusy) this.live.start();
  }

  /** Starts over at the first group, and drops the resolved ones from the list. */
  #restart() {
    this.pinnedIds = new Set();
    this.destination = {};
    if (this.collection && !this.isBusy) this.live.start();
  }

  /** @param {AbortSignal} signal */
  async #load(signal) {
    const { pinnedIds, destination, review } = this;
    const version = dataVersion();
    if (version === this.version && !destination) return null;

    const collection = nonNull(this.collection);
    const { counts } = await fetchDuplicates(collection, { page_size: 1 }, signal);
    const kind = this.kind ?? mostUrgentKind(counts);
    const unresolvedOnly = this.unresolvedCheckbox.checked;
    const list = new DuplicateGroupList({ collection, kind: kind ?? 'identical', counts, unresolvedOnly, pinnedIds });

    await list.get(0, signal);
    let index = 0;
    if (destination?.groupId) index = await list.find([destination.groupId], signal);
    else if (!destination && review.list?.groups.length) index = await list.find(review.upcomingIds, signal);
    // At the end of the list, continue with a group that is new.
    const newIndex = list.groups.findIndex(({ group_id: id }) => !pinnedIds.has(id));
    if (!destination && index === list.groups.length && newIndex >= 0) index = newIndex;
    return { list, index, kind, version };
  }

  /** @param {{ list: DuplicateGroupList, index: number, kind?: Rest.DuplicateKind, version: number }} loaded */
  #showList({ list, index, kind, version }) {
    const { groupId, imageId } = this.destination ?? {};
    // A group that the user has separated returns only when a scan ends.
    if (!groupId || list.groups[index] || !this.scan.isRunning) this.destination = null;
    this.kind = kind;
    this.version = version;
    this.#showGroup(list, index, imageId);
    this.#render(list.counts);
  }

  /**
   * @param {DuplicateGroupList} list
   * @param {number} index
   * @param {string} [imageId]
   */
  #showGroup(list, index, imageId) {
    const group = list.groups.at(index);
    if (group) this.pinnedIds.add(group.group_id);
    return this.review.show(list, index, imageId);
  }

  /** @param {Rest.KindCount[]} counts */
  #render(counts) {
    /** @param {string} kind */
    const countFor = (kind) =>
      counts.find((kindCount) => kindCount.kind === kind) ?? { image_count: 0, hidden_count: 0 };
    const duplicateCount = ['identical', 'same_image', 'part_of'].reduce(
      (sum, kind) => sum + countFor(kind).image_count,
      0,
    );
    const isEmpty = !counts.some(({ image_count: total }) => total);
    // Skip the empty state while there is a decision to undo, even if no duplicates are left.
    this.root.className = isEmpty && !this.history.last ? 'no-duplicates' : '';
    this.scan.updateButton(!this.#isShowingGroups);
    this.scan.root.hidden = !this.collection;

    const needsFirstScan = isEmpty && this.scan.job?.state !== 'done';
    const countTitle = duplicateCount ? pluralize(duplicateCount, 'duplicate') : 'No duplicates';
    const title = needsFirstScan ? 'Review duplicates' : countTitle;
    if (this.title.textContent === 'Review duplicates' && !needsFirstScan) announce(`${title}.`);
    setText(this.title, title);
    this.review.buttons.undo.ariaDisabled = `${!this.history.last}`;

    setText(
      this.subtitle,
      needsFirstScan
        ? `Omma finds duplicates, even if they are resized, rotated or cropped, and suggests which to keep. ${SAFETY_NOTE}`
        : SAFETY_NOTE,
    );

    if (!this.collection) return;

    const { kind } = nonNull(this.review.list);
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
    Object.assign(this.bulkButtons.unhide, { textContent: 'Unhide all', ariaDisabled: !hiddenCount });
  }

  /** @param {string} message */
  #showError(message) {
    this.errorMessage.textContent = message;
    this.errorMessage.hidden = !message;
    // If the error message has scrolled out of view, show it as a toast too.
    if (message && this.errorMessage.getBoundingClientRect().top < HEADER_HEIGHT_PIXELS) showToast(message);
  }

  /**
   * Runs one action at a time. The list is not replaced in the meantime, and is loaded again afterward.
   * @param {string} description
   * @param {() => Promise<void>} work
   */
  async #runAction(description, work) {
    if (this.isBusy) return;
    this.isBusy = true;
    this.live.stop();
    this.#showError('');
    document.body.classList.add('busy');
    await work().catch((error) => this.#showError(describeError(error, description)));
    document.body.classList.remove('busy');
    this.isBusy = false;
    if (this.collection) this.live.start();
  }

  /**
   * Tells the user what has changed, and remembers how to undo it.
   * @param {string} message
   * @param {DuplicateStep} [step]
   */
  #report(message, step) {
    if (step) this.history.push(step);
    this.review.buttons.undo.ariaDisabled = `${!this.history.last}`;
    setText(this.lastAction, message);
    announce(message);
  }

  /** @param {number} direction */
  #step(direction) {
    const list = nonNull(this.review.list);
    const index = this.review.index + direction;
    this.#runAction('view this group', async () => {
      if (this.destination?.groupId) this.destination = null;
      await list.get(index);
      await this.#showGroup(list, index);
    });
  }

  /**
   * Stores a decision about the group on the screen. If `advance` is set, moves on to the next group.
   * @param {UserDecision} decision
   * @param {string} message
   * @param {{ advance: boolean }} options
   */
  #decide(decision, message, { advance }) {
    const list = nonNull(this.review.list);
    const group = nonNull(this.review.group);
    const { index, selected } = this.review;
    const { collection, kind } = list;
    const { images, group_id: groupId } = group;

    const undo = async () => {
      if (decision.not_duplicates) {
        await decide(collection, { reset: decision.not_duplicates[0].ids });
        await this.scan.start();
      } else if (!(await undoDecision({ collection, kind }, images, decision))) {
        return 'Not undone, because someone else has changed this group since.';
      }
      this.#goTo({ collection, kind }, { groupId, imageId: selected?.id });
      return 'Undone.';
    };

    this.#runAction('resolve duplicates', async () => {
      if (this.destination?.groupId) this.destination = null;
      await decide(collection, decision);
      this.#report(message, { collection, undo });
      // Showing the result at once is quicker than loading the list up to this group again.
      list.groups[index] = { ...group, images: applyDecision(images, decision) };
      const nextIndex = advance ? index + 1 : index;
      await list.get(nextIndex);
      await this.#showGroup(list, nextIndex);
    });
  }

  /**
   * Makes the next load show a group of any kind, unless the user has left.
   * @param {{ collection: string, kind: Rest.DuplicateKind }} scope
   * @param {{ groupId?: string, imageId?: string }} destination
   */
  #goTo({ collection, kind }, destination) {
    if (collection !== this.collection) return;
    if (kind !== this.kind) history.replaceState(history.state, '', `#/duplicates/${kind}`);
    if (destination.groupId) this.pinnedIds.add(destination.groupId);
    else this.pinnedIds = new Set();
    this.kind = kind;
    this.destination = destination;
  }

  #undo() {
    const step = this.history.last;
    if (!step) return;
    this.#runAction('undo this', async () => {
      const message = await step.undo();
      this.history.remove(step);
      this.#report(message);
    });
  }

  /**
   * Hides or unhides all duplicates of the current kind. Meanwhile, the same button stops the operation.
   * @param {'hide' | 'unhide'} action
   */
  #applyToAll(action) {
    const button = this.bulkButtons[action];
    this.isStopRequested = this.isBusy;
    if (button.ariaDisabled === 'true') return;

    const { collection, kind } = nonNull(this.review.list);
    /** @type {Set<string>} */
    const ids = new Set();
    const message = () => `${action === 'hide' ? 'Hid' : 'Unhid'} ${formatCopies(ids.size)}.`;
    const undo = async () => {
      const skippedCount = ids.size - (await undoChangeAll({ collection, kind }, action, ids));
      this.#goTo({ collection, kind }, {});
      return skippedCount ? `Undone, except for ${formatCopies(skippedCount)} that changed since.` : 'Undone.';
    };

    this.#runAction(`${action} images`, async () => {
      try {
        for await (const batch of changeAll({ collection, kind }, action)) {
          for (const id of batch) ids.add(id);
          setText(this.lastAction, message());
          setText(button, 'Stop');
          if (this.isStopRequested) break;
        }
        if (!ids.size) this.#report('Nothing to change.');
      } finally {
        if (ids.size) this.#report(message(), { collection, undo });
        if (ids.size && kind === this.kind) this.#restart();
      }
    });
  }
}

/** @param {HTMLElement} root */
export const open = (root) => new DuplicatesView(root);
