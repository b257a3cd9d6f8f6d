// Drawing primitives for the embedding map: the heatmap, dots, thumbnails, labels and the lasso.
import { el, nonNull } from './ui.js';

/** @typedef {CanvasRenderingContext2D} Context */
/** @typedef {import('./map_camera.js').Camera} Camera */
/** @typedef {import('./map_source.js').Point} Point */
/**
 * Dots of one color.
 * @typedef {{ color: string, points: Point[] }} Batch
 */
/** @typedef {Record<'surface' | 'text' | 'muted' | 'accent' | 'border' | 'font', string>} Theme */

const BATCH_SIZE = 1500;
const FULL_CIRCLE = 2 * Math.PI;
/** The width and height of the heatmap. */
const HEATMAP_PIXELS = 256;
/** How far the heatmap extends beyond each edge of the map, in map units. */
const HEATMAP_MARGIN = 0.1;
const HEATMAP_DOT_RADIUS = 4;
const TILE_CORNER_RADIUS = 3;
const CHECKMARK_INSET = 11;
const CHECKMARK_RADIUS = 8;
const LABEL_HEIGHT = 20;
const LABEL_CORNER_RADIUS = 6;

/**
 * Groups points into small batches of one color. Switching colors for every dot is slow, but with a single batch per
 * color, the last color would cover the others.
 * @param {Point[]} points
 * @param {(point: Point) => string} getColor
 * @returns {Batch[]}
 */
export function batchByColor(points, getColor) {
  const batches = [];
  for (let from = 0; from < points.length; from += BATCH_SIZE) {
    for (const [color, batch] of Map.groupBy(points.slice(from, from + BATCH_SIZE), getColor)) {
      batches.push({ color, points: batch });
    }
  }
  return batches;
}

/**
 * Renders a blurred image of the point density, which makes clusters look like continuous regions.
 * @param {Point[]} points
 * @param {(point: Point) => string} getColor
 */
export function createHeatmap(points, getColor) {
  const createContext = () => nonNull(el('canvas', { width: HEATMAP_PIXELS, height: HEATMAP_PIXELS }).getContext('2d'));
  const source = createContext();
  const blurred = createContext();
  const scale = HEATMAP_PIXELS / (1 + 2 * HEATMAP_MARGIN);
  source.globalAlpha = 0.2;
  for (const { color, points: batch } of batchByColor(points.slice(0, 2 * BATCH_SIZE), getColor)) {
    source.fillStyle = color;
    for (const { x, y } of batch)
      drawCircle(source, (x + HEATMAP_MARGIN) * scale, (y + HEATMAP_MARGIN) * scale, HEATMAP_DOT_RADIUS);
  }
  blurred.filter = 'blur(4px)';
  blurred.drawImage(source.canvas, 0, 0);
  return blurred.canvas;
}

/**
 * @param {Context} context
 * @param {Camera} camera
 * @param {HTMLCanvasElement} heatmap
 */
export function drawHeatmap(context, camera, heatmap) {
  const { x, y } = camera.mapToView({ x: -HEATMAP_MARGIN, y: -HEATMAP_MARGIN });
  const side = camera.scale * (1 + 2 * HEATMAP_MARGIN);
  context.drawImage(heatmap, x, y, side, side);
}

/**
 * @param {Context} context
 * @param {number} x
 * @param {number} y
 * @param {number} radius
 */
function drawCircle(context, x, y, radius) {
  context.beginPath();
  context.arc(x, y, radius, 0, FULL_CIRCLE);
  context.fill();
}

/**
 * Draws batches of dots. Squares are several times faster to draw than circles.
 * @param {Context} context
 * @param {Camera} camera
 * @param {Batch[]} batches
 * @param {number} radius
 */
export function drawDots(context, camera, batches, radius, useSquares = false) {
  const { scale, width, height } = camera;
  const origin = camera.mapToView({ x: 0, y: 0 });
  // A square with this side has the same area as the circle.
  const side = radius * Math.sqrt(Math.PI);
  for (const { color, points } of batches) {
    context.fillStyle = color;
    for (const point of points) {
      const x = origin.x + point.x * scale;
      const y = origin.y + point.y * scale;
      if (x < -radius || y < -radius || x > width + radius || y > height + radius) continue;
      if (useSquares) context.fillRect(x - side / 2, y - side / 2, side, side);
      else drawCircle(context, x, y, radius);
    }
  }
}

/**
 * Draws a square, center-cropped thumbnail with a colored border.
 * @param {Context} context
 * @param {import('./map_layout.js').Tile} tile
 * @param {HTMLImageElement} image
 * @param {string} color
 */
export function drawTile(context, { x, y, side }, image, color, borderWidth = 2) {
  const { naturalWidth: width, naturalHeight: height } = image;
  const cropSize = Math.min(width, height);
  const innerSize = side - 2 * borderWidth;
  context.fillStyle = color;
  context.beginPath();
  context.roundRect(x - side / 2, y - side / 2, side, side, TILE_CORNER_RADIUS);
  context.fill();
  context.drawImage(
    image,
    (width - cropSize) / 2,
    (height - cropSize) / 2,
    cropSize,
    cropSize,
    x - innerSize / 2,
    y - innerSize / 2,
    innerSize,
    innerSize,
  );
}

/**
 * If a thumbnail is drawn away from its point on the map (its `anchor`), connects the two with a line.
 * @param {Context} context
 * @param {import('./map_layout.js').Tile} tile
 * @param {string} color
 */
export function drawLeaderLine(context, { x, y, anchor }, color) {
  if (!anchor) return;
  context.strokeStyle = color;
  context.lineWidth = 1;
  context.stroke(new Path2D(`M${anchor.x} ${anchor.y}L${x} ${y}`));
}

/**
 * Marks a thumbnail as selected.
 * @param {Context} context
 * @param {import('./map_layout.js').Tile} tile
 * @param {Theme} theme
 */
export function drawCheckmark(context, { x, y, side }, theme) {
  const left = x - side / 2 + CHECKMARK_INSET;
  const top = y - side / 2 + CHECKMARK_INSET;
  context.fillStyle = theme.text;
  drawCircle(context, left, top, CHECKMARK_RADIUS);
  context.strokeStyle = theme.surface;
  context.lineWidth = 2;
  context.stroke(new Path2D(`M${left - 4} ${top}l3 3 5-6`));
}

/**
 * @param {Context} context
 * @param {import('./map_camera.js').Position & { name: string, width: number }} label
 * @param {Theme} theme
 */
export function drawLabel(context, { x, y, name: text, width }, theme) {
  context.fillStyle = theme.surface;
  context.globalAlpha = 0.86;
  context.beginPath();
  context.roundRect(x - width / 2, y - LABEL_HEIGHT / 2, width, LABEL_HEIGHT, LABEL_CORNER_RADIUS);
  context.fill();
  context.fillStyle = theme.text;
  context.globalAlpha = 1;
  context.fillText(text, x, y + 0.5);
}

/**
 * @param {Context} context
 * @param {import('./map_camera.js').Position[]} outline In view coordinates.
 * @param {Theme} theme
 */
export function drawLasso(context, outline, theme) {
  context.save();
  context.beginPath();
  for (const { x, y } of outline) context.lineTo(x, y);
  context.closePath();
  context.strokeStyle = theme.text;
  context.fillStyle = theme.text;
  context.lineWidth = 1.5;
  context.setLineDash([5, 4]);
  context.stroke();
  context.globalAlpha = 0.07;
  context.fill('evenodd');
  context.restore();
}
