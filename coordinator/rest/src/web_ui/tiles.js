// The image tiles of the grid and the timeline, and their mouse, touch and keyboard handling.
import { badgeText } from './file_tiles.js';
import { parseFrameId } from './moments.js';
import { selection, showSelectionLimit } from './selection.js';
import { getImageDetails, getThumbnail } from './thumbnails.js';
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
 * Replaces a missing thumbnail with the image's attributes.
 * @param {Tile} tile
 * @param {string} collection
 * @param {string} id
 */
async function showPlaceholder(tile, collection, id) {
  tile.classList.add('no-thumbnail');
  const attributeList = el('span', { className: 'attributes' });
  nonNull($('.tile-button', tile)).replaceChildren(el('b', {}, id), attributeList);
  const attributes = (await getImageDetails(collection, id)).custom;
  attributeList.textContent = Object.entries(attributes)
    .map(([name, value]) => `${name}: ${formatValue(value)}`)
    .join('\n');
}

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

  const tile = /** @type {Tile} */ (/** @type {HTMLElement} */ (el('li', { className: 'hit' }, ...parts)));
  entry.ready.then(() => (entry.isMissing ? showPlaceholder(tile, collection, id) : null));
  return tile;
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
export async function bindTile(tile, collection, hit, captionAttribute, isWholeFile = false) {
  tile.hit = hit;
  tile.captionAttribute = captionAttribute;
  updateSelected(tile);
  const { all } = await getImageDetails(collection, hit.id);
  if (tile.hit === hit) $('.tile-badge', tile).textContent = badgeText(hit, all, isWholeFile);

  const value = captionAttribute ? all[captionAttribute] : undefined;
  // Three significant digits are enough for scores.
  const displayValue = typeof value === 'number' && Math.abs(value) < 1 ? Number(value.toPrecision(3)) : value;
  // A later call may have chosen another caption attribute while the details were loading.
  if (tile.captionAttribute === captionAttribute) {
    $('.caption', tile).textContent = displayValue === undefined ? '' : formatValue(displayValue);
  }
}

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
