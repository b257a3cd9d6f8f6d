// Draws the map, and knows what is at a spot of it.
import { CAPTION, Callouts } from './map_callouts.js';
import { Camera, clamp, holds } from './map_camera.js';
import { batchesOf, dots, haze, hazeOf, lasso, leader, name, tick, tile } from './map_paint.js';
import { Room, nearest, spacingOf, tilesOf } from './map_places.js';
import { selection } from './selection.js';
import { thumbnail } from './thumbnails.js';
import { el, sure } from './ui.js';

/** @typedef {import('./map_camera.js').Spot} Spot */
/** @typedef {import('./map_source.js').Point} Point */
/** @typedef {import('./map_places.js').Tile} Tile */
/** @typedef {import('./map_paint.js').Batch} Batch */
/** `points` have their colors, `faint` ones are grey, and `lit` ones, the best first, are the hits of a search.
 * @typedef {{ collection: string, points: Point[], faint: Point[], lit: Point[], clusters: import('./map_places.js').Cluster[],
 *   colorOf(point: Point): string | undefined }} Scene */

/** From this zoom on, or with so few points in view, points become thumbnails. */
const NEAR = 2.4;
const FEW = 150;
const MOST_TILES = 400;
/** The best hits have thumbnails at any zoom. */
const BEST = 12;
/** Thumbnails that are asked for at once. Those that leave the view meanwhile are never asked for. */
const AT_ONCE = 90;
/** Milliseconds without a move, after which the view is at rest. */
const REST = 140;

export class MapCanvas {
  /** @type {Scene} */ scene = { collection: '', points: [], faint: [], lit: [], clusters: [], colorOf: () => undefined };
  /** @type {Record<'points' | 'faint' | 'lit', Batch[]>} */ batches = { points: [], faint: [], lit: [] };
  /** @type {Point[]} */ selected = [];
  /** @type {Tile[]} */ tiles = [];
  /** @type {Map<string, Thumbnail>} */ pictures = new Map();
  /** The lasso, on the map. @type {Spot[]} */
  outline = [];
  moving = false;
  frame = 0;
  spacing = 0;

  /** `rested()` is called when the camera has stopped, `moved()` at each of its steps.
   * @param {{ moved(): void, rested(): void }} listener */
  constructor({ moved, rested }) {
    this.root = el('canvas', { tabIndex: 0, role: 'application', 'aria-label': 'Map of the pictures', 'aria-describedby': 'map-keys' });
    this.pen = sure(this.root.getContext('2d'));
    this.camera = new Camera(() => {
      this.moving = true;
      clearTimeout(this.resting);
      this.resting = setTimeout(() => {
        this.moving = false;
        this.draw();
        rested();
      }, REST);
      moved();
      this.draw();
    });
    new ResizeObserver(() => this.measure() && this.camera.pan(0, 0)).observe(this.root);
    selection.listen(() => this.#mark());
  }

  /** Returns whether the canvas is shown. */
  measure() {
    const { clientWidth: width, clientHeight: height } = this.root;
    if (width && height) this.camera.resize(width, height);
    return width * height > 0;
  }

  /** @param {Scene} scene */
  show(scene) {
    const style = getComputedStyle(this.root);
    const [paper, ink, quiet, iris, line] = ['raised', 'ink', 'quiet', 'iris', 'line'].map((color) => style.getPropertyValue(`--${color}`));
    this.theme = { paper, ink, quiet, iris, line, font: style.fontFamily };
    /** @param {Point} point */
    const colorOf = (point) => scene.colorOf(point) ?? quiet;
    if (scene.collection !== this.scene.collection) this.pictures.clear();
    this.scene = scene;
    this.spacing = spacingOf(scene.faint.length ? scene.faint : scene.points);
    const ids = new Set((scene.lit.length ? scene.lit : scene.points).map(({ id }) => id));
    this.tiles = this.tiles.filter(({ point }) => ids.has(point.id));
    this.batches = { points: batchesOf(scene.points, colorOf), faint: [{ color: quiet, points: scene.faint }], lit: [{ color: iris, points: scene.lit }] };
    this.haze = scene.lit.length ? hazeOf(scene.lit, () => iris) : hazeOf(scene.points, colorOf);
    this.#mark();
  }

  /** The picture at a spot of the view.
   * @param {Spot} at */
  pointAt(at, reach = 12) {
    const { camera, scene } = this;
    const over = this.tiles.find(({ x, y, side, point }) => Math.max(Math.abs(x - at.x), Math.abs(y - at.y)) <= side / 2 && this.#imageOf(point));
    return over?.point ?? nearest(scene.lit, camera.toMap(at), reach / camera.scale) ?? nearest(scene.points, camera.toMap(at), reach / camera.scale);
  }

  draw() {
    this.frame ||= requestAnimationFrame(() => {
      this.frame = 0;
      if (this.theme && this.root.clientWidth) this.#draw(this.theme);
    });
  }

  #mark() {
    this.selected = selection.size ? [...this.scene.points, ...this.scene.lit].filter(({ id }) => selection.has(id)) : [];
    this.draw();
  }

  /** @param {import('./map_paint.js').Theme} theme */
  #draw(theme) {
    const { pen, camera, scene, batches, root } = this;
    const sharpness = Math.min(devicePixelRatio, 2);
    const [width, height] = [camera.width, camera.height].map((side) => Math.round(side * sharpness));
    if (root.width !== width || root.height !== height) Object.assign(root, { width, height });
    pen.reset();
    pen.scale(sharpness, sharpness);
    Object.assign(pen, { font: `600 ${camera.width < 600 ? 11 : 13}px ${theme.font}`, textAlign: 'center', textBaseline: 'middle', imageSmoothingQuality: this.moving ? 'low' : 'medium' });
    const area = camera.area(0.06);
    const seen = scene.points.filter((point) => holds(area, point));
    const crowd = Math.max(seen.length, scene.faint.filter((point) => holds(area, point)).length);
    const radius = clamp(Math.min(0.17 * Math.sqrt(camera.width * camera.height / (crowd + 1)), 0.6 * this.spacing * camera.scale), 1.1, 3.6);
    const hasty = this.moving && crowd > 3000;
    pen.globalAlpha = (scene.lit.length ? 0.8 : 0.3) * clamp((NEAR + 1 - camera.zoom) / NEAR, 0, 1);
    if (this.haze && pen.globalAlpha) haze(pen, camera, this.haze);
    pen.globalAlpha = 0.16;
    dots(pen, camera, batches.faint, radius, hasty);
    pen.globalAlpha = clamp(0.85 - 0.2 * (camera.zoom - NEAR), 0.5, 0.85);
    dots(pen, camera, batches.points, radius, hasty);
    // A veil pales dense places, too; transparent dots would add up there.
    Object.assign(pen, { globalAlpha: 0.62, fillStyle: theme.paper });
    if (scene.lit.length) pen.fillRect(0, 0, camera.width, camera.height);
    pen.globalAlpha = 1;
    dots(pen, camera, [{ color: theme.paper, points: scene.lit }], radius + 2.2);
    dots(pen, camera, batches.lit, radius + 1.2);
    dots(pen, camera, [{ color: theme.ink, points: this.selected }], radius + 0.6, hasty);
    const labels = this.#place(seen);
    const lit = new Set(scene.lit.map(({ id }) => id));
    for (const one of this.tiles.filter(({ point }) => this.#imageOf(point))) leader(pen, one, lit.size ? theme.iris : scene.colorOf(one.point) ?? theme.quiet);
    for (const one of this.tiles) {
      const image = this.#imageOf(one.point);
      if (!image) continue;
      const selected = selection.has(one.point.id);
      tile(pen, one, image, selected ? theme.ink : lit.has(one.point.id) ? theme.iris : scene.colorOf(one.point) ?? theme.quiet);
      if (selected) tick(pen, one, theme);
    }
    for (const label of labels) name(pen, label, theme);
    if (this.outline.length) lasso(pen, this.outline.map((spot) => camera.toView(spot)), theme);
    if (!this.moving) this.#load();
  }

  /** Chooses the thumbnails, and returns the names that have room.
   * @param {Point[]} seen */
  #place(seen) {
    const { camera, scene } = this;
    const near = camera.zoom >= NEAR || (!scene.lit.length && seen.length <= FEW);
    const side = (camera.width < 600 ? 0.75 : 1) * (near ? clamp(34 + 9 * Math.log2(camera.zoom), 46, 110) : 54);
    const callouts = near ? null : new Callouts(camera, [...scene.lit, ...seen], side, this.tiles);
    for (const point of scene.lit.slice(0, BEST)) callouts?.add(point);
    // Names may lie over dots, and over thumbnails from near, or each would leave a hole among them. They never hide hits from afar.
    const forNames = new Room(camera);
    for (const one of callouts?.tiles ?? []) forNames.take(one, side, side);
    for (const point of near ? [] : scene.lit) forNames.spare(camera.toView(point));
    const named = scene.clusters.map(({ name: text, point }) => {
      const width = this.pen.measureText(text).width + 12;
      const one = scene.lit.length || this.pictures.get(point.id)?.missing ? undefined : callouts?.add(point, width);
      if (one) forNames.take({ x: one.x, y: one.y + CAPTION / 2 }, Math.max(width, side), side + CAPTION);
      return { name: text, width, placed: Boolean(one), ...(one ? { x: one.x, y: one.y + (side + CAPTION) / 2 } : camera.toView(point)) };
    });
    const labels = named.filter((label) => label.placed || forNames.take(label, label.width + 4, CAPTION));
    // Thumbnails that are there stay, or each move would exchange them.
    const stay = this.wasNear ? this.tiles.map(({ point }) => point) : [];
    this.tiles = callouts?.tiles ?? tilesOf([...stay, ...(scene.lit.length ? scene.lit : seen)], camera, new Room(camera), { side, gap: 5, most: MOST_TILES });
    this.wasNear = near;
    return labels;
  }

  /** @param {Point} point */
  #imageOf({ id }) {
    const image = this.pictures.get(id)?.image;
    return image?.complete && image.naturalWidth ? image : null;
  }

  /** Asks for the thumbnails that are missing, and draws again until they are there. */
  #load() {
    const shown = new Set(this.tiles.map(({ point }) => point.id));
    if (this.pictures.size > 2 * MOST_TILES) this.pictures = new Map([...this.pictures].filter(([id]) => shown.has(id)));
    const missing = this.tiles.filter(({ point }) => !this.#imageOf(point) && !this.pictures.get(point.id)?.missing);
    for (const { point: { id } } of missing.slice(0, AT_ONCE)) this.pictures.set(id, thumbnail(this.scene.collection, id));
    clearTimeout(this.waiting);
    if (missing.length) this.waiting = setTimeout(() => this.draw(), REST);
  }
}
