// The view of the duplicates: their classes, what can be done with a whole class, and one group at a time.
import { $, count, el, plural, say, sure, targetOf, write } from './ui.js';
import { Freeing } from './duplicate_freeing.js';
import { Finder } from './duplicate_job.js';
import { GroupList, pageOf, rejection } from './duplicate_list.js';
import { Review } from './duplicate_review.js';

const CLASSES = {
  identical: ['Identical', 'The same file, byte for byte.'],
  same_image: ['Same picture', 'Resized, recompressed, turned, grey, or with a caption.'],
  part_of: ['Part of', 'Cut out of a picture, or pasted into one.'],
  similar_shot: ['Other shots', 'Alike, but no copies. Omma never proposes to hide them.'],
};
const KINDS = /** @type {Rest.DuplicateKind[]} */ (Object.keys(CLASSES));
const SAFE = 'This page touches no file. Hidden pictures are only left out of searches.';
/** Most changes that can be undone. */
const UNDONE = 200;

class DuplicatesView {
  /** @type {Maybe<string>} */ collection = null;
  /** @type {GroupList | null} */ list = null;
  /** @type {Undo[]} */ past = [];
  /** @type {Maybe<string>} */ before;
  busy = false;
  stopped = false;
  turn = 0;
  title = el('h1');
  lead = el('p');
  meaning = el('p');
  last = el('span', { id: 'last' });
  freeing = new Freeing();
  problem = el('p', { className: 'problem', role: 'alert', hidden: true });

  /** `changed()` is called when searches may have other hits.
   * @param {HTMLElement} root @param {() => void} changed */
  constructor(root, changed) {
    this.root = root;
    this.changed = changed;
    this.finder = new Finder({ ended: () => this.#found(), tell: (message) => this.#tell(message) });
    this.review = new Review({ act: (...all) => this.#act(...all), done: (...all) => this.#done(...all), undo: () => this.#undo(), rejoin: () => this.#rejoin() });
    this.tabs = KINDS.map((kind) => el('a', { href: `#/duplicates/${kind}` }, el('b'), ' ', el('span', {}, CLASSES[kind][0]), ' ', el('small')));
    this.open = el('input', { id: 'undecided', type: 'checkbox', checked: true, onchange: () => this.#load(this.list?.kind) });
    this.all = Object.fromEntries(/** @type {const} */ (['hide', 'unhide']).map((how) => [how, el('button', { id: `${how}-all`, className: 'plain', onclick: () => this.#decideAll(how) })]));
    const free = () => this.freeing.show(sure(this.collection)).catch((error) => {
      this.freeing.root.close();
      this.#tell(error.message);
    });
    root.replaceChildren(
      el('div', { className: 'top' }, el('div', {}, this.title, this.lead), el('nav', { 'aria-label': 'Kinds of duplicates' }, ...this.tabs), this.finder.root),
      el('div', { className: 'class' }, this.meaning, el('p', { className: 'acts' }, this.last, this.all.hide, this.all.unhide, el('button', { id: 'free', className: 'plain', onclick: free }, 'Free the disk…'), el('label', {}, this.open, 'Only undecided'))),
      this.problem, this.review.root, this.freeing.root);
    root.className = 'loading';
    addEventListener('keydown', (event) => {
      if (root.hidden || root.className || event.ctrlKey || event.metaKey || event.altKey || targetOf(event).matches('select') || $('dialog[open]:not(#flip)')) return;
      if (this.review.press(event)) event.preventDefault();
    });
  }

  /** Without a `kind`, shows the first class that has something left to hide.
   * @param {string | undefined} collection @param {string} [kind] */
  async show(collection, kind) {
    this.before ??= document.title;
    document.title = 'Duplicates – Omma';
    this.#tell('');
    if (collection !== this.collection) {
      Object.assign(this, { collection, past: [] });
      this.root.className = 'loading';
      this.#done('');
      await this.finder.follow(collection);
    }
    if (collection) await this.#load(kind);
    else this.#draw([]);
  }

  leave() {
    if (this.before && document.title.startsWith('Duplicates')) document.title = this.before;
    Object.assign(this, { collection: null, before: null, turn: this.turn + 1, stopped: true });
    this.finder.follow(null);
    this.review.flip.root.close();
    this.freeing.root.close();
  }

  /** @param {Maybe<string>} wanted */
  async #load(wanted) {
    const { collection } = this;
    const mine = ++this.turn;
    if (!collection) return;
    try {
      const named = KINDS.find((kind) => kind === wanted);
      const counts = named ? [] : (await pageOf(collection, { page_size: 1 })).counts;
      /** @param {(one: Rest.KindCount) => unknown} isFit */
      const first = (isFit) => KINDS.find((kind) => counts.some((one) => one.kind === kind && isFit(one)));
      const kind = named ?? first((one) => one.image_count > one.hidden_count) ?? first((one) => one.image_count) ?? 'identical';
      if (mine !== this.turn) return;
      if (this.list) this.list.dropped = true;
      this.list = new GroupList(collection, kind, this.open.checked);
      await this.review.show(this.list, 0);
      if (mine === this.turn) this.#draw();
    } catch (error) {
      if (mine === this.turn) this.#tell(/** @type {Error} */ (error).message);
    }
  }

  #draw(counts = sure(this.list).counts) {
    /** @param {string} kind */
    const of = (kind) => counts.find((one) => one.kind === kind) ?? { image_count: 0, hidden_count: 0 };
    const copies = ['identical', 'same_image', 'part_of'].reduce((sum, kind) => sum + of(kind).image_count, 0);
    const isEmpty = !counts.some(({ image_count: n }) => n);
    // The last decision may have emptied the lists, and can still be undone.
    this.root.className = isEmpty && !this.past.length ? 'none' : '';
    this.finder.invite(Boolean(this.root.className));
    this.finder.root.hidden = !this.collection;
    const isNew = isEmpty && this.finder.job?.state !== 'done';
    write(this.title, isNew ? 'Which pictures are here twice?' : copies ? plural(copies, 'duplicate') : 'No duplicates');
    write(this.lead, isNew ? `Omma finds copies, even if they are smaller, turned or cropped, and proposes which to keep. ${SAFE}` : SAFE);
    if (!this.collection) return;
    const { kind } = sure(this.list);
    for (const [i, tab] of this.tabs.entries()) {
      const { image_count: n, hidden_count: hidden } = of(KINDS[i]);
      tab.ariaCurrent = KINDS[i] === kind ? 'page' : null;
      write($('b', tab), count(n));
      write($('small', tab), hidden ? `${count(hidden)} hidden` : '');
    }
    write(this.meaning, CLASSES[kind][1]);
    const { image_count: n, hidden_count: hidden } = of(kind);
    Object.assign(this.all.hide, { textContent: 'Hide all that are spare', hidden: kind === 'similar_shot', ariaDisabled: n === hidden });
    Object.assign(this.all.unhide, { textContent: 'Show all again', ariaDisabled: !hidden });
  }

  async #found() {
    this.changed();
    await this.#load(this.root.className ? null : this.list?.kind);
    say(`${this.title.textContent}. ${this.finder.words.textContent}`.trim());
  }

  /** @param {string} message */
  #tell(message) {
    Object.assign(this.problem, { textContent: message, hidden: !message });
    if (message && this.problem.getBoundingClientRect().top < 60) say(message, { shown: true });
  }

  /** @param {string} what @param {() => Promise<void>} work */
  async #act(what, work) {
    if (this.busy) return;
    this.busy = true;
    this.#tell('');
    document.body.classList.add('busy');
    await work().catch((error) => this.#tell(rejection(error, what)));
    document.body.classList.remove('busy');
    this.busy = false;
    if (this.collection && !this.root.className) this.#draw();
  }

  /** Notes a change. `undo()` takes it back, and returns whether the page is up to date then.
   * @param {string} words @param {Undo} [undo] */
  #done(words, undo) {
    if (undo) this.past = [...this.past.slice(1 - UNDONE), undo];
    this.review.buttons.u.ariaDisabled = `${!this.past.length}`;
    write(this.last, words);
    if (!words) return;
    say(words);
    this.changed();
  }

  #undo() {
    if (!this.past.length) return;
    this.#act('undo this', async () => {
      if (!(await sure(this.past.at(-1))())) await this.#load(this.list?.kind);
      this.past.pop();
      this.#done('Undone.');
    });
  }

  /** Only a job puts images into groups. */
  async #rejoin() {
    await this.finder.start();
    return true;
  }

  /** A second click stops it.
   * @param {'hide' | 'unhide'} how */
  #decideAll(how) {
    const [list, button] = [sure(this.list), this.all[how]];
    this.stopped = this.busy;
    if (button.ariaDisabled === 'true') return;
    this.#act(how === 'hide' ? 'hide pictures' : 'show pictures again', async () => {
      /** @type {string[]} */ const ids = [];
      const words = () => (how === 'hide' ? `Hid ${plural(ids.length, 'picture')}.` : `${plural(ids.length, 'picture')} shown again.`);
      /** @param {string[]} some */
      const tell = (some) => {
        ids.push(...some);
        write(this.last, words());
        write(button, 'Stop');
      };
      try {
        await list.decideAll(how, tell, () => this.stopped);
        if (!ids.length) this.#done('Nothing is left for that.');
      } finally {
        if (ids.length) this.#done(words(), () => list.decideMany(how === 'hide' ? 'unhide' : 'hide', ids));
        if (ids.length) await this.#load(this.list?.kind);
      }
    });
  }
}

/** @param {HTMLElement} root @param {() => void} changed */
export const open = (root, changed) => new DuplicatesView(root, changed);
