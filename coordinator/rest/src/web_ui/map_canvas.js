// Renders the 2D embedding map on a canvas, and finds the point at a given position.
//
// Each image is a point, which is drawn as a dot. Some points also get a tile, which is a square thumbnail. When zoomed
// out, tiles are placed beside their points, as callouts.
import { CAPTION_HEIGHT, CalloutLayout } from './map_callouts.js';
import { Camera, clamp, containsPoint } from './map_camera.js';
import { estimateSpacing, nearestPoint, OccupancyGrid, placeTiles } from './map_layout.js';
import {
  batchByColor,
  createHeatmap,
  drawCheckmark,
  drawDots,
  drawHeatmap,
  drawLabel,
  drawLasso,
  drawLeaderLine,
  drawTile,
} from './map_paint.js';
import { selection } from './selection.js';
import { getThumbnail, onImageChange } from './thumbnails.js';
import { el, nonNull } from './ui.js';

/** @typedef {import('./map_camera.js').Position} Position */
/** @typedef {import('./map_source.js').Point} Point */
/** @typedef {import('./map_layout.js').Tile} Tile */
/** @typedef {import('./map_paint.js').Batch} Batch */
/**
 * The content to draw. `points` are colored, `dimmed` points are gray, and `highlighted` are search hits, best first.
 * @typedef {{
 *   collection: string,
 *   points: Point[],
 *   dimmed: Point[],
 *   highlighted: Point[],
 *   clusters: import('./map_layout.js').Cluster[],
 *   getColor(point: Point): string | undefined,
 * }} Scene
 */

/** Points are drawn as thumbnails from this zoom level on, or if few enough of them are visible. */
const MIN_ZOOM_FOR_THUMBNAILS = 2.4;
const MAX_POINTS_AS_THUMBNAILS = 150;
const MAX_TILES = 400;
/** The number of top hits that get a thumbnail at every zoom level. */
const TOP_HIT_COUNT = 12;
/** Limits pending thumbnail requests, so that tiles that quickly leave the view are never loaded. */
const MAX_PENDING_THUMBNAILS = 90;
/** The time without camera movement after which the view counts as idle. */
const IDLE_DELAY_MS = 140;
const MIN_DOT_RADIUS = 1.1;
const MAX_DOT_RADIUS = 3.6;
const DOT_OPACITY = { min: 0.5, max: 0.85, fadePerZoomLevel: 0.2 };
/** Thumbnail sizes in pixels. When zoomed in, thumbnails grow each time the zoom doubles. */
const TILE_SIZE = { zoomedOut: 54, base: 34, growth: 9, min: 46, max: 110 };
/** With more visible dots than this, a moving map draws squares, which is faster. */
const MAX_ROUND_DOTS_WHILE_MOVING = 3000;
const NARROW_VIEW_PIXELS = 600;
const LABEL_PADDING_PIXELS = 12;

export class MapCanvas {
  /** @type {Scene} */
  scene = { collection: '', points: [], dimmed: [], highlighted: [], clusters: [], getColor: () => undefined };
  /** @type {Record<'points' | 'dimmed' | 'highlighted', Batch[]>} */
  batches = { points: [], dimmed: [], highlighted: [] };
  /** @type {Batch[]} */
  selectedBatches = [];
  /** @type {Tile[]} */
  tiles = [];
  /** @type {Map<string, Thumbnail>} */
  thumbnails = new Map();
  /**
   * The lasso being drawn, in map coordinates.
   * @type {Position[]}
   */
  lassoPath = [];
  isMoving = false;
  animationFrameId = 0;
  pointSpacing = 0;

  /**
   * `onMove` is called for each camera movement, and `onIdle` once the camera has stopped.
   * @param {{ onMove(): void, onIdle(): void }} listener
   */
  constructor({ onMove, onIdle }) {
    this.root = el('canvas', {
      tabIndex: 0,
      role: 'application',
      'aria-label': 'Image map',
      'aria-describedby': 'map-keys',
    });

    this.context = nonNull(this.root.getContext('2d'));
    this.camera = new Camera(() => {
      this.isMoving = true;
      clearTimeout(this.idleTimer);
      this.idleTimer = setTimeout(() => {
        this.isMoving = false;
        this.draw();
        onIdle();
      }, IDLE_DELAY_MS);
      onMove();
      this.draw();
    });

    new ResizeObserver(() => {
      if (this.syncSize()) {
        // Panning by zero triggers a redraw and the callbacks.
        this.camera.pan(0, 0);
      }
    }).observe(this.root);
    selection.subscribe(() => this.#updateSelection());
    onImageChange(() => this.draw());
  }

  /** Resizes the camera to match the canvas, and returns whether the canvas is visible. */
  syncSize() {
    const { clientWidth: width, clientHeight: height } = this.root;
    if (width && height) this.camera.resize(width, height);
    return width * height > 0;
  }

  /** @param {Scene} scene */
  show(scene) {
    const style = getComputedStyle(this.root);
    const [surface, text, muted, accent, border] = ['surface', 'text', 'muted', 'accent', 'border'].map((color) =>
      style.getPropertyValue(`--${color}`),
    );
    this.theme = { surface, text, muted, accent, border, font: style.fontFamily };

    /** @param {Point} point */
    const getColor = (point) => scene.getColor(point) ?? muted;

    if (scene.collection !== this.scene.collection) this.thumbnails.clear();
    this.scene = scene;
    this.pointSpacing = estimateSpacing(scene.dimmed.length ? scene.dimmed : scene.points);
    const points = new Map((scene.highlighted.length ? scene.highlighted : scene.points).map((p) => [p.id, p]));
    this.tiles = this.tiles.flatMap((tile) => {
      const point = points.get(tile.point.id);
      return point?.x === tile.point.x && point.y === tile.point.y ? { ...tile, point } : [];
    });
    this.batches = {
      points: batchByColor(scene.points, getColor),
      dimmed: [{ color: muted, points: scene.dimmed }],
      highlighted: [{ color: accent, points: scene.highlighted }],
    };

    this.heatmap = scene.highlighted.length
      ? createHeatmap(scene.highlighted, () => accent)
      : createHeatmap(scene.points, getColor);
    this.#updateSelection();
  }

  /**
   * Returns the point whose thumbnail is at `position`, or else the nearest point within `radius` pixels.
   * @param {Position} position
   */
  pointAt(position, radius = 12) {
    const { camera, scene } = this;
    const tile = this.tiles.find(
      ({ x, y, side, point }) =>
        Math.max(Math.abs(x - position.x), Math.abs(y - position.y)) <= side / 2 && this.#loadedImage(point),
    );
    return (
      tile?.point ??
      nearestPoint(scene.highlighted, camera.viewToMap(position), radius / camera.scale) ??
      nearestPoint(scene.points, camera.viewToMap(position), radius / camera.scale)
    );
  }

  draw() {
    this.animationFrameId ||= requestAnimationFrame(() => {
      this.animationFrameId = 0;
      if (this.theme && this.root.clientWidth) this.#render(this.theme);
    });
  }

  #updateSelection() {
    const batches = selection.size ? [...this.batches.points, ...this.batches.highlighted] : [];
    this.selectedBatches = batches.map(({ color, points }) => ({
      color,
      points: points.filter(({ id }) => selection.has(id)),
    }));
    this.draw();
  }

  /** @param {import('./map_paint.js').Theme} theme */
  #render(theme) {
    const { context, camera, scene, batches, root } = this;
    const pixelRatio = Math.min(devicePixelRatio, 2);
    const [width, height] = [camera.width, camera.height].map((side) => Math.round(side * pixelRatio));
    if (root.width !== width || root.height !== height) {
      root.width = width;
      root.height = height;
    }

    context.reset();
    context.scale(pixelRatio, pixelRatio);
    context.font = `600 ${camera.width < NARROW_VIEW_PIXELS ? 11 : 13}px ${theme.font}`;
    context.textAlign = 'center';
    context.textBaseline = 'middle';
    context.imageSmoothingQuality = this.isMoving ? 'low' : 'medium';

    const area = camera.visibleArea({ margin: 0.06 });
    const visiblePoints = scene.points.filter((point) => containsPoint(area, point));
    const visibleCount = Math.max(
      visiblePoints.length,
      scene.dimmed.filter((point) => containsPoint(area, point)).length,
    );
    const radius = this.#dotRadius(visibleCount);
    const useSquares = this.isMoving && visibleCount > MAX_ROUND_DOTS_WHILE_MOVING;

    // The heatmap and the dots fade as the user zooms in and thumbnails take over.
    const heatmapOpacity = scene.highlighted.length ? 0.8 : 0.3;
    context.globalAlpha =
      heatmapOpacity * clamp((MIN_ZOOM_FOR_THUMBNAILS + 1 - camera.zoom) / MIN_ZOOM_FOR_THUMBNAILS, 0, 1);
    if (this.heatmap && context.globalAlpha) drawHeatmap(context, camera, this.heatmap);
    context.globalAlpha = 0.16;
    drawDots(context, camera, batches.dimmed, radius, useSquares);
    const dotFade = DOT_OPACITY.fadePerZoomLevel * (camera.zoom - MIN_ZOOM_FOR_THUMBNAILS);
    context.globalAlpha = clamp(DOT_OPACITY.max - dotFade, DOT_OPACITY.min, DOT_OPACITY.max);
    drawDots(context, camera, batches.points, radius, useSquares);

    // Dim the non-matching points with an overlay. Translucent dots would add up to full color in dense areas.
    context.globalAlpha = 0.62;
    context.fillStyle = theme.surface;
    if (scene.highlighted.length) context.fillRect(0, 0, camera.width, camera.height);
    context.globalAlpha = 1;
    // Hits and selected points are slightly enlarged, and drawn on top of larger dots that form their outlines.
    drawDots(context, camera, [{ color: theme.surface, points: scene.highlighted }], radius + 2.2);
    drawDots(context, camera, batches.highlighted, radius + 1.2);
    const outlines = this.selectedBatches.map(({ points }) => ({ color: theme.text, points }));
    drawDots(context, camera, outlines, radius + 1.8, useSquares);
    drawDots(context, camera, this.selectedBatches, radius + 0.6, useSquares);

    const labels = this.#layOut(visiblePoints);
    const highlighted = new Set(scene.highlighted.map(({ id }) => id));
    for (const tile of this.tiles.filter(({ point }) => this.#loadedImage(point))) {
      drawLeaderLine(context, tile, highlighted.size ? theme.accent : (scene.getColor(tile.point) ?? theme.muted));
    }

    for (const tile of this.tiles) {
      const image = this.#loadedImage(tile.point);
      if (!image) continue;

      const isSelected = selection.has(tile.point.id);
      const pointColor = highlighted.has(tile.point.id) ? theme.accent : (scene.getColor(tile.point) ?? theme.muted);
      drawTile(context, tile, image, pointColor);
      if (isSelected) drawCheckmark(context, tile, theme);
    }

    for (const label of labels) drawLabel(context, label, theme);
    if (this.lassoPath.length) {
      drawLasso(
        context,
        this.lassoPath.map((position) => camera.mapToView(position)),
        theme,
      );
    }
    if (!this.isMoving) this.#loadThumbnails();
  }

  /**
   * Returns the dot radius in pixels. Dots shrink when many are visible, or when they are close together.
   * @param {number} visibleCount
   */
  #dotRadius(visibleCount) {
    const { width, height, scale } = this.camera;
    const radiusForCount = 0.17 * Math.sqrt((width * height) / (visibleCount + 1));
    const radiusForSpacing = 0.6 * this.pointSpacing * scale;
    return clamp(Math.min(radiusForCount, radiusForSpacing), MIN_DOT_RADIUS, MAX_DOT_RADIUS);
  }

  /**
   * Places the thumbnails, and returns the cluster labels that fit.
   * @param {Point[]} visiblePoints
   */
  #layOut(visiblePoints) {
    const { camera, scene } = this;
    const isZoomedIn =
      camera.zoom >= MIN_ZOOM_FOR_THUMBNAILS ||
      (!scene.highlighted.length && visiblePoints.length <= MAX_POINTS_AS_THUMBNAILS);
    const zoomedInSide = TILE_SIZE.base + TILE_SIZE.growth * Math.log2(camera.zoom);
    const desktopSide = isZoomedIn ? clamp(zoomedInSide, TILE_SIZE.min, TILE_SIZE.max) : TILE_SIZE.zoomedOut;
    const side = camera.width < NARROW_VIEW_PIXELS ? 0.75 * desktopSide : desktopSide;
    const callouts = isZoomedIn
      ? null
      : new CalloutLayout(camera, [...scene.highlighted, ...visiblePoints], side, this.tiles);
    for (const point of scene.highlighted.slice(0, TOP_HIT_COUNT)) callouts?.add(point);

    // When zoomed out, labels must not cover thumbnails or search hits. When zoomed in, labels only avoid each other.
    const labelSpace = new OccupancyGrid(camera);
    for (const tile of callouts?.tiles ?? []) labelSpace.reserve(tile, side, side);
    for (const point of isZoomedIn ? [] : scene.highlighted) labelSpace.reservePoint(camera.mapToView(point));
    // Try to give each cluster a callout, with the label as its caption. Such a label already has its space reserved
    // (`isPlaced`). Any other label is centered on its cluster's point, and is shown only if that space is free.
    const candidates = scene.clusters.map(({ name: text, point }) => {
      const width = this.context.measureText(text).width + LABEL_PADDING_PIXELS;
      const tile =
        scene.highlighted.length || this.thumbnails.get(point.id)?.isMissing ? undefined : callouts?.add(point, width);
      if (tile) {
        labelSpace.reserve({ x: tile.x, y: tile.y + CAPTION_HEIGHT / 2 }, Math.max(width, side), side + CAPTION_HEIGHT);
      }
      return {
        name: text,
        width,
        isPlaced: Boolean(tile),
        ...(tile ? { x: tile.x, y: tile.y + (side + CAPTION_HEIGHT) / 2 } : camera.mapToView(point)),
      };
    });

    const labels = candidates.filter(
      (label) => label.isPlaced || labelSpace.reserve(label, label.width + 4, CAPTION_HEIGHT),
    );
    // Give priority to thumbnails that are already shown, so that they do not change with every movement.
    const previousPoints = this.wasZoomedIn ? this.tiles.map(({ point }) => point) : [];
    this.tiles =
      callouts?.tiles ??
      placeTiles(
        [...previousPoints, ...(scene.highlighted.length ? scene.highlighted : visiblePoints)],
        camera,
        new OccupancyGrid(camera),
        { side, gap: 5, maxTiles: MAX_TILES },
      );

    this.wasZoomedIn = isZoomedIn;
    return labels;
  }

  /** @param {Point} point */
  #loadedImage({ id }) {
    const image = this.thumbnails.get(id)?.image;
    return image?.complete && image.naturalWidth ? image : null;
  }

  /** Requests missing thumbnails, and schedules redraws until they have loaded. */
  #loadThumbnails() {
    const visibleIds = new Set(this.tiles.map(({ point }) => point.id));
    if (this.thumbnails.size > 2 * MAX_TILES) {
      this.thumbnails = new Map([...this.thumbnails].filter(([id]) => visibleIds.has(id)));
    }

    const missing = this.tiles.filter(
      ({ point }) => !this.#loadedImage(point) && !this.thumbnails.get(point.id)?.isMissing,
    );
    // Asking for a loaded thumbnail checks it if the collection has changed.
    const requested = this.tiles.filter(({ point }) => this.thumbnails.has(point.id));
    for (const { point } of [...requested, ...missing.slice(0, MAX_PENDING_THUMBNAILS)]) {
      this.thumbnails.set(point.id, getThumbnail(this.scene.collection, point.id));
    }

    clearTimeout(this.redrawTimer);
    if (missing.length) this.redrawTimer = setTimeout(() => this.draw(), IDLE_DELAY_MS);
  }
}
