// The justified row layout of the grid. The images of a row share one height, at which they fill the row's width.
// A "ratio" is an aspect ratio (width / height), so a row's width is its height times the sum of its ratios, plus gaps.

// Height factors are multiples of the target row height.
/** The last few images are merged into the preceding row only if that row stays taller than this. */
const MIN_MERGED_HEIGHT_FACTOR = 0.68;
/** The last row is enlarged to fill the width only if it stays shorter than this. */
const MAX_LAST_ROW_HEIGHT_FACTOR = 1.25;
/** The range of heights for the rows beside the search panel. */
const MIN_HEIGHT_FACTOR = 0.55;
const MAX_HEIGHT_FACTOR = 1.8;
const MAX_ROWS_BESIDE_PANEL = 4;
/** A single row is enough if it fills this fraction of the panel's height. */
const MIN_SINGLE_ROW_FILL = 0.92;
/** Rows that fill less than this fraction of the panel's height leave a visible gap. */
const UNDERFILL_THRESHOLD = 0.95;
/** A row's width, or the height beside the panel, counts as full once this fraction of it is used. */
const NEARLY_FULL_FRACTION = 0.9;

// Beside the panel, the layout with the lowest cost wins. Each height that differs from its expected value adds
// (log(actual / expected) / tolerance)^2 to the cost.
/** The tolerance for each row's height against the mean row height, and for that mean against the target height. */
const HEIGHT_TOLERANCE = 0.22;
/** The tolerance for the total height of the rows against the panel's height. */
const FILL_TOLERANCE = 0.05;
/** Replaces `FILL_TOLERANCE` if the images run out before the rows fill the panel's height. */
const UNDERFILL_TOLERANCE = 0.25;
/** The additional cost of a layout whose leftover images do not fill a row below the panel. */
const PARTIAL_ROW_COST = 4;
/** Limits how far the rows of the winning layout are scaled to match the panel's height. */
const MIN_ROW_SCALE = 0.9;
const MAX_ROW_SCALE = 1.1;

/** @typedef {{ to: number, height: number }} Row `to` is the exclusive end index. */
/** @typedef {(i: number) => number | undefined} GetRatio */

/**
 * Returns the ratio sum that a row would have if the remaining images, [`from`, `end`), joined it. `ratioSum` is the
 * row's current sum. Returns null if more than three images remain, or if one of their ratios is not known yet.
 * @param {GetRatio} getRatio
 * @param {number} from
 * @param {number} end
 * @param {number} ratioSum
 */
function sumWithRemainder(getRatio, from, end, ratioSum) {
  if (end - from > 3) return null;
  let totalRatio = ratioSum;
  for (let i = from; i < end; i += 1) {
    const ratio = getRatio(i);
    if (ratio === undefined) return null;
    totalRatio += ratio;
  }
  return totalRatio;
}

/**
 * Lays out the next row from the images in [`from`, `end`), close to the target `height` and without stretching them.
 * An incomplete last row keeps the target height. Returns null if an aspect ratio is not known yet.
 * @param {GetRatio} getRatio
 * @param {number} from
 * @param {number} end
 * @param {number} width
 * @param {number} height
 * @param {number} gap
 */
export function layOutNextRow(getRatio, from, end, width, height, gap) {
  let ratioSum = 0;
  for (let i = from; i < end; i += 1) {
    const ratio = getRatio(i);
    if (ratio === undefined) return null;
    ratioSum += ratio;
    const gaps = (i - from) * gap;
    if (ratioSum * height + gaps < width) continue;

    // The row is full. Add the last few images to it if they would fill less than half a row of their own.
    const totalRatio = sumWithRemainder(getRatio, i + 1, end, ratioSum);
    if (totalRatio !== null) {
      const mergedHeight = (width - (end - from - 1) * gap) / totalRatio;
      if (mergedHeight > height * MIN_MERGED_HEIGHT_FACTOR && (totalRatio - ratioSum) * height < width * 0.5) {
        return { to: end, height: mergedHeight };
      }
    }

    // Break before or after this image, whichever is closer to the target height.
    const heightWithImage = (width - gaps) / ratioSum;
    const heightWithoutImage = i > from ? (width - gaps + gap) / (ratioSum - ratio) : Infinity;
    return height / heightWithImage > heightWithoutImage / height
      ? { to: i, height: heightWithoutImage }
      : { to: i + 1, height: heightWithImage };
  }

  const gaps = (end - from - 1) * gap;
  const justifiedHeight = (width - gaps) / ratioSum;
  return { to: end, height: justifiedHeight < height * MAX_LAST_ROW_HEIGHT_FACTOR ? justifiedHeight : height };
}

/**
 * Lays out the rows next to the search panel so that they fill `availableHeight`. Prefers row breaks that give a total
 * height close to `availableHeight`, and rows of similar height, close to `targetHeight`. The row heights are then
 * scaled to fit, which crops the images slightly. If `ratios` includes the last image, layouts that leave a partial row
 * below the panel are penalized.
 * @param {number[]} ratios
 * @param {number} width
 * @param {number} availableHeight
 * @param {number} targetHeight
 * @param {number} gap
 * @param {number} rowGap
 * @param {boolean} includesLastImage
 */
export function layOutRowsBesidePanel(ratios, width, availableHeight, targetHeight, gap, rowGap, includesLastImage) {
  const total = ratios.reduce((sum, r) => sum + r, 0);
  const singleRowHeight = (width - (ratios.length - 1) * gap) / total;
  if (singleRowHeight >= availableHeight * MIN_SINGLE_ROW_FILL) {
    return [{ to: ratios.length, height: Math.min(singleRowHeight, availableHeight) }];
  }

  let best = /** @type {{ cost: number, rows: Row[], scale: number } | null} */ (null);

  /**
   * @param {number} actual
   * @param {number} expected
   * @param {number} tolerance
   */
  const squaredLogError = (actual, expected, tolerance) => (Math.log(actual / expected) / tolerance) ** 2;

  /**
   * Computes the cost of a candidate layout, and updates `best`.
   * @param {Row[]} rows
   */
  const evaluate = (rows) => {
    const { to } = rows[rows.length - 1];
    const usableHeight = availableHeight - (rows.length - 1) * rowGap;
    const totalHeight = rows.reduce((acc, { height }) => acc + height, 0);
    const unevenness = rows.reduce(
      (acc, { height }) => acc + squaredLogError(height, totalHeight / rows.length, HEIGHT_TOLERANCE),
      0,
    );
    const endsEarly = includesLastImage && to === ratios.length && totalHeight < usableHeight * UNDERFILL_THRESHOLD;
    const leftoverWidth = ratios.slice(to).reduce((acc, r) => acc + r, 0) * targetHeight;

    const leftoverPenalty =
      includesLastImage && leftoverWidth > 0 && leftoverWidth < width * NEARLY_FULL_FRACTION ? PARTIAL_ROW_COST : 0;
    const fillError = squaredLogError(totalHeight, usableHeight, endsEarly ? UNDERFILL_TOLERANCE : FILL_TOLERANCE);
    const heightError = squaredLogError(totalHeight / rows.length, targetHeight, HEIGHT_TOLERANCE);
    const cost = leftoverPenalty + fillError + unevenness + heightError;
    if (!best || cost < best.cost) {
      best = {
        cost,
        rows,
        scale: endsEarly ? 1 : Math.min(MAX_ROW_SCALE, Math.max(MIN_ROW_SCALE, usableHeight / totalHeight)),
      };
    }
  };

  /**
   * Recursively tries all row breaks for the images from index `from` on.
   * @param {number} from
   * @param {Row[]} rows
   * @param {number} usedHeight
   */
  const tryRows = (from, rows, usedHeight) => {
    if (rows.length) evaluate(rows);
    if (rows.length === MAX_ROWS_BESIDE_PANEL || usedHeight > availableHeight * NEARLY_FULL_FRACTION) return;
    let ratio = 0;
    for (let to = from + 1; to <= ratios.length; to += 1) {
      ratio += ratios[to - 1];
      const height = (width - (to - from - 1) * gap) / ratio;
      if (height < targetHeight * MIN_HEIGHT_FACTOR) break;
      if (height < targetHeight * MAX_HEIGHT_FACTOR) {
        tryRows(to, [...rows, { to, height }], usedHeight + height + rowGap);
      }
    }
  };

  tryRows(0, [], 0);
  if (!best) return [{ to: ratios.length, height: Math.min(singleRowHeight, availableHeight) }];
  const { rows, scale } = best;
  return rows.map((row) => ({ ...row, height: row.height * scale }));
}
