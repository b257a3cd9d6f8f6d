// Decides where names and thumbnails stand, so that none covers another.
import { around } from './map_camera.js';
import { groupsOf } from './map_colors.js';

/** @typedef {import('./map_camera.js').Spot} Spot */
/** @typedef {import('./map_source.js').Point} Point */
/** `point`: the one in its middle.
 * @typedef {{ name: string, point: Point, area: import('./map_camera.js').Area }} Cluster */
/** A thumbnail: its middle in the view, and its side. If it stands beside its point, `from` is that.
 * @typedef {Spot & { point: Point, side: number, from?: Spot }} Tile */

/** Pixels of a cell of `Room`. */
const CELL = 4;
/** Where a thumbnail may stand beside its point, the nearest places first, in its sides. */
const BESIDE = [0.8, 1.15, 1.5, 1.9, 2.4, 2.9].flatMap((far) => Array.from({ length: 16 }, (_, i) => ({ x: far * Math.sin(i * Math.PI / 8), y: -far * Math.cos(i * Math.PI / 8) })));
const GRID = 128;

/** The point that is nearest to a spot, if any is within reach.
 * @param {Point[]} points @param {Spot} spot */
export function nearest(points, { x, y }, reach = Infinity) {
  /** @type {Point | undefined} */ let best;
  let least = reach ** 2;
  for (const point of points) {
    const squared = (point.x - x) ** 2 + (point.y - y) ** 2;
    if (squared >= least) continue;
    best = point;
    least = squared;
  }
  return best;
}

/** The clusters of a sample, the largest first. Medians are not drawn away by a few far points.
 * @param {Point[]} points @param {string} attribute @returns {Cluster[]} */
export const clustersOf = (points, attribute) => groupsOf(points, attribute).map(([name, members]) => {
  const median = around(members, 0.499);
  return { name, point: nearest(members, { x: median.left, y: median.top }) ?? members[0], area: around(members, 0.04) };
});

/** The usual distance between neighbors on the map, from the number of small squares that have points.
 * @param {Point[]} points */
export const spacingOf = (points) => Math.sqrt(new Set(points.map(({ x, y }) => Math.floor(x * GRID) * GRID + Math.floor(y * GRID))).size / (points.length || 1)) / GRID;

/** The parts of the view that are taken. */
export class Room {
  /** @param {{ width: number, height: number }} view */
  constructor({ width, height }) {
    this.columns = Math.ceil(width / CELL);
    this.rows = Math.ceil(height / CELL);
    this.taken = new Uint8Array(this.columns * this.rows);
  }

  /** Keeps a dot free.
   * @param {Spot} dot */
  spare({ x, y }) {
    const [column, row] = [Math.floor(x / CELL), Math.floor(y / CELL)];
    if (column < 1 || row < 1 || column > this.columns - 2 || row > this.rows - 2) return;
    for (const one of [row - 1, row, row + 1]) this.taken.fill(1, one * this.columns + column - 1, one * this.columns + column + 2);
  }

  /** Takes a rectangle beside a spot, wholly in view, and returns the way to its middle. Tries the way `before` first.
   * @param {Spot} spot @param {number} width @param {number} height @param {number} side of a thumbnail, the unit of ways @param {Spot} [before] */
  takeBeside(spot, width, height, side, before) {
    const [right, bottom] = [this.columns * CELL, this.rows * CELL];
    if (spot.x < 0 || spot.y < 0 || spot.x > right || spot.y > bottom) return undefined;
    return [...(before ? [before] : []), ...BESIDE].find((way) => {
      const [x, y] = [spot.x + way.x * side, spot.y + way.y * side];
      return Math.min(x, right - x) > width / 2 && Math.min(y, bottom - y) > height / 2 && this.take({ x, y }, width, height);
    });
  }

  /** Takes the rectangle around a spot, if it is in view and free.
   * @param {Spot} middle @param {number} width @param {number} height */
  take({ x, y }, width, height) {
    const { columns, rows, taken } = this;
    const left = Math.max(0, Math.round((x - width / 2) / CELL));
    const right = Math.min(columns, Math.round((x + width / 2) / CELL));
    const top = Math.max(0, Math.round((y - height / 2) / CELL));
    const bottom = Math.min(rows, Math.round((y + height / 2) / CELL));
    if (left >= right || top >= bottom) return false;
    // Nothing is smaller than three cells, so the others need no look. Most rejections come from the middle.
    if (taken[((top + bottom) >> 1) * columns + ((left + right) >> 1)]) return false;
    for (let row = top; row < bottom + 2; row += 3) {
      for (let column = left; column < right + 2; column += 3) {
        if (taken[Math.min(row, bottom - 1) * columns + Math.min(column, right - 1)]) return false;
      }
    }
    for (let row = top; row < bottom; row += 1) taken.fill(1, row * columns + left, row * columns + right);
    return true;
  }
}

/** Thumbnails on as many points as have room, the first ones first.
 * @param {Point[]} points @param {import('./map_camera.js').Camera} camera @param {Room} room
 * @param {{ side: number, gap: number, most: number }} sizes */
export function tilesOf(points, camera, room, { side, gap, most }) {
  /** @type {Tile[]} */ const tiles = [];
  for (const point of points) {
    if (tiles.length >= most) break;
    const at = camera.toView(point);
    if (room.take(at, side + gap, side + gap)) tiles.push({ ...at, point, side });
  }
  return tiles;
}
