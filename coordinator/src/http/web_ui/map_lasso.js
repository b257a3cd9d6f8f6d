// Selects the pictures inside a lasso, also those that are not drawn.
import { around } from './map_camera.js';
import { MAX_SELECTED, selection } from './selection.js';
import { count, plural } from './ui.js';

/** @typedef {import('./map_camera.js').Spot} Spot */

/** Most points that are looked at: a thin lasso may enclose few of those in its rectangle. */
const MOST_TESTED = 3 * MAX_SELECTED;

/** A spot is inside if a ray from it crosses the outline an odd number of times.
 * @param {Spot[]} outline @param {Spot} spot */
function encloses(outline, { x, y }) {
  let inside = false;
  let from = outline[outline.length - 1];
  for (const to of outline) {
    if ((from.y > y) !== (to.y > y) && x < from.x + (to.x - from.x) * (y - from.y) / (to.y - from.y)) inside = !inside;
    from = to;
  }
  return inside;
}

/** Adds the enclosed pictures to the selection, page by page. Returns a sentence if that is not all that the user expects.
 * @param {import('./map_samples.js').Samples} samples @param {Spot[]} outline on the map @param {AbortSignal} signal */
export async function selectInside(samples, outline, signal) {
  const area = around(outline);
  const known = samples.allIn(area);
  let [tested, found] = [0, 0];
  for await (const { points, last } of known ? [{ points: known, last: true }] : samples.source.pages(area, signal)) {
    const ids = points.filter((point) => encloses(outline, point)).map(({ id }) => id);
    tested += points.length;
    found += ids.length;
    if (!selection.add(ids)) return `A selection holds ${count(MAX_SELECTED)} pictures, so it has only a part of those in the lasso.`;
    if (!last && tested >= MOST_TESTED) return `Only ${plural(found, 'picture')} of those in the lasso are selected. Please draw smaller ones.`;
  }
  return found ? '' : 'There is no picture in the lasso.';
}
