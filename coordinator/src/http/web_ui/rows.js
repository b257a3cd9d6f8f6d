// The justified row layout of the grid.

/** @typedef {{ to: number, height: number }} Row `to` is the exclusive end index. */
/** @typedef {(i: number) => number | undefined} GetRatio */

/**
 * If at most three images remain, returns `sum` plus their aspect ratios, so that they can join the row. Otherwise
 * returns 0.
 * @param {GetRatio} getRatio
 * @param {number} from
 * @param {number} end
 * @param {number} sum
 */
function sumWithRemainder(getRatio, from, end, sum) {
  if (end - from > 3) return 0;
  let totalRatio = sum;
  for (let i = from; i < end; i += 1) totalRatio += getRatio(i) ?? NaN;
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
export function nextRow(getRatio, from, end, width, height, gap) {
  let sum = 0;
  for (let i = from; i < end; i += 1) {
    const ratio = getRatio(i);
    if (ratio === undefined) return null;
    sum += ratio;
    const gaps = (i - from) * gap;
    if (sum * height + gaps < width) continue;

    const totalRatio = sumWithRemainder(getRatio, i + 1, end, sum);
    const mergedHeight = totalRatio && (width - (end - from - 1) * gap) / totalRatio;
    if (mergedHeight > height * 0.68 && (totalRatio - sum) * height < width * 0.5) {
      return { to: end, height: mergedHeight };
    }

    const heightWithImage = (width - gaps) / sum;
    const heightWithoutImage = i > from ? (width - gaps + gap) / (sum - ratio) : Infinity;
    return height / heightWithImage > heightWithoutImage / height
      ? { to: i, height: heightWithoutImage }
      : { to: i + 1, height: heightWithImage };
  }

  const gaps = (end - from - 1) * gap;
  const justifiedHeight = (width - gaps) / sum;
  return { to: end, height: justifiedHeight < height * 1.25 ? justifiedHeight : height };
}

/**
 * Lays out the rows next to the search panel so that they fill `availableHeight`, choosing the row breaks that need the
 * least cropping. If `isComplete`, no more images follow, so leaving a partial row is penalized.
 * @param {number[]} ratios
 * @param {number} width
 * @param {number} availableHeight
 * @param {number} targetHeight
 * @param {number} gap
 * @param {number} rowGap
 * @param {boolean} isComplete
 */
export function rowsBesidePanel(ratios, width, availableHeight, targetHeight, gap, rowGap, isComplete) {
  const total = ratios.reduce((sum, r) => sum + r, 0);
  const singleRowHeight = (width - (ratios.length - 1) * gap) / total;
  if (singleRowHeight >= availableHeight * 0.92) {
    return [{ to: ratios.length, height: Math.min(singleRowHeight, availableHeight) }];
  }

  let best = /** @type {{ cost: number, rows: Row[], scale: number } | null} */ (null);

  /**
   * @param {number} actual
   * @param {number} expected
   * @param {number} tolerance
   */
  const logError = (actual, expected, tolerance) => (Math.log(actual / expected) / tolerance) ** 2;

  /** @param {Row[]} rows */
  const evaluate = (rows) => {
    const { to } = rows[rows.length - 1];
    const usableHeight = availableHeight - (rows.length - 1) * rowGap;
    const sum = rows.reduce((acc, { height }) => acc + height, 0);
    const unevenness = rows.reduce((acc, { height }) => acc + logError(height, sum / rows.length, 0.22), 0);
    const endsEarly = isComplete && to === ratios.length && sum < usableHeight * 0.95;
    const leftoverWidth = ratios.slice(to).reduce((acc, r) => acc + r, 0) * targetHeight;

    const leftoverPenalty = isComplete && leftoverWidth > 0 && leftoverWidth < width * 0.9 ? 4 : 0;
    const fillError = logError(sum, usableHeight, endsEarly ? 0.25 : 0.05);
    const heightError = logError(sum / rows.length, targetHeight, 0.22);
    const cost = leftoverPenalty + fillError + unevenness + heightError;
    if (!best || cost < best.cost) {
      best = { cost, rows, scale: endsEarly ? 1 : Math.min(1.1, Math.max(0.9, usableHeight / sum)) };
    }
  };

  /**
   * @param {number} from
   * @param {Row[]} rows
   * @param {number} usedHeight
   */
  const tryRows = (from, rows, usedHeight) => {
    if (rows.length) evaluate(rows);
    if (rows.length === 4 || usedHeight > availableHeight * 0.9) return;
    let ratio = 0;
    for (let to = from + 1; to <= ratios.length; to += 1) {
      ratio += ratios[to - 1];
      const height = (width - (to - from - 1) * gap) / ratio;
      if (height < targetHeight * 0.55) break;
      if (height < targetHeight * 1.8) tryRows(to, [...rows, { to, height }], usedHeight + height + rowGap);
    }
  };

  tryRows(0, [], 0);
  if (!best) return [{ to: ratios.length, height: Math.min(singleRowHeight, availableHeight) }];
  const { rows, scale } = best;
  return rows.map((row) => ({ ...row, height: row.height * scale }));
}
