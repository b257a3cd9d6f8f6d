// The thumbnails of the map from afar. They stand beside their points, because one would hide a whole small cluster.
import { Room } from './map_places.js';

/** @typedef {import('./map_camera.js').Spot} Spot */
/** @typedef {import('./map_source.js').Point} Point */
/** @typedef {import('./map_places.js').Tile} Tile */

/** Only so many dots are kept free, or the strays of a large sample would leave no room. */
const SPARED = 1500;
/** Pixels for a name below a thumbnail. */
export const CAPTION = 22;

export class Callouts {
  /** @type {Tile[]} */ tiles = [];

  /** `before`: the thumbnails of the last frame, which keep their places if they can.
   * @param {import('./map_camera.js').Camera} camera @param {Point[]} dots @param {number} side @param {Tile[]} before */
  constructor(camera, dots, side, before) {
    this.camera = camera;
    this.side = side;
    this.room = new Room(camera);
    // The buttons stand in the upper right corner: in a column, or on phones in a row.
    const [width, height] = matchMedia('(max-width: 760px)').matches ? [164, 54] : [58, 166];
    this.room.take({ x: camera.width - width / 2, y: height / 2 }, width, height);
    this.ways = new Map(before.map(({ point, x, y, from }) => [point.id, from && { x: (x - from.x) / side, y: (y - from.y) / side }]));
    for (const dot of dots.slice(0, SPARED)) this.room.spare(camera.toView(dot));
  }

  /** Adds a point's thumbnail if there is room for it, and for a caption of this width.
   * @param {Point} point */
  add(point, caption = 0) {
    const { side } = this;
    const from = this.camera.toView(point);
    const below = caption && CAPTION;
    const way = this.room.takeBeside({ x: from.x, y: from.y + below / 2 }, Math.max(side, caption) + 8, side + below + 8, side, this.ways.get(point.id));
    const tile = way && { x: from.x + way.x * side, y: from.y + way.y * side, point, side, from };
    if (tile) this.tiles.push(tile);
    return tile;
  }
}
