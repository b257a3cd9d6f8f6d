// The grid of selected images beside the embedding map. Only the rows in view are rendered, so that it stays fast with
// the largest selection.
import { clamp } from './map_camera.js';
import { selection } from './selection.js';
import { getThumbnail, onImageChange } from './thumbnails.js';
import { $, el, formatValue, setText } from './ui.js';

const MIN_TILE_PIXELS = 116;
/** The number of rows that are rendered above and below the visible ones. */
const OVERSCAN_ROWS = 2;
/** Delays thumbnail requests, so that fast scrolling does not load the rows that it skips. */
const LOAD_DELAY_MS = 80;

/** @implements {ImageList} */
export class SelectionGrid {
  collection = '';
  captionAttribute = '';
  ids = selection.ids;
  /**
   * The rendered tiles, by image ID.
   * @type {Map<string, HTMLElement>}
   */
  tiles = new Map();
  /** The index of the tile that the Tab key reaches. It stays rendered when it scrolls out of view. */
  focusIndex = 0;
  columnCount = 1;
  list = el('ol', { onkeydown: (event) => this.#onKey(event) });
  root = el('section', { id: 'map-selection', 'aria-label': 'Selection', hidden: true }, this.list);

  /** @param {(id: string) => void} openImage */
  constructor(openImage) {
    this.openImage = openImage;
    this.root.addEventListener('scroll', () => this.#render(), { passive: true });
    new ResizeObserver(() => this.#render()).observe(this.root);
    selection.subscribe(() => this.#onSelectionChange());
    onImageChange(({ id }) => {
      const tile = this.tiles.get(id);
      if (tile) this.#loadTile(tile, id);
    });
  }

  /**
   * Shows the selection, with the value of `captionAttribute` on each image.
   * @param {string} collection
   * @param {string} captionAttribute
   */
  show(collection, captionAttribute) {
    this.collection = collection;
    this.captionAttribute = captionAttribute;
    for (const [id, tile] of this.tiles) this.#loadTile(tile, id);
    this.#render();
  }

  /** @param {string | null} id */
  tile(id) {
    return id === null ? undefined : this.tiles.get(id);
  }

  /**
   * Focuses an image after the viewer has closed, unless the viewer was opened from the map itself.
   * @param {string} id
   */
  focus(id) {
    if (selection.has(id) && !document.activeElement?.matches('canvas')) this.#focusTile(this.ids.indexOf(id));
  }

  /** @param {string} id */
  async getHitWithNeighbors(id) {
    const index = this.ids.indexOf(id);
    if (index < 0) return [];
    const ids = [this.ids[index - 1], id, this.ids[index + 1]];
    return ids.map((neighborId) => (neighborId ? { id: neighborId } : undefined));
  }

  #onSelectionChange() {
    const hadFocus = this.root.contains(document.activeElement);
    this.ids = selection.ids;
    this.focusIndex = Math.max(0, Math.min(this.focusIndex, this.ids.length - 1));
    if (!this.ids.length) this.root.scrollTop = 0;
    this.#render();

    if (!hadFocus) return;
    if (this.ids.length) this.#focusTile(this.focusIndex);
    else $('#map canvas').focus();
  }

  #render() {
    const { root, list, ids } = this;
    root.hidden = !ids.length;
    this.columnCount = Math.max(1, Math.floor(list.clientWidth / MIN_TILE_PIXELS));
    const side = list.clientWidth / this.columnCount;
    list.style.height = `${Math.ceil(ids.length / this.columnCount) * side}px`;

    // The width is 0 while the grid or the map is hidden.
    const indexes = side ? this.#indexesToRender(side) : [];
    const previousTiles = this.tiles;
    this.tiles = new Map(indexes.map((index) => [ids[index], this.#placeTile(index, side)]));
    for (const [id, tile] of previousTiles) {
      if (!this.tiles.has(id)) tile.remove();
    }
    // Insert only the new tiles, because moving an element would make it lose the focus.
    for (const [position, tile] of [...this.tiles.values()].entries()) {
      if (!tile.isConnected) list.insertBefore(tile, list.children[position] ?? null);
    }
  }

  /** @param {number} side The width and height of a tile in pixels. */
  #indexesToRender(side) {
    const { scrollTop, clientHeight } = this.root;
    const firstRow = Math.floor(scrollTop / side) - OVERSCAN_ROWS;
    const endRow = Math.ceil((scrollTop + clientHeight) / side) + OVERSCAN_ROWS;
    const from = clamp(firstRow * this.columnCount, 0, this.ids.length);
    const to = clamp(endRow * this.columnCount, 0, this.ids.length);
    const indexes = Array.from({ length: to - from }, (_, i) => from + i);
    return [...new Set([...indexes, this.focusIndex])].sort((a, b) => a - b);
  }

  /**
   * @param {number} index
   * @param {number} side
   */
  #placeTile(index, side) {
    const id = this.ids[index];
    const tile = this.tiles.get(id) ?? this.#createTile(id);
    tile.style.left = `${(index % this.columnCount) * side}px`;
    tile.style.top = `${Math.floor(index / this.columnCount) * side}px`;
    tile.style.width = `${side}px`;
    tile.style.height = `${side}px`;
    tile.ariaPosInSet = `${index + 1}`;
    tile.ariaSetSize = `${this.ids.length}`;
    $('.open-image', tile).tabIndex = index === this.focusIndex ? 0 : -1;
    return tile;
  }

  /** @param {string} id */
  #createTile(id) {
    const onfocus = () => {
      this.focusIndex = this.ids.indexOf(id);
    };
    const onOpen = () => this.openImage(id);
    const onDeselect = () => selection.delete([id]);
    const tile = el(
      'li',
      {},
      el('button', { className: 'open-image', title: id, onfocus, onclick: onOpen }),
      el('small'),
      el(
        'button',
        { className: 'deselect', tabIndex: -1, ariaLabel: `Deselect ${id}`, onfocus, onclick: onDeselect },
        '×',
      ),
    );
    setTimeout(() => {
      if (tile.isConnected) this.#loadTile(tile, id);
    }, LOAD_DELAY_MS);
    return tile;
  }

  /**
   * @param {HTMLElement} tile
   * @param {string} id
   */
  async #loadTile(tile, id) {
    const thumbnail = getThumbnail(this.collection, id);
    const { all: attributes } = await thumbnail.details;
    setText($('small', tile), formatValue(attributes[this.captionAttribute] ?? ''));

    const button = $('.open-image', tile);
    const { src } = thumbnail.image;
    if (button.querySelector('img')?.src === src) return;
    button.replaceChildren(src ? el('img', { referrerPolicy: 'no-referrer', src, alt: id }) : id);
  }

  /** @param {number} index */
  #focusTile(index) {
    this.focusIndex = clamp(index, 0, this.ids.length - 1);
    this.#render();
    this.tile(this.ids[this.focusIndex])?.querySelector('button')?.focus();
  }

  /** @param {KeyboardEvent} event */
  #onKey(event) {
    if (event.ctrlKey || event.metaKey || event.altKey) return;
    /** @type {Record<string, number>} */
    const steps = {
      ArrowLeft: -1,
      ArrowRight: 1,
      ArrowUp: -this.columnCount,
      ArrowDown: this.columnCount,
      Home: -this.ids.length,
      End: this.ids.length,
    };

    if (event.key === ' ') selection.delete([this.ids[this.focusIndex]]);
    else if (steps[event.key]) this.#focusTile(this.focusIndex + steps[event.key]);
    else return;
    event.preventDefault();
  }
}
