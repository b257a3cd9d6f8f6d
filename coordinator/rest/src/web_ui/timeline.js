// The timeline, which shows all images by date. It is virtualized: only rows near the viewport are in the DOM.
//
// A timeline can be taller than a browser allows a page to be. Timeline positions refer to its full height, and page
// positions to the shorter DOM element.
import { keepTrying } from './api.js';
import { periodName } from './dates.js';
import { showRequestError } from './errors.js';
import { showNotice } from './panel.js';
import { MAX_SELECTED, selection, showSelectionLimit } from './selection.js';
import { clearThumbnailQueue, getThumbnail } from './thumbnails.js';
import { bindTile, createTile, initTileEvents } from './tiles.js';
import { TimelineLayout, UNSCALED_MARGIN } from './timeline_layout.js';
import { Scrubber } from './timeline_scrubber.js';
import { TimelineSource } from './timeline_source.js';
import { $, compact, el, nonNull, pluralize, showToast, sleep } from './ui.js';

/** @typedef {import('./timeline_layout.js').LayoutItem} LayoutItem */

/**
 * Images without a date can only be fetched page by page, so the user cannot jump far into them. The layout reserves
 * space for this many undated images beyond those fetched so far.
 */
const UNDATED_LOOKAHEAD = 1000;
/** The number of thumbnails to wait for before showing the timeline. */
const PRELOAD_COUNT = 30;
/** Scrolling by more than this many screens at once counts as a jump. */
const JUMP_SCREENS = 2;
const PRELOAD_TIMEOUT_MS = 200;
const HEADER_CLEARANCE_PIXELS = 80;
const MIN_TILE_ASPECT_RATIO = 0.75;
const MAX_TILE_ASPECT_RATIO = 1.5;

export class Timeline {
  /** @type {LoadedState | null} */
  state = null;
  /**
   * The rendered rows, keyed by the index of their first image. A heading's key is 0.5 less than that of its first row.
   * @type {Map<number, HTMLElement>}
   */
  nodes = new Map();
  /**
   * The indexes of the images that rendered rows still need, highest priority first.
   * @type {number[]}
   */
  missingIndexes = [];
  /** An empty placeholder until `#measure` computes the real layout. */
  layout = new TimelineLayout([], 1, 1, 1);
  list = el('div', { className: 'rows' });
  /** The bar next to the timeline that shows the years. Dragging it jumps to a date. */
  scrubber = new Scrubber((y) => this.#scrollTo(y));
  /** The timeline position minus the page position. Nonzero only if the timeline exceeds the maximum page height. */
  scrollOffset = 0;
  lastPageY = 0;
  width = 0;
  focusIndex = 0;
  /**
   * Cancels the request for missing images. Null unless one has been made for the source, and has not succeeded.
   * @type {AbortController | null}
   */
  request = null;

  /**
   * @param {HTMLElement} root
   * @param {TileActions} actions
   */
  constructor(root, actions) {
    this.root = root;
    root.append(this.scrubber.root, this.list);
    initTileEvents(this.list, actions, {
      idsBetween: async (from, to) =>
        from.source === to.source
          ? this.#loadIds(Math.min(from.index, to.index), Math.abs(to.index - from.index) + 1)
          : null,
      moveFocus: (key, { index }) => {
        const to = this.layout.nextFocusIndex(key, index);
        if (to !== undefined) {
          this.source.loadHitAt(to).then(
            () => this.#focus(to),
            () => {},
          );
        }
        return to !== undefined;
      },
    });

    addEventListener('scroll', () => this.#onScroll(), { passive: true });
    addEventListener('resize', () => {
      if (this.#isShown) {
        this.#onResize();
      }
    });
    // The window may have been resized while another view was shown.
    new ResizeObserver(() => {
      if (this.#isShown && this.list.clientWidth !== this.width) {
        this.#onResize();
      }
    }).observe(this.list);
  }

  get source() {
    return nonNull(this.state?.results.source);
  }

  get #isShown() {
    return Boolean(this.state && this.list.clientWidth);
  }

  /** The images that are currently rendered. */
  get hits() {
    return this.#tiles().map(({ hit }) => hit);
  }

  #tiles() {
    return /** @type {Tile[]} */ ([...this.list.querySelectorAll('.hit')]);
  }

  /** Returns the offset into the list that is at the top of the viewport, just below the header. */
  #viewportTop() {
    return Math.max(0, $('header').getBoundingClientRect().bottom) - this.list.getBoundingClientRect().top;
  }

  /**
   * @param {LoadedState} state
   * @param {LoadedState} [previous] The state that a reloaded one replaces.
   */
  async prepare({ collection, results, scroll, scrollAnchor }, previous) {
    results.source ??= new TimelineSource(nonNull(collection), nonNull(results.dates));
    const { source } = results;
    const previousIndex = (scroll && scrollAnchor?.index) || 0;
    const previousSource = previousIndex && previous?.results.source;
    const index = previousSource
      ? await source.findSamePlace(previousSource, previousIndex)
      : Math.min(source.count - 1, previousIndex);
    results.indexShift = index - previousIndex;
    if (previousSource) results.meanAspectRatio = previous.results.meanAspectRatio;

    await source.loadHitAt(index);
    // Load what is rendered now, so that no row is blank for a moment.
    for (const tile of previous ? this.#tiles() : []) await source.loadHitAt(tile.index + results.indexShift);
    const firstHits = compact(Array.from({ length: PRELOAD_COUNT }, (_, i) => source.hits.get(index + i)));
    results.meanAspectRatio ??=
      firstHits.reduce((sum, { aspectRatio = 1 }) => sum + aspectRatio, 0) / firstHits.length || 1;
    await Promise.race([
      Promise.all(firstHits.map(({ id }) => getThumbnail(source.collection, id).ready)),
      sleep(PRELOAD_TIMEOUT_MS),
    ]);
  }

  /** @param {LoadedState} state */
  show(state) {
    this.#setState(state);
    this.focusIndex = 0;
    this.root.hidden = false;
    this.root.classList.toggle('captioned', Boolean(state.captionAttribute));
    this.#layOut(state.scroll ? state.scrollAnchor : undefined);
    performance.mark('images');
  }

  /**
   * Shows a reloaded state, and keeps the scroll position and the focus on the same images.
   * @param {LoadedState} state
   */
  replace(state) {
    const { results, scrollAnchor } = nonNull(this.state);
    const tiles = this.#tiles();
    const focusedId = tiles.find((tile) => tile.contains(document.activeElement))?.hit.id;
    const shift = state.results.indexShift ?? 0;
    this.#setState(state);

    const { source } = this;
    const isUnchanged =
      JSON.stringify(results.dates) === JSON.stringify(state.results.dates) &&
      tiles.every(({ index, hit }) => JSON.stringify(hit) === JSON.stringify(source.hits.get(index)));
    if (isUnchanged) {
      for (const tile of tiles) tile.source = source;
      this.#render();
      return;
    }

    const focusedIndex = focusedId === undefined ? -1 : source.indexOf(focusedId);
    this.focusIndex = focusedIndex < 0 ? this.focusIndex + shift : focusedIndex;
    this.#layOut(
      scrollAnchor && scrollY ? { ...scrollAnchor, index: Math.max(0, scrollAnchor.index + shift) } : undefined,
    );
    if (focusedId !== undefined) $('.tile-button[tabindex="0"]', this.list)?.focus({ preventScroll: true });
  }

  /** @param {LoadedState | null} state */
  #setState(state) {
    this.state = state;
    this.request?.abort();
    this.request = null;
  }

  leave() {
    this.#setState(null);
    this.root.hidden = true;
    this.#clear();
  }

  #clear() {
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

  /**
   * Returns the previous image, the image `id`, and the next image.
   * @param {string} id
   */
  async getHitWithNeighbors(id) {
    const { source } = this;
    const index = this.tile(id)?.index ?? (await source.find(id).catch(() => -1));
    return index < 0
      ? []
      : Promise.all([-1, 0, 1].map((direction) => source.loadHitAt(index + direction).catch(() => null)));
  }

  /** @param {number} index */
  #focus(index) {
    if (!this.#isShown) return;
    const { y } = this.layout.rowAt(index);
    const top = this.#viewportTop() + this.scrollOffset;
    const maxOffset = innerHeight - this.layout.rowHeight - HEADER_CLEARANCE_PIXELS;
    if (y < top || y > top + maxOffset) this.#scrollTo(y < top ? y - this.layout.headingHeight : y - maxOffset);
    this.focusIndex = index;
    this.#render();
    $('.tile-button[tabindex="0"]', this.list)?.focus({ preventScroll: true });
  }

  #onResize() {
    // Phones change the viewport height while scrolling, so only a width change needs a new layout.
    if (this.list.clientWidth !== this.width) {
      return this.#layOut(this.state?.scroll ? this.state.scrollAnchor : undefined);
    }
    this.scrubber.setLayout(this.layout);
    return this.#render();
  }

  #measure() {
    // `seekableCount` covers all dated images, plus the undated images that have been fetched so far.
    const { months, datedCount, count, seekableCount } = this.source;
    const { dates, meanAspectRatio = 1 } = nonNull(this.state).results;
    const style = getComputedStyle(this.list);
    const [rowHeight, gap, rowGap, headingHeight] = ['--row-height', '--gap', '--row-gap', '--heading-height'].map(
      (name) => parseFloat(style.getPropertyValue(name)),
    );
    this.width = this.list.clientWidth;

    // Size the rows for the mean aspect ratio of the first images. Rows with other ratios are cropped to fit.
    const tileRatio = Math.max(MIN_TILE_ASPECT_RATIO, Math.min(MAX_TILE_ASPECT_RATIO, meanAspectRatio));
    const columns = Math.max(2, Math.round(this.width / (rowHeight * tileRatio + gap)));
    const height = Math.round((this.width - (columns - 1) * gap) / columns / tileRatio);

    const sections = months.map(({ from, index, count }) => ({
      name: periodName(from, nonNull(dates).unit),
      year: periodName(from, 'year'),
      index,
      count,
    }));
    if (count > datedCount) {
      sections.push({
        name: 'No date',
        year: 'No date',
        index: datedCount,
        count: Math.min(count, seekableCount + UNDATED_LOOKAHEAD) - datedCount,
      });
    }

    this.layout = new TimelineLayout(sections, columns, height + rowGap, headingHeight);
    this.list.style.height = `${this.layout.pageHeight}px`;
    this.list.style.setProperty('--image-height', `${height}px`);
    this.scrubber.setLayout(this.layout);
  }

  /** @param {State['scrollAnchor']} scrollAnchor */
  #layOut(scrollAnchor) {
    this.#clear();
    this.#measure();
    this.#scrollTo(
      scrollAnchor ? this.layout.rowAt(Math.min(scrollAnchor.index, this.layout.count - 1)).y + scrollAnchor.offset : 0,
    );
  }

  /**
   * Scrolls to a position in timeline coordinates.
   * @param {number} targetY
   */
  #scrollTo(targetY) {
    const y = Math.round(Math.max(0, Math.min(targetY, this.layout.height)));
    const pageY = this.layout.timelineToPage(y);
    this.scrollOffset = y - pageY;
    // On phones the header scrolls out of view, so a second scroll may be needed.
    if (y) {
      for (let i = 0; i < 2; i += 1) scrollBy({ top: pageY - this.#viewportTop(), behavior: 'instant' });
    } else {
      scrollTo({ top: 0, behavior: 'instant' });
    }
    this.lastPageY = this.#viewportTop();
    this.#render();
  }

  /**
   * Maps page scrolling to the timeline. A small scroll moves the timeline by the same number of pixels. A jump, such
   * as dragging the scroll bar, moves to the same relative position in the timeline.
   */
  #onScroll() {
    if (!this.#isShown) return;
    const pageY = this.#viewportTop();
    const { layout } = this;
    const scrollOffset = Math.round(layout.pageToTimeline(pageY) - pageY);
    if (Math.abs(pageY - this.lastPageY) > JUMP_SCREENS * innerHeight) this.scrollOffset = scrollOffset;
    this.lastPageY = pageY;

    // Within `UNSCALED_MARGIN` of either end, page pixels and timeline pixels map one to one. Correct any drift there,
    // so that the page and the timeline reach their end together.
    const y = pageY + this.scrollOffset;
    const nearEnd = Math.min(pageY, layout.pageHeight - pageY, y, layout.height - y) < UNSCALED_MARGIN / 2;
    if (nearEnd && scrollOffset !== this.scrollOffset) this.#scrollTo(y);
    else this.#render();
  }

  #render() {
    const top = this.#viewportTop() + this.scrollOffset;
    const items = this.layout.itemsBetween(top - innerHeight, top + 2 * innerHeight);
    const keys = items.map(({ from, isHeading }) => (isHeading ? from - 0.5 : from));
    const offscreen = [...this.nodes].filter(([key]) => !keys.includes(key));
    for (const [key, node] of offscreen) {
      node.remove();
      this.nodes.delete(key);
    }

    if (offscreen.length && !$('#viewer').open) clearThumbnailQueue();

    // Load the visible rows first.
    const rows = items.filter(({ isHeading }) => !isHeading);
    const rowsByPriority = [
      ...rows.filter(({ y }) => y + this.layout.rowHeight > top),
      ...rows.filter(({ y }) => y + this.layout.rowHeight <= top).reverse(),
    ];
    const { hits, collection } = this.source;
    const indexes = rowsByPriority.flatMap(({ from, to }) => Array.from({ length: to - from }, (_, i) => from + i));
    for (const hit of compact(indexes.map((index) => hits.get(index)))) getThumbnail(collection, hit.id);
    this.missingIndexes = indexes.filter((index) => !hits.has(index));

    for (const [i, item] of items.entries()) this.#renderItem(item, keys[i], this.list.children[i]);
    const tiles = this.#tiles();
    const focusTile =
      tiles.find(({ index }) => index === this.focusIndex) ?? tiles.find(({ index }) => index === indexes[0]);
    for (const tile of tiles) nonNull($('.tile-button', tile)).tabIndex = tile === focusTile ? 0 : -1;

    if (rowsByPriority.length) {
      nonNull(this.state).scrollAnchor = { index: rowsByPriority[0].from, offset: top - rowsByPriority[0].y };
    }

    this.scrubber.show(top);
    this.#loadMissing();
  }

  /**
   * @param {LayoutItem} item
   * @param {number} key
   * @param {Element | undefined} next
   */
  #renderItem({ section, y, from, to, isHeading }, key, next) {
    let node = this.nodes.get(key);
    if (!node) {
      node = isHeading ? this.#renderHeading(section) : el('ol', { className: 'row' });
      this.nodes.set(key, node);
      this.list.insertBefore(node, next ?? null);
    }

    node.style.top = `${y - this.scrollOffset}px`;

    const { source } = this;
    const hits = Array.from({ length: to - from }, (_, i) => source.hits.get(from + i));
    // Skip a node that already has its content, and a row whose images have not all been fetched yet.
    if (node.firstChild || hits.includes(undefined)) return;
    const { captionAttribute, results } = nonNull(this.state);
    node.classList.toggle('full', compact(hits).length === this.layout.columns);
    node.append(
      ...compact(
        hits.map((hit, i) => {
          if (!hit) return null;
          const tile = Object.assign(createTile(source.collection, hit.id), { index: from + i, source });
          tile.style.setProperty('--ratio', `${hit.aspectRatio}`);
          bindTile(tile, source.collection, hit, captionAttribute, results.hasWholeFiles);
          return tile;
        }),
      ),
    );
    node.classList.add('filled');
  }

  /** @param {import('./timeline_layout.js').Section} section */
  #renderHeading({ name, index, count: sectionCount }) {
    const { datedCount, count: totalCount } = this.source;
    const count = index < datedCount ? sectionCount : totalCount - datedCount;
    const onclick = () =>
      this.#loadIds(index, count).then(
        (ids) => {
          if (ids.every((id) => selection.has(id))) selection.delete(ids);
          else if (!selection.add(ids)) showSelectionLimit();
        },
        ({ message }) => showToast(message),
      );

    return el(
      'div',
      { className: 'month' },
      el('h2', {}, name),
      el('small', {}, pluralize(count, 'item')),
      el('button', { className: 'plain', 'aria-label': `Select: ${name}`, onclick }, 'Select'),
    );
  }

  /**
   * Returns the IDs in a range. Stops one past `MAX_SELECTED`, so that the caller can detect the overflow.
   * @param {number} start
   * @param {number} count
   */
  async #loadIds(start, count) {
    const { source } = this;
    const ids = [];
    document.body.classList.add('busy');
    try {
      for (let i = 0; i < Math.min(count, MAX_SELECTED + 1); i += 1) {
        ids.push((await source.loadHitAt(start + i))?.id);
        if (source !== this.state?.results.source) return [];
      }
    } finally {
      document.body.classList.remove('busy');
    }
    return compact(ids);
  }

  /**
   * Loads images for the current viewport. Sends one request at a time, so that dragging the scrubber does not load
   * every month that it passes.
   */
  async #loadMissing() {
    if (this.request || !this.missingIndexes.length) return;
    this.request = new AbortController();
    const { signal } = this.request;
    let hasFailed = false;
    /** @param {CaughtError} error */
    const onRetry = (error) => {
      hasFailed = true;
      showRequestError(error);
    };
    try {
      await keepTrying(() => this.source.loadToward(this.missingIndexes[0] ?? 0), { signal, onRetry });
    } catch (error) {
      return showRequestError(/** @type {CaughtError} */ (error));
    }

    if (hasFailed) showNotice();
    this.request = null;
    if (!this.#isShown) return;
    if (this.layout.count < Math.min(this.source.count, this.source.seekableCount + UNDATED_LOOKAHEAD)) {
      this.#measure();
    }
    this.#render();
  }
}

/**
 * @param {HTMLElement} root
 * @param {TileActions} actions
 */
export const open = (root, actions) => new Timeline(root, actions);
