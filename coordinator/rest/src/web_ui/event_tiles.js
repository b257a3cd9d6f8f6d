// A list of images in the alerts view. A tile opens its image, frame or page in the viewer.
import { partTitle } from './moments.js';
import { getThumbnail, onImageChange } from './thumbnails.js';
import { $, el, setText } from './ui.js';

const TIME_ONLY_FOR_MS = 12 * 60 * 60 * 1000;

/** @param {string} time */
function formatEventTime(time) {
  const date = new Date(time);
  const isOld = Date.now() - date.getTime() > TIME_ONLY_FOR_MS;
  return date.toLocaleString('en-GB', { dateStyle: isOld ? 'medium' : undefined, timeStyle: 'medium' });
}

export class EventTiles {
  /** @type {(Hit & { time?: string })[]} */
  hits = [];
  /** @type {Map<string, HTMLElement>} */
  #tiles = new Map();
  #collection = '';

  /**
   * @param {HTMLElement} root
   * @param {(id: string) => void} open
   */
  constructor(root, open) {
    this.root = root;
    this.open = open;
    onImageChange(({ collection, id }) => {
      if (collection === this.#collection && this.#tiles.has(id)) this.#paint(id);
    });
  }

  /**
   * Shows hits. Those with a `time` are events, and get a caption. The tiles that remain keep their elements.
   * @param {string} collection
   * @param {EventTiles['hits']} hits
   */
  show(collection, hits) {
    const previous = collection === this.#collection ? this.#tiles : new Map();
    this.#collection = collection;
    this.hits = hits;
    this.#tiles = new Map(hits.map((hit) => [hit.id, previous.get(hit.id) ?? this.#createTile(hit)]));

    const tiles = [...this.#tiles.values()];
    for (const child of [...this.root.children]) if (!tiles.some((tile) => tile === child)) child.remove();
    for (const [index, hit] of hits.entries()) {
      const next = this.root.children[index] ?? null;
      if (next !== tiles[index]) this.root.insertBefore(tiles[index], next);
      if (hit.time) setText($('time', tiles[index]), formatEventTime(hit.time));
      this.#paint(hit.id);
    }
  }

  /** @param {string | null} id */
  tile(id) {
    return this.#tiles.get(id ?? '');
  }

  /** @param {EventTiles['hits'][number]} hit */
  #createTile({ id, time }) {
    const image = el('img', { alt: '', draggable: false, referrerPolicy: 'no-referrer' });
    const button = el('button', { onclick: () => this.open(id) }, image, time && el('b'));
    return el('li', {}, button, time && el('small', {}, el('time')));
  }

  /** @param {string} id */
  async #paint(id) {
    const thumbnail = getThumbnail(this.#collection, id);
    const [{ all }] = await Promise.all([thumbnail.details, thumbnail.ready]);
    const tile = this.#tiles.get(id);
    if (!tile) return;

    const title = partTitle(id, all.live === true);
    Object.assign($('button', tile), { title, ariaLabel: title });
    const name = tile.querySelector('b');
    if (name) setText(name, title);
    const image = /** @type {HTMLImageElement} */ (tile.querySelector('img'));
    // A tile with neither a caption nor a thumbnail shows its title.
    image.alt = name || thumbnail.image.src ? '' : title;
    if (!thumbnail.image.src) image.removeAttribute('src');
    else if (image.src !== thumbnail.image.src) image.src = thumbnail.image.src;
  }
}
