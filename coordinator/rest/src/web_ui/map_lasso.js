// Selects all images inside a lasso on the embedding map. The map draws only a sample, so the rest are fetched.
import { boundingArea } from './map_camera.js';
import { MAX_SELECTED, selection } from './selection.js';
import { formatNumber, pluralize } from './ui.js';

/** @typedef {import('./map_camera.js').Position} Position */
/** @typedef {import('./map_source.js').Point} Point */

/** Bounds the work for a thin lasso, which may enclose only a few of the points in its bounding box. */
const MAX_TESTED_POINTS = 3 * MAX_SELECTED;

/**
 * Tests whether a position is inside a polygon, by ray casting with the even-odd rule.
 * @param {Position[]} polygon
 * @param {Position} position
 */
function encloses(polygon, { x, y }) {
  let inside = false;
  let from = polygon[polygon.length - 1];
  for (const to of polygon) {
    const spansRay = Math.min(from.y, to.y) <= y && y < Math.max(from.y, to.y);
    if (spansRay) {
      const crossingX = from.x + ((to.x - from.x) * (y - from.y)) / (to.y - from.y);
      if (x < crossingX) inside = !inside;
    }
    from = to;
  }
  return inside;
}

/**
 * Adds the enclosed images to the selection, page by page, except those that are dimmed. Returns a message for the user
 * if the result is empty or incomplete.
 * @param {import('./map_samples.js').PointSamples} samples
 * @param {{ isInCategory(point: Point): boolean, highlighted: Point[] }} emphasis
 * @param {Position[]} polygon In map coordinates.
 * @param {AbortSignal} signal
 */
export async function selectInside(samples, { isInCategory, highlighted }, polygon, signal) {
  const area = boundingArea(polygon);
  const loadedPoints = highlighted.length ? highlighted : samples.pointsIfFullyLoaded(area);
  let testedCount = 0;
  let selectedCount = 0;
  const pages = loadedPoints ? [{ points: loadedPoints, isLastPage: true }] : samples.source.pages(area, signal);
  for await (const { points, isLastPage } of pages) {
    const ids = points.filter((point) => isInCategory(point) && encloses(polygon, point)).map(({ id }) => id);
    testedCount += points.length;
    selectedCount += ids.length;
    if (!selection.add(ids)) {
      return `You can select up to ${formatNumber(MAX_SELECTED)} images, so some were not selected.`;
    }
    if (!isLastPage && testedCount >= MAX_TESTED_POINTS) {
      return `Only ${pluralize(selectedCount, 'image')} could be selected. Try a smaller area.`;
    }
  }
  return selectedCount ? '' : 'There are no images in this area, or only dimmed ones.';
}
