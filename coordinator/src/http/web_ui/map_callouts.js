// Places thumbnails on the zoomed-out map. They are offset from their points, since one could hide an entire small
// cluster.
import { OccupancyGrid } from './map_layout.js';

/** @typedef {import('./map_camera.js').Position} Position */
/** @typedef {import('./map_source.js').Point} Point */
/** @typedef {import('./map_layout.js').Tile} Tile */

/** The maximum number of dots that thumbnails must not cover. With more, outliers would leave no free space. */
const MAX_PROTECTED_DOTS = 1500;
/** The height of the label below a thumbnail, in pixels. */
export const CAPTION_HEIGHT = 22;

export class Callouts {
  /** @type {Tile[]} */
  tiles = [];

  /**
   * `side` is the thumbnail size in pixels. The tiles of the previous frame keep their positions where possible.
   * @param {import('./map_camera.js').Camera} camera
   * @param {Point[]} dots
   * @param {number} side
   * @param {Tile[]} previousTiles
   */
  constructor(camera, dots, side, previousTiles) {
    this.camera = camera;
    this.side = side;
    this.occupancy = new OccupancyGrid(camera);

    // Reserve the top right corner for the toolbar, which is horizontal on phones and vertical otherwise.
    const isPhone = matchMedia('(max-width: 760px)').matches;
    const width = isPhone ? 164 : 58;
    const height = isPhone ? 54 : 166;
    this.occupancy.reserve({ x: camera.width - width / 2, y: height / 2 }, width, height);

    this.previousOffsets = new Map(
      previousTiles.map(({ point, x, y, from }) => [
        point.id,
        from && { x: (x - from.x) / side, y: (y - from.y) / side },
      ]),
    );
    for (const dot of dots.slice(0, MAX_PROTECTED_DOTS)) this.occupancy.reserveDot(camera.toView(dot));
  }

  /**
   * Adds a thumbnail for `point` if there is space for it and its caption. Returns the new tile, if any.
   * @param {Point} point
   */
  add(point, captionWidth = 0) {
    const { side } = this;
    const from = this.camera.toView(point);
    const captionHeight = captionWidth && CAPTION_HEIGHT;
    const offset = this.occupancy.reserveNear(
      { x: from.x, y: from.y + captionHeight / 2 },
      Math.max(side, captionWidth) + 8,
      side + captionHeight + 8,
      side,
      this.previousOffsets.get(point.id),
    );

    const tile = offset && { x: from.x + offset.x * side, y: from.y + offset.y * side, point, side, from };
    if (tile) this.tiles.push(tile);
    return tile;
  }
}
