// A picture on the wall or in the timeline, and what clicks, taps and keys do with it.
import { selection, tooMany } from './selection.js';
import { details, thumbnail } from './thumbnails.js';
import { $, el, readable, say, sure, targetOf } from './ui.js';

/** Actions of keys on a picture. @type {Record<string, Act>} */
const ACTS = { '+': 'more', '=': 'more', '-': 'less' };
/** Milliseconds for which a finger rests on a picture to select it. */
const HOLD = 450;

/** @param {Event} event */
const tileOf = (event) => /** @type {Tile | null} */ (targetOf(event).closest('.hit'));

/** Replaces a missing thumbnail with the picture's attributes.
 * @param {Tile} tile @param {string} collection @param {string} id */
async function describe(tile, collection, id) {
  tile.classList.add('bare');
  const facts = el('span', { className: 'facts' });
  sure($('.show', tile)).replaceChildren(el('b', {}, id), facts);
  const found = (await details(collection, id)).own;
  facts.textContent = Object.entries(found).map(([name, value]) => `${name}: ${readable(value)}`).join('\n');
}

/** @param {string} collection @param {string} id */
export function newTile(collection, id) {
  const entry = thumbnail(collection, id);
  /** @param {Act | 'pick'} what @param {string} text @param {string} label */
  const act = (what, text, label) => el('button', { tabIndex: -1, title: label, 'aria-label': `${label}: ${id}`, 'data-act': what }, text);
  const marks = el('span', { className: 'marks' }, act('more', '+', 'More of this'), act('less', '−', 'Less of this'), act('like', 'More like this', 'More like this'));
  const words = el('span', { className: 'words', 'aria-hidden': 'true' }, el('b', {}, id), el('small'));
  const parts = [el('button', { className: 'show' }, entry.image), words, marks, act('pick', '', 'Select'), el('i', { className: 'bar' }), el('small', { className: 'under' }), el('small', { className: 'matched' })];
  const tile = /** @type {Tile} */ (/** @type {HTMLElement} */ (el('li', { className: 'hit' }, ...parts)));
  entry.ready.then(() => (entry.missing ? describe(tile, collection, id) : null));
  return tile;
}

/** @param {Tile} tile */
function showPicked(tile) {
  const picked = selection.has(tile.hit.id);
  tile.classList.toggle('picked', picked);
  sure($('[data-act=pick]', tile)).ariaPressed = `${picked}`;
}
selection.listen(() => {
  for (const tile of document.querySelectorAll('#search .hit')) showPicked(/** @type {Tile} */ (tile));
});

/** Gives a tile its hit, and writes the attribute `under` below it.
 * @param {Tile} tile @param {string} collection @param {Hit} hit @param {string} under */
export async function dress(tile, collection, hit, under) {
  Object.assign(tile, { hit, under });
  showPicked(tile);
  const value = under ? (await details(collection, hit.id)).all[under] : undefined;
  // Nobody compares scores by their sixth digit.
  const short = typeof value === 'number' && Math.abs(value) < 1 ? Number(value.toPrecision(3)) : value;
  if (tile.under === under) $('.under', tile).textContent = short === undefined ? '' : readable(short);
}

/** Calls `held(tile)` when a finger rests on a tile. The browser's menu, and the click that would follow, are left out.
 * @param {HTMLElement} list @param {(tile: Tile) => void} held */
function onHold(list, held) {
  let [timer, touched] = [0, false];
  let done = false;
  list.addEventListener('pointerdown', (event) => {
    const tile = tileOf(event);
    clearTimeout(timer);
    [touched, done] = [event.pointerType === 'touch', false];
    if (!tile || !touched) return;
    timer = setTimeout(() => {
      done = true;
      held(tile);
    }, HOLD);
  });
  for (const end of ['pointerup', 'pointercancel']) list.addEventListener(end, () => clearTimeout(timer));
  list.addEventListener('contextmenu', (event) => touched && event.preventDefault());
  list.addEventListener('touchend', (event) => done && event.cancelable && event.preventDefault());
}

/** Handles the tiles in `list`. `between(from, to)` promises the ids from one tile to another, or null if `from` is of other hits.
 * `move(key, tile)` moves the focus, and returns false for a key that does not.
 * @param {HTMLElement} list @param {TileActions} actions
 * @param {{ between(from: Tile, to: Tile): Promise<string[] | null>, move(key: string, tile: Tile): boolean }} order */
export function handleTiles(list, { open, act }, { between, move }) {
  /** @type {Tile | undefined} */ let last;
  /** @param {Tile} tile */
  const pick = async (tile, range = false) => {
    const from = selection.size ? last : undefined;
    last = tile;
    const ids = range && from && await between(from, tile).catch(({ message }) => {
      say(message, { shown: true });
      return [];
    });
    if (!ids && selection.has(tile.hit.id)) selection.delete([tile.hit.id]);
    else if (!selection.add(ids || [tile.hit.id])) tooMany();
  };
  onHold(list, pick);
  list.addEventListener('click', (event) => {
    const tile = tileOf(event);
    const what = /** @type {Act | 'pick' | undefined} */ (targetOf(event).dataset.act);
    if (!tile) return;
    // Enter is a click without a count, and always opens the picture.
    const picking = event.shiftKey || event.ctrlKey || event.metaKey || (selection.size > 0 && event.detail > 0);
    if (what && what !== 'pick') act(what, tile.hit, tile);
    else if (what || picking) pick(tile, event.shiftKey);
    else open(tile.hit);
  });
  list.addEventListener('keydown', (event) => {
    const tile = tileOf(event);
    if (!tile || event.ctrlKey || event.metaKey || event.altKey) return;
    if (ACTS[event.key]) act(ACTS[event.key], tile.hit, tile);
    else if (event.key === ' ') pick(tile, event.shiftKey);
    else if (!move(event.key, tile)) return;
    event.preventDefault();
  });
  // Firefox clicks when the space bar is released.
  list.addEventListener('keyup', (event) => event.key === ' ' && tileOf(event) && event.preventDefault());
}
