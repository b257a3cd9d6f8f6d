// The strokes of the map: haze, dots, thumbnails, names and the lasso.
import { el, sure } from './ui.js';

/** @typedef {CanvasRenderingContext2D} Pen */
/** @typedef {import('./map_camera.js').Camera} Camera */
/** @typedef {import('./map_source.js').Point} Point */
/** Dots of one color.
 * @typedef {{ color: string, points: Point[] }} Batch */
/** @typedef {Record<'paper' | 'ink' | 'quiet' | 'iris' | 'line' | 'font', string>} Theme */

const BATCH = 1500;
const TURN = 2 * Math.PI;
/** Pixels of the haze's side, and the share of the map that it reaches beyond each edge. */
const HAZE = 256;
const BEYOND = 0.1;

/** Changing the color for each dot is slow, and with one batch for each color the last would cover the others.
 * @param {Point[]} points @param {(point: Point) => string} colorOf @returns {Batch[]} */
export function batchesOf(points, colorOf) {
  const batches = [];
  for (let from = 0; from < points.length; from += BATCH) {
    for (const [color, some] of Map.groupBy(points.slice(from, from + BATCH), colorOf)) batches.push({ color, points: some });
  }
  return batches;
}

/** A soft picture of where points are, which makes lands of them.
 * @param {Point[]} points @param {(point: Point) => string} colorOf */
export function hazeOf(points, colorOf) {
  const [sharp, soft] = [0, 1].map(() => sure(el('canvas', { width: HAZE, height: HAZE }).getContext('2d')));
  const scale = HAZE / (1 + 2 * BEYOND);
  sharp.globalAlpha = 0.2;
  for (const { color, points: some } of batchesOf(points.slice(0, 2 * BATCH), colorOf)) {
    sharp.fillStyle = color;
    for (const { x, y } of some) disc(sharp, (x + BEYOND) * scale, (y + BEYOND) * scale, 4);
  }
  soft.filter = 'blur(4px)';
  soft.drawImage(sharp.canvas, 0, 0);
  return soft.canvas;
}

/** @param {Pen} pen @param {Camera} camera @param {HTMLCanvasElement} picture */
export function haze(pen, camera, picture) {
  const { x, y } = camera.toView({ x: -BEYOND, y: -BEYOND });
  const side = camera.scale * (1 + 2 * BEYOND);
  pen.drawImage(picture, x, y, side, side);
}

/** @param {Pen} pen @param {number} x @param {number} y @param {number} radius */
function disc(pen, x, y, radius) {
  pen.beginPath();
  pen.arc(x, y, radius, 0, TURN);
  pen.fill();
}

/** `hasty`: as squares, which take a fraction of the time.
 * @param {Pen} pen @param {Camera} camera @param {Batch[]} batches @param {number} radius */
export function dots(pen, camera, batches, radius, hasty = false) {
  const { scale, width, height } = camera;
  const origin = camera.toView({ x: 0, y: 0 });
  const side = radius * Math.sqrt(Math.PI);
  for (const { color, points } of batches) {
    pen.fillStyle = color;
    for (const point of points) {
      const x = origin.x + point.x * scale;
      const y = origin.y + point.y * scale;
      if (x < -radius || y < -radius || x > width + radius || y > height + radius) continue;
      if (hasty) pen.fillRect(x - side / 2, y - side / 2, side, side);
      else disc(pen, x, y, radius);
    }
  }
}

/** The middle of a picture as a square, with a rim in its point's color.
 * @param {Pen} pen @param {import('./map_places.js').Tile} tile @param {HTMLImageElement} image @param {string} color */
export function tile(pen, { x, y, side }, image, color, rim = 2) {
  const { naturalWidth: width, naturalHeight: height } = image;
  const [part, inner] = [Math.min(width, height), side - 2 * rim];
  pen.fillStyle = color;
  pen.beginPath();
  pen.roundRect(x - side / 2, y - side / 2, side, side, 3);
  pen.fill();
  pen.drawImage(image, (width - part) / 2, (height - part) / 2, part, part, x - inner / 2, y - inner / 2, inner, inner);
}

/** The line from a thumbnail to its point, if it stands beside that.
 * @param {Pen} pen @param {import('./map_places.js').Tile} tile @param {string} color */
export function leader(pen, { x, y, from }, color) {
  if (!from) return;
  Object.assign(pen, { strokeStyle: color, lineWidth: 1 });
  pen.stroke(new Path2D(`M${from.x} ${from.y}L${x} ${y}`));
}

/** Marks a thumbnail as selected.
 * @param {Pen} pen @param {import('./map_places.js').Tile} tile @param {Theme} theme */
export function tick(pen, { x, y, side }, theme) {
  const [left, top] = [x - side / 2 + 11, y - side / 2 + 11];
  pen.fillStyle = theme.ink;
  disc(pen, left, top, 8);
  Object.assign(pen, { strokeStyle: theme.paper, lineWidth: 2 });
  pen.stroke(new Path2D(`M${left - 4} ${top}l3 3 5-6`));
}

/** @param {Pen} pen @param {import('./map_camera.js').Spot & { name: string, width: number }} label @param {Theme} theme */
export function name(pen, { x, y, name: text, width }, theme) {
  Object.assign(pen, { fillStyle: theme.paper, globalAlpha: 0.86 });
  pen.beginPath();
  pen.roundRect(x - width / 2, y - 10, width, 20, 6);
  pen.fill();
  Object.assign(pen, { fillStyle: theme.ink, globalAlpha: 1 });
  pen.fillText(text, x, y + 0.5);
}

/** @param {Pen} pen @param {import('./map_camera.js').Spot[]} outline in the view @param {Theme} theme */
export function lasso(pen, outline, theme) {
  pen.save();
  pen.beginPath();
  for (const { x, y } of outline) pen.lineTo(x, y);
  pen.closePath();
  Object.assign(pen, { strokeStyle: theme.ink, fillStyle: theme.ink, lineWidth: 1.5 });
  pen.setLineDash([5, 4]);
  pen.stroke();
  pen.globalAlpha = 0.07;
  pen.fill('evenodd');
  pen.restore();
}
