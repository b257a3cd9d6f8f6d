// Places tiles (square thumbnails) on the zoomed-out embedding map. Each tile is placed as a callout: beside its point
// instead of on top of it, where the tile could hide an entire small cluster.
import { OccupancyGrid } from './map_layout.js';

/** @typedef {import('./map_camera.js').Position} Position */
/** @typedef {import('./map_source.js').Point} Point */
/** @typedef {import('./map_layout.js').Tile} Tile */

/** Tiles avoid covering up to this many points. If they avoided all points, no free space would be left. */
const MAX_PROTECTED_POINTS = 1500;
/** The height of the caption below a tile, in pixels. */
export const CAPTION_HEIGHT = 22;
const GAP_PIXELS = 8;

export class CalloutLayout {
  /** @type {Tile[]} */
  tiles = [];

  /**
   * `side` is the side length of a tile in pixels. The tiles of the previous frame keep their positions where possible.
   * @param {import('./map_camera.js').Camera} camera
   * @param {Point[]} pointsToAvoid
   * @param {number} side
   * @param {Tile[]} previousTiles
   */
  constructor(camera, pointsToAvoid, side, previousTiles) {
    this.camera = camera;
    this.side = side;
    this.occupancy = new OccupancyGrid(camera);

    // Reserve the top right corner for the toolbar, which is horizontal on phones and vertical otherwise.
    const isPhone = matchMedia('(max-width: 760px)').matches;
    const toolbar = isPhone ? { width: 164, height: 54 } : { width: 58, height: 166 };
    const toolbarCenter = { x: camera.width - toolbar.width / 2, y: toolbar.height / 2 };
    this.occupancy.reserve(toolbarCenter, toolbar.width, toolbar.height);

    // A tile's anchor is the screen position of its point. Its offset from the anchor is in multiples of `side`.
    this.previousOffsets = new Map(
      previousTiles.map(({ point, x, y, anchor }) => [
        point.id,
        anchor && { x: (x - anchor.x) / side, y: (y - anchor.y) / side },
      ]),
    );
    for (const point of pointsToAvoid.slice(0, MAX_PROTECTED_POINTS))
      this.occupancy.reservePoint(camera.mapToView(point));
  }

  /**
   * Adds a tile for `point` if there is space for the tile and its caption. Returns the new tile, if any.
   * @param {Point} point
   */
  add(point, captionWidth = 0) {
    const { side } = this;
    const anchor = this.camera.mapToView(point);
    // A width of 0 means that there is no caption, so the height is 0 too.
    const captionHeight = captionWidth && CAPTION_HEIGHT;
    const offset = this.occupancy.reserveNear(
      { x: anchor.x, y: anchor.y + captionHeight / 2 },
      Math.max(side, captionWidth) + GAP_PIXELS,
      side + captionHeight + GAP_PIXELS,
      side,
      this.previousOffsets.get(point.id),
    );

    const tile = offset && { x: anchor.x + offset.x * side, y: anchor.y + offset.y * side, point, side, anchor };
    if (tile) this.tiles.push(tile);
    return tile;
  }
}
