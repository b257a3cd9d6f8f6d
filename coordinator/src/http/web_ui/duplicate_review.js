// Reviews duplicate groups one at a time, with buttons or keyboard shortcuts.
import { getCards, highlightCard, renderCards } from './duplicate_cards.js';
import { CompareDialog, shortcutButton } from './duplicate_compare.js';
import {
  applyDecision,
  findKeptCopy,
  isHidden,
  isUnresolved,
  keepDecision,
  notDuplicateIds,
  toggleDecision,
  undoDecision,
} from './duplicate_group.js';
import { $, el, formatNumber, nonNull, plural, setText, showToast } from './ui.js';

/** @import { GroupList } from './duplicate_list.js' */

export class Review {
  /** @type {GroupList | null} */
  list = null;
  /** @type {Group | null} */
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
   * `rescan` starts a scan, which restores images that were removed from their groups.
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
    this.keys = {
      k: () => this.#keep(nonNull(this.selected)),
      h: () => this.#toggle(),
      x: () => this.#markNotDuplicates(),
      f: () => this.#compare(),
      u: undo,
      p: () => this.#stepGroup(-1),
      n: () => this.#stepGroup(1),
      arrowleft: () => this.#moveSelection(-1),
      arrowright: () => this.#moveSelection(1),
    };

    const labels = { k: 'Keep', f: 'Compare', h: 'Hide', x: 'Not duplicates', u: 'Undo', p: 'Previous', n: 'Next' };
    this.buttons = Object.fromEntries(
      Object.entries(labels).map(([key, text]) => [
        key,
        shortcutButton(key.toUpperCase(), text, this.keys[key], key === 'k' ? 'key primary' : 'key'),
      ]),
    );

    const { k, f, h, x, u, p, n } = this.buttons;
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
          k,
          el('span', { className: 'key arrows' }, el('kbd', {}, '←'), el('kbd', {}, '→'), 'Select'),
          f,
          h,
          x,
        ),
        el('p', {}, u, p, this.positionLabel, n),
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
      (this.compareDialog.root.open ? this.compareDialog : this).keys[key.toLowerCase()]
    );
    if (action && !this.root.contains(document.activeElement)) this.body.focus({ preventScroll: true });
    // Ignore key repeat for decisions, so that holding a key does not resolve groups that the user has not seen.
    if (action && !(repeat && /^[khxu]$/i.test(key))) action();
    return Boolean(action);
  }

  /**
   * Shows the group at `index`, or the end of the list. Selects the image `id`, or the kept copy by default.
   * @param {GroupList} list
   * @param {number} index
   * @param {Maybe<string>} [id]
   */
  async show(list, index, id) {
    const generation = ++this.generation;
    const group = await list.get(index);
    const isGroup = group !== undefined && group.images.length > 1;
    const content = isGroup
      ? await renderCards(list.collection, group, list.kind, (image) => this.#select(image))
      : this.#renderEmptyState(list, group);
    if (generation !== this.generation) return;

    const hadFocus = document.activeElement === document.body || this.body.contains(document.activeElement);
    if (index !== this.index) scrollTo({ top: Math.min(scrollY, this.root.offsetTop - 70), behavior: 'instant' });
    this.list = list;
    this.index = index;
    this.group = isGroup ? group : null;
    this.body.replaceChildren(content);
    setText(
      this.positionLabel,
      group ? `${formatNumber(index + 1)} of ${formatNumber(list.groups.length)}${list.hasMore ? '+' : ''}` : '',
    );

    this.#setEnabled({ p: index > 0, n: group, k: isGroup, f: isGroup, h: isGroup, x: isGroup });
    if (isGroup) this.#select(group.images.find((image) => image.id === id) ?? findKeptCopy(group), false);
    if (hadFocus) ($('[aria-pressed=true]', content) ?? this.body).focus({ preventScroll: true });

    // Preload the next group.
    list.get(index + 1).then(
      (next) => (next && next.images.length < 30 ? renderCards(list.collection, next, list.kind) : null),
      () => {},
    );
  }

  /**
   * @param {GroupList} list
   * @param {Group} [group]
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
      return message('No more groups', `${plural(unresolvedCount, 'group is', 'groups are')} still unresolved.`);
    }
    if (isEmpty) return message('No duplicates of this kind', '');
    return message('All resolved', unresolvedOnly ? 'Uncheck “Unresolved only” to see them again.' : '');
  }

  /**
   * Enables or disables buttons with `aria-disabled`, because a disabled button would lose the focus.
   * @param {Record<string, unknown>} enabledByKey
   */
  #setEnabled(enabledByKey) {
    for (const [key, isEnabled] of Object.entries(enabledByKey)) this.buttons[key].ariaDisabled = `${!isEnabled}`;
  }

  /** @param {Rest.Duplicate} selected */
  #select(selected, focus = true) {
    const { buttons } = this;
    const group = nonNull(this.group);
    this.selected = selected;
    const button = highlightCard(this.body.children[0], group, selected);
    if (focus) button?.focus();

    const hideCount = keepDecision(group, selected).hide.length;
    setText(buttons.k.children[1], hideCount ? `Keep this, hide ${formatNumber(hideCount)}` : 'Keep all');
    const keepLabel = isHidden(selected) ? 'Unhide' : 'Also keep';
    setText(buttons.h.children[1], selected.keep ? 'Hide this' : keepLabel);
    setText(
      buttons.x.children[1],
      notDuplicateIds(group, selected).length < group.images.length ? 'Not a duplicate' : 'Not duplicates',
    );
    this.#setEnabled({ h: toggleDecision(group, selected) });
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
    if (this.buttons[direction < 0 ? 'p' : 'n'].ariaDisabled === 'false') {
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
    const decision = keepDecision(this.group, image);
    this.#decide(decision, `Kept ${formatNumber(decision.keep.length)}, hid ${formatNumber(decision.hide.length)}.`, 1);
  }

  #toggle() {
    if (!this.group || !this.selected) return;
    const decision = toggleDecision(this.group, this.selected);
    if (decision) this.#decide(decision, `${this.selected.keep ? 'Hid' : 'Kept'} 1 image.`, 0);
    else showToast('You cannot hide the last copy. Keep another one first.');
  }

  #markNotDuplicates() {
    if (!this.group || !this.selected) return;
    const ids = notDuplicateIds(this.group, this.selected);
    const isWholeGroup = ids.length === this.group.images.length;
    this.#decide(
      { not_duplicates: [{ ids }] },
      isWholeGroup ? 'Marked as not duplicates.' : 'Marked as not a duplicate.',
      Number(isWholeGroup),
    );
  }

  /**
   * Saves a decision, and then advances by `advanceBy` groups.
   * @param {Decision} decision
   * @param {string} message
   * @param {number} advanceBy
   */
  #decide(decision, message, advanceBy) {
    const list = nonNull(this.list);
    const group = nonNull(this.group);
    const { id } = nonNull(this.selected);
    const { index } = this;
    const { images } = group;
    this.runAction('resolve duplicates', async () => {
      await list.decide(decision);
      list.replaceImages(group, applyDecision(images, decision));
      this.recordChange(message, async () => {
        await list.decide(undoDecision(images, decision));
        if (decision.not_duplicates) return this.rescan();
        if (list !== this.list) return false;
        list.replaceImages(group, images);
        await this.show(list, index, id);
        return true;
      });
      if (list === this.list) await this.show(list, index + advanceBy, advanceBy ? null : id);
    });
  }
}
