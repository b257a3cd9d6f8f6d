// Reviews duplicate groups one at a time, with buttons or keyboard shortcuts.
//
// The kept copy is the best image of a group, with which the other images are compared. Hiding an image excludes it
// from searches without deleting it.
import { getCards, highlightCard, keepButtonLabel, renderCards } from './duplicate_cards.js';
import { CompareDialog } from './duplicate_compare.js';
import {
  buildKeepDecision,
  buildToggleDecision,
  findKeptCopy,
  isHidden,
  isUnresolved,
  notDuplicateIds,
} from './duplicate_group.js';
import { isNavigationKey, shortcutButton } from './shortcut_button.js';
import { getThumbnail } from './thumbnails.js';
import { $, el, formatNumber, nonNull, pluralize, setText, showToast } from './ui.js';

const HEADER_CLEARANCE_PIXELS = 70;
/** The number of the next group's thumbnails that are preloaded. */
const PRELOAD_COUNT = 30;

/** @import { DuplicateGroupList } from './duplicate_list.js' */

export class GroupReviewPanel {
  /** @type {DuplicateGroupList | null} */
  list = null;
  /**
   * The group on the screen, to which decisions apply.
   * @type {DuplicateGroup | null}
   */
  group = null;
  /** @type {Rest.Duplicate | undefined} */
  selected;
  index = 0;
  /**
   * The cards that are about to replace those on the screen.
   * @type {Promise<HTMLElement> | null}
   */
  pendingCards = null;
  /** The images of the cards on the screen, as JSON. */
  shownImages = '';
  body = el('div', { className: 'group', tabIndex: -1 });
  positionLabel = el('span', { id: 'group-position' });

  /**
   * `decide` stores a decision about the group on the screen, and `step` shows an adjacent group.
   * @param {{
   *   decide(decision: UserDecision, message: string, options: { advance: boolean }): void,
   *   step(direction: number): void,
   *   undo(): void,
   * }} actions
   */
  constructor({ decide, step, undo }) {
    this.decide = decide;
    this.step = step;
    this.compareDialog = new CompareDialog(({ id }) => this.#keep(this.group?.images.find((image) => image.id === id)));
    /** @type {Record<string, () => void>} */
    this.shortcuts = {
      k: () => this.#keep(this.selected),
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
    // Holding a key must not change groups that the user has not seen.
    if (action && (!repeat || isNavigationKey(key))) action();
    return Boolean(action);
  }

  /** The IDs of the group on the screen and of those after it. In a newer list, the first one left takes its place. */
  get upcomingIds() {
    return this.list?.groups.slice(this.index).map(({ group_id: id }) => id) ?? [];
  }

  /**
   * Shows the group at `index`, or the end of the list. Selects the image `id`, or else keeps the selection within the
   * same group, or else selects the kept copy. The list must be loaded that far.
   * @param {DuplicateGroupList} list
   * @param {number} index
   * @param {Maybe<string>} [id]
   */
  async show(list, index, id) {
    const listed = list.groups.at(index);
    const group = listed && listed.images.length > 1 ? listed : null;
    const isSameList = list.collection === this.list?.collection && list.kind === this.list.kind;
    const isSameGroup = isSameList && group !== null && group.group_id === this.group?.group_id;
    const images = JSON.stringify(group?.images ?? []);
    this.list = list;
    this.index = index;
    this.pendingCards = null;
    this.#updateToolbar(list, listed, group !== null);
    for (const image of list.groups[index + 1]?.images.slice(0, PRELOAD_COUNT) ?? []) {
      getThumbnail(list.collection, image.id);
    }

    if (isSameGroup) {
      group.order = this.group?.order;
      if (images === this.shownImages) return;
    } else {
      // Nothing can be decided until the new group is on the screen.
      this.group = null;
      this.compareDialog.root.close();
    }

    const pendingCards = group && renderCards(list.collection, group, list.kind, (image) => this.#select(image));
    this.pendingCards = pendingCards;
    const content = pendingCards ? await pendingCards : this.#renderEmptyState(list, listed);
    if (pendingCards !== this.pendingCards) return;

    const hadFocus = document.activeElement === document.body || this.body.contains(document.activeElement);
    const selectedId = id ?? (isSameGroup ? this.selected?.id : undefined);
    const top = Math.min(scrollY, this.root.offsetTop - HEADER_CLEARANCE_PIXELS);
    if (group && !isSameGroup) scrollTo({ top, behavior: 'instant' });
    this.group = group;
    this.shownImages = images;
    this.body.replaceChildren(content);
    if (group) {
      this.#select(group.images.find((image) => image.id === selectedId) ?? findKeptCopy(group), { focus: false });
    }
    if (hadFocus) ($('[aria-pressed=true]', content) ?? this.body).focus({ preventScroll: true });
  }

  /**
   * @param {DuplicateGroupList} list
   * @param {DuplicateGroup | undefined} group
   * @param {boolean} canDecide
   */
  #updateToolbar({ groups, hasMore }, group, canDecide) {
    const { index } = this;
    const total = `${formatNumber(groups.length)}${hasMore ? '+' : ''}`;
    setText(this.positionLabel, group ? `${formatNumber(index + 1)} of ${total}` : '');
    this.#setEnabled({
      previous: index > 0,
      next: group,
      keep: canDecide,
      compare: canDecide,
      notDuplicates: canDecide,
    });
    if (!canDecide) this.#setEnabled({ hide: false });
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
    const { buttons, group } = this;
    if (!group) return;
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
    if (this.buttons[direction < 0 ? 'previous' : 'next'].ariaDisabled === 'false') this.step(direction);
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

  /** @param {Rest.Duplicate | undefined} image */
  #keep(image) {
    this.compareDialog.root.close();
    if (!this.group || !image) return;
    const decision = buildKeepDecision(this.group, image);
    this.decide(decision, `Kept ${formatNumber(decision.keep.length)}, hid ${formatNumber(decision.hide.length)}.`, {
      advance: true,
    });
  }

  #toggleHidden() {
    if (!this.group || !this.selected) return;
    const decision = buildToggleDecision(this.group, this.selected);
    if (decision) this.decide(decision, `${this.selected.keep ? 'Hid' : 'Kept'} 1 copy.`, { advance: false });
    else showToast('You cannot hide the last copy. Keep another one first.');
  }

  #markNotDuplicates() {
    if (!this.group || !this.selected) return;
    const ids = notDuplicateIds(this.group, this.selected);
    const isWholeGroup = ids.length === this.group.images.length;
    this.decide(
      { not_duplicates: [{ ids }] },
      isWholeGroup ? 'Marked as not duplicates.' : 'Marked as not a duplicate.',
      { advance: isWholeGroup },
    );
  }
}
