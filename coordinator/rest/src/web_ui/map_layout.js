// Places labels and thumbnails on the embedding map without overlaps.
import { boundingArea } from './map_camera.js';
import { groupByValue } from './map_colors.js';

/** @typedef {import('./map_camera.js').Position} Position */
/** @typedef {import('./map_source.js').Point} Point */
/**
 * A cluster of points. `point` is the one closest to its center.
 * @typedef {{ name: string, point: Point, area: import('./map_camera.js').Area }} Cluster
 */
/**
 * A thumbnail's center and side length, in view coordinates. If it is offset from its point, `anchor` is that point's
 * position.
 * @typedef {Position & { point: Point, side: number, anchor?: Position }} Tile
 */

/** The cell size of `OccupancyGrid`. */
const CELL_PIXELS = 4;

/** The candidate offsets of a thumbnail from its point, nearest first, in multiples of the thumbnail size. */
const THUMBNAIL_OFFSETS = [0.8, 1.15, 1.5, 1.9, 2.4, 2.9].flatMap((distance) =>
  Array.from({ length: 16 }, (_, i) => ({
    x: distance * Math.sin((i * Math.PI) / 8),
    y: -distance * Math.cos((i * Math.PI) / 8),
  })),
);

/** The number of cells per axis in the grid that `estimateSpacing` uses. */
const SPACING_GRID_SIZE = 128;

/**
 * Returns the point nearest to a position, if one is within `radius`.
 * @param {Point[]} points
 * @param {Position} position
 */
export function nearestPoint(points, { x, y }, radius = Infinity) {
  /** @type {Point | undefined} */
  let best;
  let bestSquaredDistance = radius ** 2;
  for (const point of points) {
    const squaredDistance = (point.x - x) ** 2 + (point.y - y) ** 2;
    if (squaredDistance >= bestSquaredDistance) continue;
    best = point;
    bestSquaredDistance = squaredDistance;
  }
  return best;
}

/**
 * Returns a sample's clusters, largest first. Their centers are medians, which are robust to outliers.
 * @param {Point[]} points
 * @param {string} attribute
 * @returns {Cluster[]}
 */
export const findClusters = (points, attribute) =>
  groupByValue(points, attribute).map(([name, members]) => {
    // Trimming almost half of the points from each side leaves only the median.
    const median = boundingArea(members, { trimFraction: 0.499 });
    return {
      name,
      point: nearestPoint(members, { x: median.left, y: median.top }) ?? members[0],
      // Ignore the outermost points on each side, so that outliers do not inflate the area.
      area: boundingArea(members, { trimFraction: 0.04 }),
    };
  });

/**
 * Estimates the typical distance between neighboring points, from the number of grid cells that contain a point.
 * Each point gets an equal share of the occupied area, and the result is the side length of a square of that size.
 * @param {Point[]} points
 */
export function estimateSpacing(points) {
  const cells = new Set(
    points.map(({ x, y }) => Math.floor(x * SPACING_GRID_SIZE) * SPACING_GRID_SIZE + Math.floor(y * SPACING_GRID_SIZE)),
  );
  return Math.sqrt(cells.size / (points.length || 1)) / SPACING_GRID_SIZE;
}

/** Tracks which parts of the view are occupied. */
export class OccupancyGrid {
  /** @param {{ width: number, height: number }} view */
  constructor({ width, height }) {
    this.columns = Math.ceil(width / CELL_PIXELS);
    this.rows = Math.ceil(height / CELL_PIXELS);
    this.occupied = new Uint8Array(this.columns * this.rows);
  }

  /**
   * Reserves the cells around a dot, so that nothing covers it.
   * @param {Position} dot
   */
  reservePoint({ x, y }) {
    const column = Math.floor(x / CELL_PIXELS);
    const row = Math.floor(y / CELL_PIXELS);
    if (column < 1 || row < 1 || column > this.columns - 2 || row > this.rows - 2) return;
    for (const neighborRow of [row - 1, row, row + 1]) {
      this.occupied.fill(1, neighborRow * this.columns + column - 1, neighborRow * this.columns + column + 2);
    }
  }

  /**
   * Reserves a free, fully visible rectangle near `position`, and returns its offset. Tries `preferredOffset` first.
   * @param {Position} position
   * @param {number} width
   * @param {number} height
   * @param {number} side The thumbnail size, which is the unit of offsets.
   * @param {Position} [preferredOffset]
   */
  reserveNear(position, width, height, side, preferredOffset) {
    const right = this.columns * CELL_PIXELS;
    const bottom = this.rows * CELL_PIXELS;
    if (position.x < 0 || position.y < 0 || position.x > right || position.y > bottom) return undefined;
    return [...(preferredOffset ? [preferredOffset] : []), ...THUMBNAIL_OFFSETS].find((offset) => {
      const x = position.x + offset.x * side;
      const y = position.y + offset.y * side;
      return (
        Math.min(x, right - x) > width / 2 &&
        Math.min(y, bottom - y) > height / 2 &&
        this.reserve({ x, y }, width, height)
      );
    });
  }

  /**
   * Reserves a rectangle if it is free and at least partly visible. Returns whether it succeeded.
   * @param {Position} center
   * @param {number} width
   * @param {number} height
   */
  reserve({ x, y }, width, height) {
    const { columns, rows, occupied } = this;
    const left = Math.max(0, Math.round((x - width / 2) / CELL_PIXELS));
    const right = Math.min(columns, Math.round((x + width / 2) / CELL_PIXELS));
    const top = Math.max(0, Math.round((y - height / 2) / CELL_PIXELS));
    const bottom = Math.min(rows, Math.round((y + height / 2) / CELL_PIXELS));
    if (left >= right || top >= bottom) return false;

    // Test the center first, where most collisions occur. Then every third cell suffices, since no item is smaller than
    // three cells. The loops run two cells too far and clamp the index, so that the last row and column are tested too.
    if (occupied[((top + bottom) >> 1) * columns + ((left + right) >> 1)]) return false;
    for (let row = top; row < bottom + 2; row += 3) {
      for (let column = left; column < right + 2; column += 3) {
        if (occupied[Math.min(row, bottom - 1) * columns + Math.min(column, right - 1)]) return false;
      }
    }

    for (let row = top; row < bottom; row += 1) occupied.fill(1, row * columns + left, row * columns + right);
    return true;
  }
}

/**
 * Places thumbnails greedily in the order of `points`, skipping those that would overlap.
 * @param {Point[]} points
 * @param {import('./map_camera.js').Camera} camera
 * @param {OccupancyGrid} occupancy
 * @param {{ side: number, gap: number, maxTiles: number }} sizes
 */
export function placeTiles(points, camera, occupancy, { side, gap, maxTiles }) {
  /** @type {Tile[]} */
  const tiles = [];
  for (const point of points) {
    if (tiles.length >= maxTiles) break;
    const position = camera.mapToView(point);
    if (occupancy.reserve(position, side + gap, side + gap)) tiles.push({ ...position, point, side });
  }
  return tiles;
}
