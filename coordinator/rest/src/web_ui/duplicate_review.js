// Reviews duplicate groups one at a time, with buttons or keyboard shortcuts.
//
// The kept copy is the best image of a group, with which the other images are compared. Hiding an image excludes it
// from searches without deleting it.
import { getCards, highlightCard, keepButtonLabel, renderCards } from './duplicate_cards.js';
import { CompareDialog } from './duplicate_compare.js';
import {
  applyDecision,
  findKeptCopy,
  isHidden,
  isUnresolved,
  buildKeepDecision,
  notDuplicateIds,
  buildToggleDecision,
  buildUndoDecision,
} from './duplicate_group.js';
import { shortcutButton } from './shortcut_button.js';
import { $, el, formatNumber, nonNull, pluralize, setText, showToast } from './ui.js';

const HEADER_CLEARANCE_PIXELS = 70;
/** The next group's thumbnails are preloaded only if it has fewer images than this. */
const PRELOAD_GROUP_SIZE_LIMIT = 30;

/** @import { DuplicateGroupList } from './duplicate_list.js' */

export class GroupReviewPanel {
  /** @type {DuplicateGroupList | null} */
  list = null;
  /** @type {DuplicateGroup | null} */
  group = null;
  /** @type {Rest.Duplicate | undefined} */
  selected;
  index = 0;
  /** Incremented to invalidate asynchronous work that is still in progress. */
  generation = 0;
  body = el('div', { className: 'group', tabIndex: -1 });
  positionLabel = el('span', { id: 'group-position' });

  /**
   * `runAction` runs one change at a time, `recordChange` adds it to the undo stack, and `undo` reverts the last one.
   * `rescan` starts a duplicate scan, which regroups images after the user undoes "Not duplicates".
   * @param {{
   *   runAction(description: string, work: () => Promise<void>): void,
   *   recordChange(message: string, undo: Undo): void,
   *   undo(): void,
   *   rescan: Undo,
   * }} actions
   */
  constructor({ runAction, recordChange, undo, rescan }) {
    this.runAction = runAction;
    this.recordChange = recordChange;
    this.rescan = rescan;
    this.compareDialog = new CompareDialog((image) => this.#keep(image));
    /** @type {Record<string, () => void>} */
    this.shortcuts = {
      k: () => this.#keep(nonNull(this.selected)),
      h: () => this.#toggleHidden(),
      x: () => this.#markNotDuplicates(),
      f: () => this.#compare(),
      u: undo,
      p: () => this.#stepGroup(-1),
      n: () => this.#stepGroup(1),
      arrowleft: () => this.#moveSelection(-1),
      arrowright: () => this.#moveSelection(1),
    };

    const { shortcuts } = this;
    /** @type {Record<string, HTMLButtonElement>} */
    this.buttons = {
      keep: shortcutButton('K', 'Keep', shortcuts.k, 'key primary'),
      compare: shortcutButton('F', 'Compare', shortcuts.f),
      hide: shortcutButton('H', 'Hide', shortcuts.h),
      notDuplicates: shortcutButton('X', 'Not duplicates', shortcuts.x),
      undo: shortcutButton('U', 'Undo', shortcuts.u),
      previous: shortcutButton('P', 'Previous', shortcuts.p),
      next: shortcutButton('N', 'Next', shortcuts.n),
    };

    const { buttons } = this;
    this.root = el(
      'section',
      { className: 'review', 'aria-label': 'Duplicate group' },
      this.body,
      el(
        'div',
        { className: 'toolbar' },
        el(
          'p',
          {},
          buttons.keep,
          el('span', { className: 'key arrows' }, el('kbd', {}, '←'), el('kbd', {}, '→'), 'Select'),
          buttons.compare,
          buttons.hide,
          buttons.notDuplicates,
        ),
        el('p', {}, buttons.undo, buttons.previous, this.positionLabel, buttons.next),
      ),
      this.compareDialog.root,
    );
  }

  /**
   * Handles a key press, and returns whether it was a shortcut.
   * @param {KeyboardEvent} event
   */
  handleKey({ key, repeat }) {
    const action = /** @type {Maybe<() => void>} */ (
      (this.compareDialog.root.open ? this.compareDialog : this).shortcuts[key.toLowerCase()]
    );
    if (action && !this.root.contains(document.activeElement)) this.body.focus({ preventScroll: true });
    // Ignore key repeat for K (keep), H (hide), X (not duplicates) and U (undo), so that holding a key does not change
    // groups that the user has not seen.
    if (action && !(repeat && /^[khxu]$/i.test(key))) action();
    return Boolean(action);
  }

  /**
   * Shows the group at `index`, or the end of the list. Selects the image `id`, or the kept copy by default.
   * @param {DuplicateGroupList} list
   * @param {number} index
   * @param {Maybe<string>} [id]
   */
  async show(list, index, id) {
    const generation = ++this.generation;
    const group = await list.get(index);
    const hasDuplicates = group !== undefined && group.images.length > 1;
    const content = hasDuplicates
      ? await renderCards(list.collection, group, list.kind, (image) => this.#select(image))
      : this.#renderEmptyState(list, group);
    if (generation !== this.generation) return;

    const hadFocus = document.activeElement === document.body || this.body.contains(document.activeElement);
    if (index !== this.index) {
      scrollTo({ top: Math.min(scrollY, this.root.offsetTop - HEADER_CLEARANCE_PIXELS), behavior: 'instant' });
    }
    this.list = list;
    this.index = index;
    this.group = hasDuplicates ? group : null;
    this.body.replaceChildren(content);
    setText(
      this.positionLabel,
      group ? `${formatNumber(index + 1)} of ${formatNumber(list.groups.length)}${list.hasMore ? '+' : ''}` : '',
    );

    this.#setEnabled({
      previous: index > 0,
      next: group,
      keep: hasDuplicates,
      compare: hasDuplicates,
      hide: hasDuplicates,
      notDuplicates: hasDuplicates,
    });
    if (hasDuplicates) {
      this.#select(group.images.find((image) => image.id === id) ?? findKeptCopy(group), { focus: false });
    }
    if (hadFocus) ($('[aria-pressed=true]', content) ?? this.body).focus({ preventScroll: true });

    // Preload the next group.
    list.get(index + 1).then(
      (next) =>
        next && next.images.length < PRELOAD_GROUP_SIZE_LIMIT ? renderCards(list.collection, next, list.kind) : null,
      () => {},
    );
  }

  /**
   * @param {DuplicateGroupList} list
   * @param {DuplicateGroup} [group]
   */
  #renderEmptyState({ groups, kind, unresolvedOnly, counts }, group) {
    const unresolvedCount = groups.filter((item) => isUnresolved(item, kind)).length;
    const isEmpty = !counts.some((item) => item.kind === kind && item.image_count);

    /**
     * @param {string} title
     * @param {string} text
     */
    const message = (title, text) => el('div', { className: 'placeholder' }, el('h2', {}, title), el('p', {}, text));

    if (group) return message('Marked as not duplicates', 'These images will not be grouped again.');
    if (unresolvedCount) {
      return message('No more groups', `${pluralize(unresolvedCount, 'group is', 'groups are')} still unresolved.`);
    }
    if (isEmpty) return message('No duplicates of this kind', '');
    return message('All resolved', unresolvedOnly ? 'Uncheck “Unresolved only” to see them again.' : '');
  }

  /**
   * Enables or disables buttons with `aria-disabled`, because a disabled button would lose the focus.
   * @param {Record<string, unknown>} enabledByName
   */
  #setEnabled(enabledByName) {
    for (const [name, isEnabled] of Object.entries(enabledByName)) this.buttons[name].ariaDisabled = `${!isEnabled}`;
  }

  /** @param {Rest.Duplicate} selected */
  #select(selected, { focus = true } = {}) {
    const { buttons } = this;
    const group = nonNull(this.group);
    this.selected = selected;
    const button = highlightCard(this.body.children[0], group, selected);
    if (focus) button?.focus();

    // The second child of each button is its label, which follows the shortcut key.
    setText(buttons.keep.children[1], keepButtonLabel(group, selected));
    const keepLabel = isHidden(selected) ? 'Unhide' : 'Also keep';
    setText(buttons.hide.children[1], selected.keep ? 'Hide this' : keepLabel);
    setText(
      buttons.notDuplicates.children[1],
      notDuplicateIds(group, selected).length < group.images.length ? 'Not a duplicate' : 'Not duplicates',
    );
    this.#setEnabled({ hide: buildToggleDecision(group, selected) });
  }

  get #images() {
    return getCards(this.body.children[0]).map(({ image }) => image);
  }

  /** @param {number} direction */
  #moveSelection(direction) {
    if (!this.group) return;
    const images = this.#images;
    this.#select(nonNull(images.at((images.indexOf(nonNull(this.selected)) + direction) % images.length)));
  }

  /** @param {number} direction */
  #stepGroup(direction) {
    if (this.buttons[direction < 0 ? 'previous' : 'next'].ariaDisabled === 'false') {
      this.runAction('view this group', () => this.show(nonNull(this.list), this.index + direction));
    }
  }

  #compare() {
    if (!this.group) return;
    const keptCopy = findKeptCopy(this.group);
    this.compareDialog.show(
      nonNull(this.list).collection,
      this.group,
      keptCopy,
      nonNull(this.selected === keptCopy ? this.#images.find((image) => image !== keptCopy) : this.selected),
    );
  }

  /** @param {Rest.Duplicate} image */
  #keep(image) {
    if (!this.group) return;
    this.compareDialog.root.close();
    const decision = buildKeepDecision(this.group, image);
    this.#decide(decision, `Kept ${formatNumber(decision.keep.length)}, hid ${formatNumber(decision.hide.length)}.`, {
      advance: true,
    });
  }

  #toggleHidden() {
    if (!this.group || !this.selected) return;
    const decision = buildToggleDecision(this.group, this.selected);
    if (decision) this.#decide(decision, `${this.selected.keep ? 'Hid' : 'Kept'} 1 image.`, { advance: false });
    else showToast('You cannot hide the last copy. Keep another one first.');
  }

  #markNotDuplicates() {
    if (!this.group || !this.selected) return;
    const ids = notDuplicateIds(this.group, this.selected);
    const isWholeGroup = ids.length === this.group.images.length;
    this.#decide(
      { not_duplicates: [{ ids }] },
      isWholeGroup ? 'Marked as not duplicates.' : 'Marked as not a duplicate.',
      { advance: isWholeGroup },
    );
  }

  /**
   * Saves a decision. If `advance` is set, moves on to the next group.
   * @param {UserDecision} decision
   * @param {string} message
   * @param {{ advance: boolean }} options
   */
  #decide(decision, message, { advance }) {
    const list = nonNull(this.list);
    const group = nonNull(this.group);
    const { id } = nonNull(this.selected);
    const { index } = this;
    const { images } = group;
    this.runAction('resolve duplicates', async () => {
      await list.decide(decision);
      list.replaceImages(group, applyDecision(images, decision));
      // The undo callback returns whether the view is up to date. If it is not, the caller reloads the list.
      this.recordChange(message, async () => {
        await list.decide(buildUndoDecision(images, decision));
        if (decision.not_duplicates) return this.rescan();
        if (list !== this.list) return false;
        list.replaceImages(group, images);
        await this.show(list, index, id);
        return true;
      });
      if (list !== this.list) return;
      if (advance) await this.show(list, index + 1);
      else await this.show(list, index, id);
    });
  }
}
