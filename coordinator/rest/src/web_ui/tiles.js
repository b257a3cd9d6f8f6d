// The image tiles of the grid and the timeline, and their mouse, touch and keyboard handling.
import { badgeText, isOnlyPage } from './file_tiles.js';
import { parseFrameId } from './moments.js';
import { selection, showSelectionLimit } from './selection.js';
import { getThumbnail, onImageChange } from './thumbnails.js';
import { $, el, eventTarget, formatValue, nonNull, showToast } from './ui.js';

/**
 * The keyboard shortcuts for the focused tile: "More like this" and "Less like this".
 * @type {Record<string, ImageAction>}
 */
const KEY_ACTIONS = { '+': 'more', '=': 'more', '-': 'less' };
/** The duration of the long press that selects a tile. */
const LONG_PRESS_MS = 450;

/** @param {Event} event */
const eventTile = (event) => /** @type {Tile | null} */ (eventTarget(event).closest('.hit'));

/**
 * @param {string} collection
 * @param {string} id
 */
export function createTile(collection, id) {
  const entry = getThumbnail(collection, id);

  /**
   * @param {ImageAction | 'select'} action
   * @param {string} text
   * @param {string} label
   */
  const actionButton = (action, text, label) =>
    el('button', { tabIndex: -1, title: label, 'aria-label': `${label}: ${id}`, 'data-action': action }, text);
  const actions = el(
    'span',
    { className: 'tile-actions' },
    actionButton('more', '+', 'More like this'),
    actionButton('less', '−', 'Less like this'),
    actionButton('like', 'Find similar', 'Find similar'),
  );

  const frame = parseFrameId(id);
  const name = el('b', {}, frame?.video ?? id);
  const info = el('span', { className: 'tile-info', 'aria-hidden': 'true' }, name, el('small'));
  const parts = [
    el('button', { className: 'tile-button' }, entry.image),
    info,
    actions,
    actionButton('select', '', 'Select'),
    el('i', { className: 'score-bar' }),
    el('small', { className: 'caption' }),
    el('small', { className: 'matched' }),
    el('small', { className: frame ? 'tile-badge video' : 'tile-badge' }),
  ];

  return /** @type {Tile} */ (/** @type {HTMLElement} */ (el('li', { className: 'hit' }, ...parts)));
}

/** @param {Tile} tile */
function updateSelected(tile) {
  const isSelected = selection.has(tile.hit.id);
  tile.classList.toggle('is-selected', isSelected);
  nonNull($('[data-action=select]', tile)).ariaPressed = `${isSelected}`;
}

selection.subscribe(() => {
  for (const tile of document.querySelectorAll('#search .hit')) updateSelected(/** @type {Tile} */ (tile));
});

/**
 * Binds a tile to a hit, and shows the value of `captionAttribute` below it.
 * @param {Tile} tile
 * @param {string} collection
 * @param {Hit} hit
 * @param {string} captionAttribute
 * @param {boolean} isWholeFile Whether the hit stands for all frames or pages of its file.
 */
export function bindTile(tile, collection, hit, captionAttribute, isWholeFile = false) {
  Object.assign(tile, { hit, captionAttribute, isWholeFile });
  updateSelected(tile);
  showDetails(tile, getThumbnail(collection, hit.id));
}

/**
 * Shows a tile's badge and caption, and its attributes in place of a missing thumbnail.
 * @param {Tile} tile
 * @param {Thumbnail} entry
 */
async function showDetails(tile, entry) {
  const [{ all, custom }] = await Promise.all([entry.details, entry.ready]);
  const lacksPages = tile.isWholeFile && Number(all.pages) > 1 && (await isOnlyPage(entry.collection, entry.id));
  const { hit, captionAttribute, isWholeFile = false } = tile;
  $('.tile-badge', tile).textContent = badgeText(hit, all, isWholeFile && !lacksPages);

  const value = captionAttribute ? all[captionAttribute] : undefined;
  // Three significant digits are enough for scores.
  const displayValue = typeof value === 'number' && Math.abs(value) < 1 ? Number(value.toPrecision(3)) : value;
  $('.caption', tile).textContent = displayValue === undefined ? '' : formatValue(displayValue);

  // The image stays in the tile, because the cache follows only the images on the page.
  const button = nonNull($('.tile-button', tile));
  const wasMissing = tile.classList.contains('no-thumbnail');
  entry.image.hidden = tile.classList.toggle('no-thumbnail', Boolean(entry.isMissing));
  if (entry.isMissing) {
    const lines = Object.entries(custom).map(([name, value]) => `${name}: ${formatValue(value)}`);
    button.replaceChildren(entry.image, el('b', {}, hit.id), el('span', { className: 'attributes' }, lines.join('\n')));
  } else if (wasMissing) {
    button.replaceChildren(entry.image);
  }
}

onImageChange((entry) => {
  const tile = /** @type {Tile | null} */ (entry.image.closest('.hit'));
  if (tile?.hit) showDetails(tile, entry);
});

/**
 * Calls `callback` on a long press of a tile, and suppresses the context menu and the click that would follow.
 * @param {HTMLElement} list
 * @param {(tile: Tile) => void} callback
 */
function onLongPress(list, callback) {
  let timer = 0;
  let isTouch = false;
  let hasFired = false;
  list.addEventListener('pointerdown', (event) => {
    const tile = eventTile(event);
    clearTimeout(timer);
    isTouch = event.pointerType === 'touch';
    hasFired = false;
    if (!tile || !isTouch) return;
    timer = setTimeout(() => {
      hasFired = true;
      callback(tile);
    }, LONG_PRESS_MS);
  });

  for (const type of ['pointerup', 'pointercancel']) list.addEventListener(type, () => clearTimeout(timer));
  list.addEventListener('contextmenu', (event) => {
    if (isTouch) {
      event.preventDefault();
    }
  });
  list.addEventListener('touchend', (event) => {
    if (hasFired && event.cancelable) {
      event.preventDefault();
    }
  });
}

/**
 * Handles input on the tiles in `list`. `idsBetween` resolves to the IDs in a range of tiles, or to null if `from`
 * is a tile of an earlier search. `moveFocus` returns whether it handled the key.
 * @param {HTMLElement} list
 * @param {TileActions} actions
 * @param {{
 *   idsBetween(from: Tile, to: Tile): Promise<string[] | null>,
 *   moveFocus(key: string, tile: Tile): boolean,
 * }} navigation
 */
export function initTileEvents(list, { open, runAction }, { idsBetween, moveFocus }) {
  /**
   * The tile that was selected last, at which a Shift-click range starts.
   * @type {Tile | undefined}
   */
  let anchorTile;

  /** @param {Tile} tile */
  const select = async (tile, isRange = false) => {
    const from = selection.size ? anchorTile : undefined;
    anchorTile = tile;
    const rangeIds =
      isRange &&
      from &&
      (await idsBetween(from, tile).catch(({ message }) => {
        showToast(message);
        return [];
      }));
    if (!rangeIds && selection.has(tile.hit.id)) selection.delete([tile.hit.id]);
    else if (!selection.add(rangeIds || [tile.hit.id])) showSelectionLimit();
  };

  onLongPress(list, select);
  list.addEventListener('click', (event) => {
    const tile = eventTile(event);
    const action = /** @type {ImageAction | 'select' | undefined} */ (eventTarget(event).dataset.action);
    if (!tile) return;
    // Enter fires a click with `detail` 0, which opens the image even while there is a selection.
    const isSelecting = event.shiftKey || event.ctrlKey || event.metaKey || (selection.size > 0 && event.detail > 0);
    if (action && action !== 'select') runAction(action, tile.hit, tile);
    else if (action || isSelecting) select(tile, event.shiftKey);
    else open(tile.hit);
  });

  list.addEventListener('keydown', (event) => {
    const tile = eventTile(event);
    if (!tile || event.ctrlKey || event.metaKey || event.altKey) return;
    if (KEY_ACTIONS[event.key]) runAction(KEY_ACTIONS[event.key], tile.hit, tile);
    else if (event.key === ' ') select(tile, event.shiftKey);
    else if (!moveFocus(event.key, tile)) return;
    event.preventDefault();
  });
  // Firefox would fire a click when the space bar is released.
  list.addEventListener('keyup', (event) => {
    if (event.key === ' ' && eventTile(event)) {
      event.preventDefault();
    }
  });
}
