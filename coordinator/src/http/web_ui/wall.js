// The wall of hits. Rows appear from the top, each once the ratios of its pictures are known, so that pictures never move.
import { $, el, pause, sure } from './ui.js';
import { nextRow, rowsBeside } from './rows.js';
import { stepTo } from './arrow_keys.js';
import { outline } from './spot.js';
import { whatMatched } from './texts.js';
import { forgetWaiting, thumbnail } from './thumbnails.js';
import { dress, handleTiles, newTile } from './tiles.js';

const AHEAD = 2.5;
const FIRST = 16;
/** The page's height includes up to this many hits that are not loaded yet, so that the scroll bar hardly moves. */
const EXPECTED = 1000;
/** Number of thumbnails that are requested at once for new hits. */
const SOON = 60;

/** Requests the thumbnails of the first hits.
 * @param {Hit[]} hits @param {string} collection */
export const expect = (hits, collection) => hits.slice(0, SOON).map((hit) => thumbnail(collection, hit.id));

export class Wall {
  collection = '';
  under = '';
  /** @type {Partial<Answer>} */ source = {};
  /** @type {Hit[]} */ hits = [];
  /** @type {Map<string, Tile>} */ tiles = new Map();
  /** The list's next children, while it is laid out anew. @type {HTMLElement[] | null} */
  kept = null;
  // Numbers of hits.
  total = 0; end = 0; placed = 0; current = 0;
  // Pixels.
  width = 0; row = 0; gap = 0; below = 0; bottom = 0;
  turn = 0;
  frame = 0;
  shown = false;

  /** `panel` covers the wall's upper left corner, and the rows leave space for it.
   * @param {HTMLElement} list @param {HTMLElement} panel @param {TileActions} actions */
  constructor(list, panel, actions) {
    this.list = list;
    this.stage = sure(list.parentElement);
    this.panel = panel;
    this.line = el('li', { className: 'line', hidden: true }, el('span', {}, 'Less like it from here'));
    handleTiles(list, actions, { between: async (from, to) => this.#between(from, to), move: (key, tile) => this.#move(key, tile) });
    addEventListener('scroll', () => this.#settle(), { passive: true });
    const watch = new ResizeObserver(() => this.#resized());
    watch.observe(this.stage);
    watch.observe(panel);
  }

  /** Waits briefly until the ratios of the first new hits are known, to avoid drawing twice. Returns false if it was called again since.
   * @param {Hit[]} hits @param {string} collection */
  async prepare(hits, collection, timeout = this.hits.length ? 200 : 1500) {
    const turn = ++this.turn;
    forgetWaiting();
    const first = expect(hits, collection).map(({ ready }) => ready);
    await Promise.race([Promise.all(first), pause(timeout)]);
    return turn === this.turn;
  }

  /**
   * Shows hits: those before `end` normally, the others dimmed. If `scroll` is null, the page does not scroll. While there is a
   * `source.more()`, it loads more hits, up to `total` if that is known.
   * @param {Hit[]} hits
   * @param {{ collection: string, under: string, source: Answer, total?: number, end?: number, scroll?: number | null }} options
   */
  show(hits, { collection, under, source, total = 0, end = hits.length, scroll = null }) {
    if (collection !== this.collection) this.tiles.clear();
    Object.assign(this, { hits, collection, under, source, total, end, current: 0 });
    this.list.classList.toggle('captioned', Boolean(under));
    this.#lay(scroll);
    // For measurements of the page's speed.
    if (hits.length) performance.mark('pictures');
    this.shown ||= hits.length > 0;
  }

  /** The tile of a hit, if it has been placed.
   * @param {string | null} id */
  tile(id) {
    const tile = id === null ? undefined : this.tiles.get(id);
    return tile?.isConnected ? tile : undefined;
  }

  /** @param {string} id */
  focus(id) {
    const index = this.hits.findIndex((hit) => hit.id === id);
    if (index < 0 || index >= this.placed) return;
    this.#select(index, { preventScroll: true });
    const tile = sure(this.tile(id));
    const { top, bottom } = tile.getBoundingClientRect();
    if (bottom < 60 || top > innerHeight) tile.scrollIntoView({ block: 'center', behavior: 'instant' });
  }

  /** A hit between its neighbors.
   * @param {string} id */
  async around(id) {
    const at = this.hits.findIndex((hit) => hit.id === id);
    return at < 0 ? [] : [-1, 0, 1].map((way) => this.hits[at + way]);
  }

  /** @param {Tile[]} ends */
  #between(...ends) {
    const [from, to] = ends.map(({ hit }) => this.hits.indexOf(hit)).sort((a, b) => a - b);
    return from < 0 ? null : this.hits.slice(from, to + 1).map(({ id }) => id);
  }

  #size() {
    return [this.stage.clientWidth, this.panel.offsetWidth, this.panel.offsetHeight].join();
  }

  #resized() {
    if (!this.stage.clientWidth || this.#size() === this.size) return;
    const top = [...this.tiles.values()].find((tile) => tile.isConnected && tile.getBoundingClientRect().bottom > 80);
    const before = top?.getBoundingClientRect().top;
    this.#lay(null);
    if (top && scrollY > 0) scrollBy(0, top.getBoundingClientRect().top - sure(before));
  }

  /** @param {number | null} scroll */
  #lay(scroll) {
    const width = this.stage.clientWidth;
    const over = getComputedStyle(this.panel).position === 'absolute';
    const [offsetWidth, offsetHeight] = over ? [this.panel.offsetWidth, this.panel.offsetHeight] : [0, 0];
    this.size = this.#size();
    const style = getComputedStyle(this.list);
    /** @param {string} name */
    const pixels = (name) => parseFloat(style.getPropertyValue(name));
    Object.assign(this, { width, row: pixels('--row'), gap: pixels('--gap'), below: pixels('--below'), placed: 0, bottom: 0 });
    const old = this.tiles;
    this.tiles = new Map();
    for (const hit of this.hits) if (old.has(hit.id)) this.tiles.set(hit.id, sure(old.get(hit.id)));
    this.line.hidden = true;
    this.kept = [];
    const beside = width - offsetWidth > width * 0.35 && offsetWidth > 0;
    // If there are fewer than six similar hits, less similar ones fill the space beside the query.
    const start = this.end < 6 ? this.hits.length : Math.min(this.end, this.hits.length);
    if (beside && start) {
      const first = this.hits.slice(0, Math.min(start, FIRST)).map((hit) => thumbnail(this.collection, hit.id));
      // The first pictures of a page never move, even if their ratios arrive late.
      if (!this.shown) for (const entry of first) entry.ratio ??= 4 / 3;
      const shapes = first.map(({ ratio }) => ratio ?? 4 / 3);
      if (!first.every(({ ratio }) => ratio)) {
        const { hits } = this;
        Promise.all(first.map(({ ready }) => ready)).then(() => hits === this.hits && this.#lay(null));
      }
      const left = offsetWidth + this.gap * 2.5;
      for (const row of rowsBeside(shapes, width - left, offsetHeight, this.row, this.gap, this.below, start <= FIRST)) this.#place(row, left, width - left);
    }
    this.bottom = Math.max(this.bottom, offsetHeight && offsetHeight + this.below);
    this.#settle(scroll ?? scrollY);
    const focused = /** @type {HTMLElement} */ (document.activeElement);
    this.list.replaceChildren(...this.kept);
    this.kept = null;
    if (focused !== document.activeElement && focused.isConnected) focused.focus({ preventScroll: true });
    if (scroll !== null) scrollTo({ top: scroll, behavior: 'instant' });
    this.#settle();
  }

  #settle(from = scrollY) {
    const until = from + innerHeight * AHEAD;
    while (this.placed < this.hits.length && this.bottom < until) {
      if (this.placed && this.placed === this.end && this.line.hidden) this.#drawLine();
      const end = this.placed < this.end ? this.end : this.hits.length;
      for (let i = this.placed; i < Math.min(end, this.placed + FIRST * 2); i += 1) this.#ratio(i);
      const row = nextRow((i) => this.#ratio(i), this.placed, end, this.width, this.row, this.gap);
      // An incomplete last row waits for more hits.
      if (!row || (this.source.more && row.to === this.hits.length)) break;
      this.#place(row, 0, this.width);
    }
    const all = Math.max(this.hits.length, this.source.more ? Math.min(this.total, this.hits.length + EXPECTED) : 0);
    this.list.style.height = `${this.bottom * (this.placed ? all / this.placed : 1)}px`;
    this.list.style.backgroundPositionY = `${this.bottom}px`;
    if (this.source.more && !this.source.busy && this.hits.length - this.placed < FIRST * 2) this.#extend(this.source);
  }

  /** @param {Partial<Answer>} source */
  async #extend(source) {
    source.busy = true;
    await source.more?.().catch(() => pause(3000));
    source.busy = false;
    if (source !== this.source) return;
    this.end = this.hits.length;
    this.#settle();
  }

  /** @param {number} i */
  #ratio(i) {
    const entry = thumbnail(this.collection, this.hits[i].id);
    if (!entry.ratio && !entry.heard) {
      entry.heard = true;
      entry.ready.then(() => {
        cancelAnimationFrame(this.frame);
        this.frame = requestAnimationFrame(() => this.#settle());
      });
    }
    return entry.ratio;
  }

  #drawLine() {
    this.line.hidden = false;
    this.line.style.top = `${this.bottom}px`;
    this.bottom += 56;
    this.#add(this.line);
  }

  /** @param {HTMLElement} node */
  #add(node) {
    if (this.kept) this.kept.push(node);
    else this.list.append(node);
  }

  /** @param {import('./rows.js').Row} row @param {number} left @param {number} width */
  #place({ to, height }, left, width) {
    let x = left;
    const shapes = this.hits.slice(this.placed, to).map((hit) => thumbnail(this.collection, hit.id).ratio ?? 4 / 3);
    const gaps = (shapes.length - 1) * this.gap;
    const natural = shapes.reduce((sum, r) => sum + r * height, 0);
    const fill = Math.abs(natural + gaps - width) < width * 0.12 ? (width - gaps) / natural : 1;
    for (const shape of shapes) {
      const hit = this.hits[this.placed];
      const tile = this.#tile(hit, this.placed);
      const wide = shape * height * fill;
      Object.assign(tile.style, { left: `${x}px`, top: `${this.bottom}px`, width: `${wide}px`, height: `${height}px` });
      x += wide + this.gap;
      this.#add(tile);
      this.placed += 1;
    }
    this.bottom += height + this.below;
  }

  /** @param {Hit} hit @param {number} index */
  #tile(hit, index) {
    const tile = this.tiles.get(hit.id) ?? newTile(this.collection, hit.id);
    const entry = thumbnail(this.collection, hit.id);
    this.tiles.set(hit.id, tile);
    if (tile.hit !== hit && !entry.missing) outline(sure($('.show', tile)), hit, entry.image);
    dress(tile, this.collection, hit, this.under);
    const rating = hit.relevance ?? hit.score;
    $('small', tile).replaceChildren(...(rating == null ? [] : [el('span', {}, hit.relevance == null ? 'Score ' : 'Relevance '), rating.toFixed(2)]));
    $('.matched', tile).textContent = whatMatched(hit);
    $('.bar', tile).style.width = `${Math.round(Math.max(0, rating ?? 0) * 100)}%`;
    tile.classList.toggle('dim', index >= this.end);
    sure($('.show', tile)).tabIndex = index === this.current ? 0 : -1;
    return tile;
  }

  /** @param {number} index @param {FocusOptions} [options] */
  #select(index, options) {
    const [old, button] = [this.current, index].map((i) => /** @type {Maybe<HTMLElement>} */ (this.tiles.get(this.hits[i]?.id)?.querySelector('.show')));
    if (old) old.tabIndex = -1;
    this.current = index;
    sure(button).tabIndex = 0;
    sure(button).focus(options);
  }

  /** @param {string} key @param {Tile} tile */
  #move(key, tile) {
    /** @param {number} i */
    const box = (i) => sure(this.tiles.get(this.hits[i].id)).getBoundingClientRect();
    const to = stepTo(key, this.hits.indexOf(tile.hit), this.placed, box);
    if (to !== null) this.#select(to);
    return to !== null;
  }
}
