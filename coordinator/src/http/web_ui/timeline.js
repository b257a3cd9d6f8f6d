// The timeline: all pictures by their dates. Only the rows near the window exist.
import { periodName } from './dates.js';
import { tellError } from './panel.js';
import { MAX_SELECTED, selection, tooMany } from './selection.js';
import { forgetWaiting, thumbnail } from './thumbnails.js';
import { dress, handleTiles, newTile } from './tiles.js';
import { EDGE, TimelineLayout } from './timeline_layout.js';
import { Scrubber } from './timeline_scrubber.js';
import { TimelineSource } from './timeline_source.js';
import { $, el, pause, plural, present, say, sure } from './ui.js';

/** @typedef {import('./timeline_layout.js').Line} Line */

/** Pictures without a date that have rows beyond the listed ones. */
const EXPECTED = 1000;
/** Thumbnails that are awaited before a timeline is shown. */
const FIRST = 30;
/** A scroll by more screens than this is a jump. */
const JUMP = 2;

export class Timeline {
  /** @type {Answered | null} */ state = null;
  /** By the position of the first picture, and for headings just before that. @type {Map<number, HTMLElement>} */
  nodes = new Map();
  /** The positions whose rows wait for pictures, the most urgent first. @type {number[]} */
  lacking = [];
  layout = new TimelineLayout([], 1, 1, 1);
  list = el('div', { className: 'rows' });
  scrubber = new Scrubber((y) => this.#go(y));
  /** How much further down things are in the timeline than on the page, and the page's last height at the window's top. */
  shift = 0; last = 0;
  width = 0; current = 0; loading = false;

  /** @param {HTMLElement} root @param {TileActions} actions */
  constructor(root, actions) {
    this.root = root;
    root.append(this.scrubber.root, this.list);
    handleTiles(this.list, actions, {
      between: async (from, to) => (from.source === to.source ? this.#ids(Math.min(from.index, to.index), Math.abs(to.index - from.index) + 1) : null),
      move: (key, { index }) => {
        const to = this.layout.stepTo(key, index);
        if (to !== undefined) this.source.at(to).then(() => this.#focus(to), () => {});
        return to !== undefined;
      },
    });
    addEventListener('scroll', () => this.#scrolled(), { passive: true });
    addEventListener('resize', () => this.#isShown && this.#resized());
    // A window may change its size while another view is shown.
    new ResizeObserver(() => this.#isShown && this.list.clientWidth !== this.width && this.#resized()).observe(this.list);
  }

  get source() { return sure(this.state?.answer.source); }
  get #isShown() { return Boolean(this.state && this.list.clientWidth); }
  /** The pictures near the window. */
  get hits() { return this.#tiles().map(({ hit }) => hit); }
  #tiles() { return /** @type {Tile[]} */ ([...this.list.querySelectorAll('.hit')]); }
  /** The height of the page's list that is at the top of the window, below the bar. */
  #top() { return Math.max(0, $('header').getBoundingClientRect().bottom) - this.list.getBoundingClientRect().top; }

  /** @param {Answered} state */
  async prepare({ collection, answer, scroll, place }) {
    answer.source ??= new TimelineSource(sure(collection), sure(answer.dates));
    const { source } = answer;
    const index = Math.min(source.count - 1, (scroll && place?.index) || 0);
    await source.at(index);
    const first = present(Array.from({ length: FIRST }, (_, i) => source.hits.get(index + i)));
    answer.ratio ??= first.reduce((sum, { ratio = 1 }) => sum + ratio, 0) / first.length || 1;
    await Promise.race([Promise.all(first.map(({ id }) => thumbnail(source.collection, id).ready)), pause(200)]);
  }

  /** @param {Answered} state */
  show(state) {
    Object.assign(this, { state, current: 0 });
    this.root.hidden = false;
    this.root.classList.toggle('captioned', Boolean(state.under));
    this.#lay(state.scroll ? state.place : undefined);
    performance.mark('pictures');
  }

  leave() {
    this.state = null;
    this.root.hidden = true;
    this.#empty();
  }

  #empty() {
    this.nodes.clear();
    this.list.replaceChildren();
  }

  /** @param {string | null} id */
  tile(id) {
    return this.#tiles().find(({ hit }) => hit.id === id);
  }

  /** @param {string} id */
  focus(id) {
    const index = this.source.indexOf(id);
    if (index >= 0) this.#focus(index);
  }

  /** A picture between its neighbors.
   * @param {string} id */
  async around(id) {
    const { source } = this;
    const index = this.tile(id)?.index ?? source.indexOf(id);
    return index < 0 ? [] : Promise.all([-1, 0, 1].map((way) => source.at(index + way).catch(() => null)));
  }

  /** @param {number} index */
  #focus(index) {
    if (!this.#isShown) return;
    const [{ y }, top] = [this.layout.lineOf(index), this.#top() + this.shift];
    const room = innerHeight - this.layout.pitch - 80;
    if (y < top || y > top + room) this.#go(y < top ? y - this.layout.head : y - room);
    this.current = index;
    this.#draw();
    $('.show[tabindex="0"]', this.list)?.focus({ preventScroll: true });
  }

  #resized() {
    // Phones change their height while they scroll.
    if (this.list.clientWidth !== this.width) return this.#lay(this.state?.scroll ? this.state.place : undefined);
    this.scrubber.lay(this.layout);
    return this.#draw();
  }

  #measure() {
    const { months, dated, count, reach } = this.source;
    const { dates, ratio = 1 } = sure(this.state).answer;
    const style = getComputedStyle(this.list);
    const [row, gap, below, head] = ['--row', '--gap', '--below', '--head'].map((name) => parseFloat(style.getPropertyValue(name)));
    this.width = this.list.clientWidth;
    // The first pictures say which shape is usual here. In other rows, pictures are trimmed.
    const shape = Math.max(0.75, Math.min(1.5, ratio));
    const across = Math.max(2, Math.round(this.width / (row * shape + gap)));
    const height = Math.round((this.width - (across - 1) * gap) / across / shape);
    const sections = months.map(({ from, index, count }) => ({ name: periodName(from, sure(dates).unit), year: periodName(from, 'year'), index, count }));
    if (count > dated) sections.push({ name: 'Without a date', year: 'No date', index: dated, count: Math.min(count, reach + EXPECTED) - dated });
    this.layout = new TimelineLayout(sections, across, height + below, head);
    this.list.style.height = `${this.layout.real}px`;
    this.list.style.setProperty('--tall', `${height}px`);
    this.scrubber.lay(this.layout);
  }

  /** @param {State['place']} place */
  #lay(place) {
    this.#empty();
    this.#measure();
    this.#go(place ? this.layout.lineOf(Math.min(place.index, this.layout.count - 1)).y + place.offset : 0);
  }

  /** Scrolls to a height of the timeline.
   * @param {number} wanted */
  #go(wanted) {
    const y = Math.round(Math.max(0, Math.min(wanted, this.layout.height)));
    const real = this.layout.toPage(y);
    this.shift = y - real;
    // A phone's bar scrolls away, so the first scroll may not be enough.
    if (y) for (let i = 0; i < 2; i += 1) scrollBy({ top: real - this.#top(), behavior: 'instant' });
    else scrollTo({ top: 0, behavior: 'instant' });
    this.last = this.#top();
    this.#draw();
  }

  /** In a timeline that is taller than the page, small scrolls keep their length, and jumps go to the same share of it. */
  #scrolled() {
    if (!this.#isShown) return;
    const [real, { layout }] = [this.#top(), this];
    const shift = Math.round(layout.fromPage(real) - real);
    if (Math.abs(real - this.last) > JUMP * innerHeight) this.shift = shift;
    this.last = real;
    const y = real + this.shift;
    const nearEnd = Math.min(real, layout.real - real, y, layout.height - y) < EDGE / 2;
    if (nearEnd && shift !== this.shift) this.#go(y);
    else this.#draw();
  }

  #draw() {
    const top = this.#top() + this.shift;
    const lines = this.layout.lines(top - innerHeight, top + 2 * innerHeight);
    const keys = lines.map(({ from, to }) => (from === to ? from - 0.5 : from));
    const gone = [...this.nodes].filter(([key]) => !keys.includes(key));
    for (const [key, node] of gone) {
      node.remove();
      this.nodes.delete(key);
    }
    if (gone.length && !$('#viewer').open) forgetWaiting();
    // The rows in the window ask for their pictures first.
    const rows = lines.filter(({ from, to }) => from < to);
    const urgent = [...rows.filter(({ y }) => y + this.layout.pitch > top), ...rows.filter(({ y }) => y + this.layout.pitch <= top).reverse()];
    const { hits, collection } = this.source;
    const wanted = urgent.flatMap(({ from, to }) => Array.from({ length: to - from }, (_, i) => from + i));
    for (const hit of present(wanted.map((index) => hits.get(index)))) thumbnail(collection, hit.id);
    this.lacking = wanted.filter((index) => !hits.has(index));
    lines.forEach((line, i) => { this.#place(line, keys[i], this.list.children[i]); });
    const tiles = this.#tiles();
    const current = tiles.find(({ index }) => index === this.current) ?? tiles.find(({ index }) => index === wanted[0]);
    for (const tile of tiles) sure($('.show', tile)).tabIndex = tile === current ? 0 : -1;
    if (urgent.length) sure(this.state).place = { index: urgent[0].from, offset: top - urgent[0].y };
    this.scrubber.show(top);
    this.#load();
  }

  /** @param {Line} line @param {number} key @param {Element | undefined} next */
  #place({ section, y, from, to }, key, next) {
    let node = this.nodes.get(key);
    if (!node) {
      node = from === to ? this.#heading(section) : el('ol', { className: 'row' });
      this.nodes.set(key, node);
      this.list.insertBefore(node, next ?? null);
    }
    node.style.top = `${y - this.shift}px`;
    const { source } = this;
    const hits = Array.from({ length: to - from }, (_, i) => source.hits.get(from + i));
    if (node.firstChild || hits.includes(undefined)) return;
    node.classList.toggle('full', present(hits).length === this.layout.across);
    node.append(...present(hits.map((hit, i) => {
      if (!hit) return null;
      const tile = Object.assign(newTile(source.collection, hit.id), { index: from + i, source });
      tile.style.setProperty('--ratio', `${hit.ratio}`);
      dress(tile, source.collection, hit, sure(this.state).under);
      return tile;
    })));
    node.classList.add('filled');
  }

  /** @param {import('./timeline_layout.js').Section} section */
  #heading({ name, index, count: laid }) {
    const { dated, count: all } = this.source;
    const count = index < dated ? laid : all - dated;
    const onclick = () => this.#ids(index, count).then((ids) => {
      if (ids.every((id) => selection.has(id))) selection.delete(ids);
      else if (!selection.add(ids)) tooMany();
    }, ({ message }) => say(message, { shown: true }));
    return el('div', { className: 'month' }, el('h2', {}, name), el('small', {}, plural(count, 'picture')), el('button', { className: 'plain', 'aria-label': `Select: ${name}`, onclick }, 'Select'));
  }

  /** The ids of many pictures; at most one more than can be selected.
   * @param {number} first @param {number} count */
  async #ids(first, count) {
    const { source } = this;
    const ids = [];
    document.body.classList.add('busy');
    try {
      for (let i = 0; i < Math.min(count, MAX_SELECTED + 1); i += 1) {
        ids.push((await source.at(first + i))?.id);
        if (source !== this.state?.answer.source) return [];
      }
    } finally {
      document.body.classList.remove('busy');
    }
    return present(ids);
  }

  /** One request at a time, always for where the window is now: a drag over ten years does not load them. */
  async #load() {
    if (this.loading || !this.lacking.length) return;
    this.loading = true;
    const { source } = this;
    await source.step(this.lacking[0]).catch(async ({ message, passing }) => {
      if (source === this.state?.answer.source) tellError(`${message} Trying again.`);
      await pause(passing ? 2000 : 15000);
      if (source === this.state?.answer.source) tellError();
    });
    this.loading = false;
    if (!this.#isShown) return;
    if (this.layout.count < Math.min(this.source.count, this.source.reach + EXPECTED)) this.#measure();
    this.#draw();
  }
}

/** @param {HTMLElement} root @param {TileActions} actions */
export const open = (root, actions) => new Timeline(root, actions);
