// Goes through the groups of a list, one at a time, by keys or buttons.
import { $, count, el, plural, say, sure, write } from './ui.js';
import { cards, cardsOf, mark } from './duplicate_cards.js';
import { Flip, keyed } from './duplicate_flip.js';
import { after, isHidden, isOpen, keeperOf, keeping, parting, toggling, undoing } from './duplicate_group.js';

/** @import { GroupList } from './duplicate_list.js' */

export class Review {
  /** @type {GroupList | null} */ list = null;
  /** @type {Group | null} */ group = null;
  /** @type {Rest.Duplicate | undefined} */ chosen;
  place = 0;
  turn = 0;
  body = el('div', { className: 'group', tabIndex: -1 });
  where = el('span', { id: 'where' });

  /** `act(what, work)` runs one change at a time, `done(words, undo)` notes it, `undo()` takes the last one back.
   * `rejoin()` brings back the images that have left their groups.
   * @param {{ act(what: string, work: () => Promise<void>): void, done(words: string, undo: Undo): void, undo(): void, rejoin: Undo }} actions */
  constructor({ act, done, undo, rejoin }) {
    this.act = act;
    this.done = done;
    this.rejoin = rejoin;
    this.flip = new Flip((image) => this.#keep(image));
    /** @type {Record<string, () => void>} */
    this.keys = {
      k: () => this.#keep(sure(this.chosen)), h: () => this.#toggle(), x: () => this.#part(), f: () => this.#compare(), u: undo,
      p: () => this.#step(-1), n: () => this.#step(1), arrowleft: () => this.#move(-1), arrowright: () => this.#move(1),
    };
    const texts = { k: 'Keep', f: 'Flip', h: 'Hide', x: 'No duplicates', u: 'Undo', p: 'Previous', n: 'Next' };
    this.buttons = Object.fromEntries(Object.entries(texts).map(([key, text]) => [key, keyed(key.toUpperCase(), text, this.keys[key], key === 'k' ? 'key main' : 'key')]));
    const { k, f, h, x, u, p, n } = this.buttons;
    this.root = el('section', { className: 'review', 'aria-label': 'One group' }, this.body,
      el('div', { className: 'keys' },
        el('p', {}, k, el('span', { className: 'key arrows' }, el('kbd', {}, '←'), el('kbd', {}, '→'), 'Choose'), f, h, x),
        el('p', {}, u, p, this.where, n)),
      this.flip.root);
  }

  /** Handles a key; false if it has no meaning here.
   * @param {KeyboardEvent} event */
  press({ key, repeat }) {
    const action = /** @type {Maybe<() => void>} */ ((this.flip.root.open ? this.flip : this).keys[key.toLowerCase()]);
    if (action && !this.root.contains(document.activeElement)) this.body.focus({ preventScroll: true });
    // A key that is held down must not decide about groups that nobody has seen.
    if (action && !(repeat && /^[khxu]$/i.test(key))) action();
    return Boolean(action);
  }

  /** Shows the group at a place of a list, or the end of the list. `id`: the image to choose, if not the keeper.
   * @param {GroupList} list @param {number} place @param {Maybe<string>} [id] */
  async show(list, place, id) {
    const mine = ++this.turn;
    const group = await list.get(place);
    const isGroup = group !== undefined && group.images.length > 1;
    const shown = isGroup ? await cards(list.collection, group, list.kind, (image) => this.#choose(image)) : this.#nothing(list, group);
    if (mine !== this.turn) return;
    const hadFocus = document.activeElement === document.body || this.body.contains(document.activeElement);
    if (place !== this.place) scrollTo({ top: Math.min(scrollY, this.root.offsetTop - 70), behavior: 'instant' });
    Object.assign(this, { list, place, group: isGroup ? group : null });
    this.body.replaceChildren(shown);
    write(this.where, group ? `${count(place + 1)} of ${count(list.groups.length)}${list.more ? '+' : ''}` : '');
    this.#allow({ p: place > 0, n: group, k: isGroup, f: isGroup, h: isGroup, x: isGroup });
    if (isGroup) this.#choose(group.images.find((image) => image.id === id) ?? keeperOf(group), false);
    if (hadFocus) ($('[aria-pressed=true]', shown) ?? this.body).focus({ preventScroll: true });
    // The next group is ready before it is asked for.
    list.get(place + 1).then((next) => (next && next.images.length < 30 ? cards(list.collection, next, list.kind) : null), () => {});
  }

  /** @param {GroupList} list @param {Group} [group] */
  #nothing({ groups, kind, onlyOpen, counts }, group) {
    const open = groups.filter((one) => isOpen(one, kind)).length;
    const isEmpty = !counts.some((one) => one.kind === kind && one.image_count);
    const [title, text] = group ? ['These are no duplicates', 'They will not be in one group again.']
      : open ? ['That was the last group', `${plural(open, 'group is', 'groups are')} still undecided.`]
        : isEmpty ? ['None of this kind', ''] : ['All of these are decided', onlyOpen ? 'Untick “Only undecided” to see them again.' : ''];
    return el('div', { className: 'waiting' }, el('h2', {}, title), el('p', {}, text));
  }

  /** A disabled button would lose the focus.
   * @param {Record<string, unknown>} which */
  #allow(which) {
    for (const [key, isAllowed] of Object.entries(which)) this.buttons[key].ariaDisabled = `${!isAllowed}`;
  }

  /** @param {Rest.Duplicate} chosen */
  #choose(chosen, focus = true) {
    const { buttons } = this;
    const group = sure(this.group);
    this.chosen = chosen;
    const button = mark(this.body.children[0], group, chosen);
    if (focus) button?.focus();
    const hidden = keeping(group, chosen).hide.length;
    write(buttons.k.children[1], hidden ? `Keep this, hide ${count(hidden)}` : 'Keep all');
    write(buttons.h.children[1], chosen.keep ? 'Hide this' : isHidden(chosen) ? 'Show again' : 'Keep too');
    write(buttons.x.children[1], parting(group, chosen).length < group.images.length ? 'This is no duplicate' : 'No duplicates');
    this.#allow({ h: toggling(group, chosen) });
  }

  get #images() {
    return cardsOf(this.body.children[0]).map(({ image }) => image);
  }

  /** @param {number} way */
  #move(way) {
    if (!this.group) return;
    const all = this.#images;
    this.#choose(sure(all.at((all.indexOf(sure(this.chosen)) + way) % all.length)));
  }

  /** @param {number} way */
  #step(way) {
    if (this.buttons[way < 0 ? 'p' : 'n'].ariaDisabled === 'false') this.act('see this', () => this.show(sure(this.list), this.place + way));
  }

  #compare() {
    if (!this.group) return;
    const keeper = keeperOf(this.group);
    this.flip.show(sure(this.list).collection, this.group, keeper, sure(this.chosen === keeper ? this.#images.find((image) => image !== keeper) : this.chosen));
  }

  /** @param {Rest.Duplicate} image */
  #keep(image) {
    if (!this.group) return;
    this.flip.root.close();
    const decision = keeping(this.group, image);
    this.#decide(decision, `Kept ${count(decision.keep.length)}, hid ${count(decision.hide.length)}.`, 1);
  }

  #toggle() {
    if (!this.group || !this.chosen) return;
    const decision = toggling(this.group, this.chosen);
    if (decision) this.#decide(decision, `${this.chosen.keep ? 'Hid' : 'Kept'} 1 picture.`, 0);
    else say('One copy stays. Keep another one first.', { shown: true });
  }

  #part() {
    if (!this.group || !this.chosen) return;
    const ids = parting(this.group, this.chosen);
    const isAll = ids.length === this.group.images.length;
    this.#decide({ not_duplicates: [{ ids }] }, isAll ? 'Noted: no duplicates.' : 'Noted: no duplicate.', Number(isAll));
  }

  /** Stores a decision, then goes `way` groups on.
   * @param {Decision} decision @param {string} words @param {number} way */
  #decide(decision, words, way) {
    const [list, group, { id }] = [sure(this.list), sure(this.group), sure(this.chosen)];
    const [{ place }, { images }] = [this, group];
    this.act('decide about duplicates', async () => {
      await list.decide(decision);
      list.change(group, after(images, decision));
      this.done(words, async () => {
        await list.decide(undoing(images, decision));
        if (decision.not_duplicates) return this.rejoin();
        if (list !== this.list) return false;
        list.change(group, images);
        await this.show(list, place, id);
        return true;
      });
      if (list === this.list) await this.show(list, place + way, way ? null : id);
    });
  }
}
