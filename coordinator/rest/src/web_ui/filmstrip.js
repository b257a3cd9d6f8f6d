// A row of thumbnails in the viewer: the frames or the matching moments of a video, or the pages of a document.
import { fileOf, isOnlyPage, pageId } from './file_tiles.js';
import { getThumbnail } from './thumbnails.js';
import { el } from './ui.js';

/** The number of items that a strip shows on each side of the current one. */
export const STRIP_RADIUS = 30;

/** @typedef {{ id: string, label: string, isMatch?: boolean }} StripItem */

export class Filmstrip {
  /** @type {Map<string, HTMLElement>} */
  #buttons = new Map();

  /**
   * @param {string} collection
   * @param {string} name
   * @param {(id: string) => void} onSelect
   */
  constructor(collection, name, onSelect) {
    this.collection = collection;
    this.onSelect = onSelect;
    this.root = el('div', { className: 'filmstrip', role: 'group', 'aria-label': name });
  }

  /**
   * Shows the items around `currentId`, and centers it. The strip must be on the page.
   * @param {StripItem[]} items
   * @param {string} currentId
   */
  show(items, currentId) {
    const index = items.findIndex(({ id }) => id === currentId);
    const nearby = items.slice(Math.max(0, index - STRIP_RADIUS), index + STRIP_RADIUS + 1);
    const hadFocus = this.root.contains(document.activeElement);
    this.#buttons = new Map(nearby.map((item) => [item.id, this.#buttons.get(item.id) ?? this.#createButton(item)]));
    this.root.replaceChildren(...this.#buttons.values());
    for (const [id, button] of this.#buttons) button.ariaCurrent = `${id === currentId}`;

    const current = this.#buttons.get(currentId);
    if (!current) return;
    this.root.scrollLeft = current.offsetLeft - (this.root.clientWidth - current.offsetWidth) / 2;
    this.root.scrollTop = current.offsetTop - (this.root.clientHeight - current.offsetHeight) / 2;
    if (hadFocus) current.focus({ preventScroll: true });
  }

  /** @param {StripItem} item */
  #createButton({ id, label, isMatch }) {
    const image = el('img', { alt: '', draggable: false });
    const button = el('button', { className: isMatch ? 'match' : '', onclick: () => this.onSelect(id) }, image, label);
    const thumbnail = getThumbnail(this.collection, id);
    thumbnail.details.then(() => {
      if (thumbnail.image.src) image.src = thumbnail.image.src;
    });
    return button;
  }
}

/**
 * Shows the pages of the document that `id` belongs to, below `anchor`.
 * @param {HTMLElement} anchor
 * @param {{ collection: string, id: string, pageCount: number }} page
 * @param {(id: string) => void} open
 */
export async function showPages(anchor, { collection, id, pageCount }, open) {
  if (await isOnlyPage(collection, id)) return;

  const file = fileOf(id);
  const currentPage = Number(id.slice(`${file}#page=`.length)) || 1;
  const firstPage = Math.max(1, currentPage - STRIP_RADIUS);
  const lastPage = Math.min(pageCount, currentPage + STRIP_RADIUS);
  const items = [];
  for (let n = firstPage; n <= lastPage; n += 1) {
    items.push({ id: pageId(id, n), label: `${n}` });
  }
  const strip = new Filmstrip(collection, 'Pages', open);
  strip.root.classList.add('pages');
  anchor.after(strip.root);
  strip.show(items, id);
}
