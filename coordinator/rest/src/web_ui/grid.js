// The result grid. Rows are added from the top once their aspect ratios are known, so images never shift.
//
// A tile shows one hit. The panel is the search panel, which covers the grid's top left corner.
import { keepTrying } from './api.js';
import { nextFocusIndex } from './arrow_keys.js';
import { drawBox } from './bounding_box.js';
import { showRequestError } from './errors.js';
import { showNotice } from './panel.js';
import { layOutNextRow, layOutRowsBesidePanel } from './rows.js';
import { describeKeywordMatches } from './text_matches.js';
import { clearThumbnailQueue, getThumbnail, onImageChange } from './thumbnails.js';
import { bindTile, createTile, initTileEvents } from './tiles.js';
import { $, el, nonNull, sleep } from './ui.js';

const LOOKAHEAD_SCREENS = 2.5;
const MAX_TILES_BESIDE_PANEL = 16;
const LOOKAHEAD_HITS = 32;
/** The page height reserves space for up to this many unloaded hits, which keeps the scroll bar stable. */
const MAX_PLACEHOLDER_HITS = 1000;
/** The number of thumbnails to request as soon as new results arrive. */
const PRELOAD_COUNT = 60;
const DEFAULT_ASPECT_RATIO = 4 / 3;
const FIRST_LOAD_TIMEOUT_MS = 1500;
const RELOAD_TIMEOUT_MS = 200;
const HEADER_HEIGHT_PIXELS = 60;
/** On a resize, the first tile that extends this far below the top of the window keeps its position on screen. */
const HEADER_CLEARANCE_PIXELS = 80;
const DIVIDER_HEIGHT_PIXELS = 56;
const MIN_WIDTH_FRACTION_BESIDE_PANEL = 0.35;
/** A row is stretched to fit exactly if its width is off by less than this fraction. */
const MAX_STRETCH_FRACTION = 0.12;

/**
 * Requests the thumbnails of the first hits.
 * @param {Hit[]} hits
 * @param {string} collection
 */
const preloadThumbnails = (hits, collection) =>
  hits.slice(0, PRELOAD_COUNT).map((hit) => getThumbnail(collection, hit.id));

export class Grid {
  collection = '';
  captionAttribute = '';
  /** @type {Partial<Results>} */
  source = {};
  /** @type {Hit[]} */
  hits = [];
  /** @type {Map<string, Tile>} */
  tiles = new Map();
  /**
   * Collects the list's new children during a full layout.
   * @type {HTMLElement[] | null}
   */
  pendingChildren = null;
  /** The total number of results, including those that have not been loaded. */
  total = 0;
  /** The number of leading hits that are good matches. A divider follows them. */
  goodMatchCount = 0;
  placedCount = 0;
  focusIndex = 0;
  // Layout dimensions, in pixels.
  width = 0;
  rowHeight = 0;
  gap = 0;
  rowGap = 0;
  bottom = 0;
  /**
   * Cancels the request for the next page. Null unless one has been made for `source`, and has not succeeded.
   * @type {AbortController | null}
   */
  pageRequest = null;
  isLayoutPending = false;
  animationFrameId = 0;
  hasShownHits = false;

  /**
   * `panel` is the search panel. It overlaps the grid's top left corner, and the rows flow around it.
   * @param {HTMLElement} list
   * @param {HTMLElement} panel
   * @param {TileActions} actions
   */
  constructor(list, panel, actions) {
    this.list = list;
    this.container = nonNull(list.parentElement);
    this.panel = panel;
    this.divider = el('li', { className: 'divider', hidden: true }, el('span', {}, 'Less relevant'));
    initTileEvents(list, actions, {
      idsBetween: async (from, to) => this.#idsBetween(from, to),
      moveFocus: (key, tile) => this.#moveFocus(key, tile),
    });
    addEventListener('scroll', () => this.#fillViewport(), { passive: true });
    const observer = new ResizeObserver(() => this.#onResize());
    observer.observe(this.container);
    observer.observe(panel);
    // New content may have another aspect ratio.
    onImageChange(({ id }, hasNewContent) => {
      if (!hasNewContent || !this.tile(id) || this.isLayoutPending) return;
      this.isLayoutPending = true;
      requestAnimationFrame(() => {
        this.isLayoutPending = false;
        if (this.container.clientWidth) this.#layOutInPlace();
      });
    });
  }

  /**
   * Waits briefly for the aspect ratios of the first hits, to avoid a second layout.
   * @param {Hit[]} hits
   * @param {string} collection
   */
  async prepare(hits, collection, timeout = this.hits.length ? RELOAD_TIMEOUT_MS : FIRST_LOAD_TIMEOUT_MS) {
    clearThumbnailQueue();
    const thumbnails = preloadThumbnails(hits, collection).map(({ ready }) => ready);
    await Promise.race([Promise.all(thumbnails), sleep(timeout)]);
  }

  /**
   * Shows hits, with a divider after the first `goodMatchCount`. Loads more from `source` as the user scrolls.
   * If `scroll` is null, the user's place in the hits is kept.
   * @param {Hit[]} hits
   * @param {{
   *   collection: string,
   *   captionAttribute: string,
   *   source: Results,
   *   total?: number,
   *   goodMatchCount?: number,
   *   scroll?: number | null,
   * }} options
   */
  show(hits, { collection, captionAttribute, source, total = 0, goodMatchCount = hits.length, scroll = null }) {
    if (collection !== this.collection) this.tiles.clear();
    const focusId = scroll === null ? this.hits[this.focusIndex]?.id : undefined;
    this.pageRequest?.abort();
    this.pageRequest = null;
    this.hits = hits;
    this.collection = collection;
    this.captionAttribute = captionAttribute;
    this.source = source;
    this.total = total;
    this.goodMatchCount = goodMatchCount;
    this.focusIndex = Math.max(
      0,
      hits.findIndex(({ id }) => id === focusId),
    );
    this.list.classList.toggle('captioned', Boolean(captionAttribute));
    if (scroll === null) this.#layOutInPlace();
    else this.#layOut(scroll);
    // Marks the first results for performance measurements.
    if (hits.length) performance.mark('images');
    this.hasShownHits ||= hits.length > 0;
  }

  /**
   * Returns the tile of a hit, if it has been placed.
   * @param {string | null} id
   */
  tile(id) {
    const tile = id === null ? undefined : this.tiles.get(id);
    return tile?.isConnected ? tile : undefined;
  }

  /** @param {string} id */
  focus(id) {
    const index = this.hits.findIndex((hit) => hit.id === id);
    if (index < 0 || index >= this.placedCount) return;
    this.#focusTile(index, { preventScroll: true });
    const tile = nonNull(this.tile(id));
    const { top, bottom } = tile.getBoundingClientRect();
    if (bottom < HEADER_HEIGHT_PIXELS || top > innerHeight) {
      tile.scrollIntoView({ block: 'center', behavior: 'instant' });
    }
  }

  /**
   * Returns the previous hit, the hit `id`, and the next hit.
   * @param {string} id
   */
  async getHitWithNeighbors(id) {
    const index = this.hits.findIndex((hit) => hit.id === id);
    return index < 0 ? [] : [-1, 0, 1].map((direction) => this.hits[index + direction]);
  }

  /** @param {Tile[]} endTiles */
  #idsBetween(...endTiles) {
    const [from, to] = endTiles.map(({ hit }) => this.hits.indexOf(hit)).sort((a, b) => a - b);
    return from < 0 ? null : this.hits.slice(from, to + 1).map(({ id }) => id);
  }

  /** Returns a string that changes whenever the grid's width or the panel's size changes. */
  #sizeKey() {
    return [this.container.clientWidth, this.panel.offsetWidth, this.panel.offsetHeight].join();
  }

  #onResize() {
    if (this.container.clientWidth && this.#sizeKey() !== this.lastSizeKey) this.#layOutInPlace();
  }

  /** Lays out the grid again, and keeps the topmost visible tile where it is. */
  #layOutInPlace() {
    const topTile = [...this.tiles.values()].find(
      (tile) => tile.isConnected && tile.getBoundingClientRect().bottom > HEADER_CLEARANCE_PIXELS,
    );
    const previousTop = topTile?.getBoundingClientRect().top;
    this.#layOut();
    if (topTile?.isConnected && scrollY > 0) scrollBy(0, topTile.getBoundingClientRect().top - nonNull(previousTop));
  }

  /** @param {number | null} scroll */
  #layOut(scroll = null) {
    const width = this.container.clientWidth;
    const isPanelOverlaid = getComputedStyle(this.panel).position === 'absolute';
    const panelWidth = isPanelOverlaid ? this.panel.offsetWidth : 0;
    const panelHeight = isPanelOverlaid ? this.panel.offsetHeight : 0;
    this.lastSizeKey = this.#sizeKey();

    const style = getComputedStyle(this.list);

    /** @param {string} name */
    const pixels = (name) => parseFloat(style.getPropertyValue(name));
    this.width = width;
    this.rowHeight = pixels('--row-height');
    this.gap = pixels('--gap');
    this.rowGap = pixels('--row-gap');
    this.placedCount = 0;
    this.bottom = 0;

    const previousTiles = this.tiles;
    this.tiles = new Map();
    for (const hit of this.hits) {
      if (previousTiles.has(hit.id)) this.tiles.set(hit.id, nonNull(previousTiles.get(hit.id)));
    }

    this.divider.hidden = true;
    this.pendingChildren = [];

    const hasSpaceBeside = width - panelWidth > width * MIN_WIDTH_FRACTION_BESIDE_PANEL && panelWidth > 0;
    // The space beside the panel is above the divider, so it only holds good matches. Without any, there is no divider.
    const candidateCount = Math.min(this.goodMatchCount || this.hits.length, this.hits.length);
    if (hasSpaceBeside && candidateCount) {
      const thumbnails = this.hits
        .slice(0, Math.min(candidateCount, MAX_TILES_BESIDE_PANEL))
        .map((hit) => getThumbnail(this.collection, hit.id));
      // On the first render, fall back to a default ratio, so that late thumbnails do not shift the layout.
      if (!this.hasShownHits) {
        for (const thumbnail of thumbnails) thumbnail.aspectRatio ??= DEFAULT_ASPECT_RATIO;
      }

      const aspectRatios = thumbnails.map(({ aspectRatio }) => aspectRatio ?? DEFAULT_ASPECT_RATIO);
      if (!thumbnails.every(({ aspectRatio }) => aspectRatio)) {
        const { hits } = this;
        Promise.all(thumbnails.map(({ ready }) => ready)).then(() => hits === this.hits && this.#layOut());
      }

      const panelMargin = this.gap * 2.5;
      const left = panelWidth + panelMargin;
      for (const row of layOutRowsBesidePanel(
        aspectRatios,
        width - left,
        panelHeight,
        this.rowHeight,
        this.gap,
        this.rowGap,
        candidateCount <= MAX_TILES_BESIDE_PANEL,
      )) {
        this.#placeRow(row, left, width - left);
      }
    }

    this.bottom = Math.max(this.bottom, panelHeight && panelHeight + this.rowGap);
    this.#fillViewport(scroll ?? scrollY);

    const focused = /** @type {HTMLElement} */ (document.activeElement);
    this.list.replaceChildren(...this.pendingChildren);
    this.pendingChildren = null;
    if (focused !== document.activeElement && focused.isConnected) focused.focus({ preventScroll: true });
    if (scroll !== null) scrollTo({ top: scroll, behavior: 'instant' });
    this.#fillViewport();
  }

  #fillViewport(from = scrollY) {
    const targetBottom = from + innerHeight * LOOKAHEAD_SCREENS;
    while (this.placedCount < this.hits.length && this.bottom < targetBottom) {
      if (this.goodMatchCount && this.placedCount >= this.goodMatchCount && this.divider.hidden) this.#addDivider();
      const end = this.placedCount < this.goodMatchCount ? this.goodMatchCount : this.hits.length;
      for (let i = this.placedCount; i < Math.min(end, this.placedCount + LOOKAHEAD_HITS); i += 1) {
        this.#requestAspectRatio(i);
      }
      const row = layOutNextRow(
        (i) => this.#requestAspectRatio(i),
        this.placedCount,
        end,
        this.width,
        this.rowHeight,
        this.gap,
      );
      // An incomplete last row waits for more hits.
      if (!row || (this.source.loadMore && row.to === this.hits.length)) break;
      this.#placeRow(row, 0, this.width);
    }

    const expectedCount = Math.max(
      this.hits.length,
      this.source.loadMore ? Math.min(this.total, this.hits.length + MAX_PLACEHOLDER_HITS) : 0,
    );
    // Extrapolate the height of all expected hits from the height of those that have been placed.
    this.list.style.height = `${this.bottom * (this.placedCount ? expectedCount / this.placedCount : 1)}px`;
    this.list.style.backgroundPositionY = `${this.bottom}px`;
    if (this.source.loadMore && !this.pageRequest && this.hits.length - this.placedCount < LOOKAHEAD_HITS) {
      this.#loadMore(this.source);
    }
  }

  /** @param {Partial<Results>} source */
  async #loadMore(source) {
    this.pageRequest = new AbortController();
    const { signal } = this.pageRequest;
    let hasFailed = false;
    /** @param {CaughtError} error */
    const onRetry = (error) => {
      hasFailed = true;
      showRequestError(error);
    };
    try {
      await keepTrying(async () => source.loadMore?.(signal), { signal, onRetry });
    } catch (error) {
      return showRequestError(/** @type {CaughtError} */ (error));
    }

    if (hasFailed) showNotice();
    this.pageRequest = null;
    this.goodMatchCount = this.hits.length;
    this.#fillViewport();
  }

  /** @param {number} i */
  #requestAspectRatio(i) {
    const thumbnail = getThumbnail(this.collection, this.hits[i].id);
    if (!thumbnail.aspectRatio && !thumbnail.hasGridListener) {
      thumbnail.hasGridListener = true;
      thumbnail.ready.then(() => {
        cancelAnimationFrame(this.animationFrameId);
        this.animationFrameId = requestAnimationFrame(() => this.#fillViewport());
      });
    }
    return thumbnail.aspectRatio;
  }

  #addDivider() {
    this.divider.hidden = false;
    this.divider.style.top = `${this.bottom}px`;
    this.bottom += DIVIDER_HEIGHT_PIXELS;
    this.#add(this.divider);
  }

  /** @param {HTMLElement} node */
  #add(node) {
    if (this.pendingChildren) this.pendingChildren.push(node);
    else this.list.append(node);
  }

  /**
   * @param {import('./rows.js').Row} row
   * @param {number} left
   * @param {number} width
   */
  #placeRow({ to, height }, left, width) {
    let x = left;
    const aspectRatios = this.hits
      .slice(this.placedCount, to)
      .map((hit) => getThumbnail(this.collection, hit.id).aspectRatio ?? DEFAULT_ASPECT_RATIO);
    const gaps = (aspectRatios.length - 1) * this.gap;
    const naturalWidth = aspectRatios.reduce((sum, r) => sum + r * height, 0);
    const stretch =
      Math.abs(naturalWidth + gaps - width) < width * MAX_STRETCH_FRACTION ? (width - gaps) / naturalWidth : 1;
    for (const aspectRatio of aspectRatios) {
      const hit = this.hits[this.placedCount];
      const tile = this.#renderTile(hit, this.placedCount);
      const tileWidth = aspectRatio * height * stretch;
      Object.assign(tile.style, {
        left: `${x}px`,
        top: `${this.bottom}px`,
        width: `${tileWidth}px`,
        height: `${height}px`,
      });
      x += tileWidth + this.gap;
      this.#add(tile);
      this.placedCount += 1;
    }
    this.bottom += height + this.rowGap;
  }

  /**
   * @param {Hit} hit
   * @param {number} index
   */
  #renderTile(hit, index) {
    const thumbnail = getThumbnail(this.collection, hit.id);
    // While a tile was off the page, the cache may have replaced its image.
    const previousTile = this.tiles.get(hit.id);
    const tile = previousTile?.contains(thumbnail.image) ? previousTile : createTile(this.collection, hit.id);
    this.tiles.set(hit.id, tile);
    if (tile.hit !== hit && !thumbnail.isMissing) drawBox(nonNull($('.tile-button', tile)), hit, thumbnail.image);
    bindTile(tile, this.collection, hit, this.captionAttribute, this.source.hasWholeFiles);
    const displayScore = hit.relevance ?? hit.score;
    $('small', tile).replaceChildren(
      ...(displayScore == null
        ? []
        : [el('span', {}, hit.relevance == null ? 'Score ' : 'Relevance '), displayScore.toFixed(2)]),
    );

    $('.matched', tile).textContent = describeKeywordMatches(hit);
    $('.score-bar', tile).style.width = `${Math.round(Math.max(0, displayScore ?? 0) * 100)}%`;
    tile.classList.toggle('less-relevant', index >= this.goodMatchCount);
    nonNull($('.tile-button', tile)).tabIndex = index === this.focusIndex ? 0 : -1;
    return tile;
  }

  /**
   * @param {number} index
   * @param {FocusOptions} [options]
   */
  #focusTile(index, options) {
    const [previousButton, button] = [this.focusIndex, index].map(
      (i) => /** @type {Maybe<HTMLElement>} */ (this.tiles.get(this.hits[i]?.id)?.querySelector('.tile-button')),
    );
    if (previousButton) previousButton.tabIndex = -1;
    this.focusIndex = index;
    nonNull(button).tabIndex = 0;
    nonNull(button).focus(options);
  }

  /**
   * @param {string} key
   * @param {Tile} tile
   */
  #moveFocus(key, tile) {
    /** @param {number} i */
    const getRect = (i) => nonNull(this.tiles.get(this.hits[i].id)).getBoundingClientRect();
    const to = nextFocusIndex(key, this.hits.indexOf(tile.hit), this.placedCount, getRect);
    if (to !== null) this.#focusTile(to);
    return to !== null;
  }
}
