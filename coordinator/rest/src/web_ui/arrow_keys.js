// Arrow key navigation in a grid whose rows have different numbers of tiles.

const SAME_ROW_TOLERANCE_PIXELS = 2;

/**
 * Returns the index of the tile that `key` moves the focus to, or null if it is not a navigation key.
 * @param {string} key
 * @param {number} index
 * @param {number} tileCount
 * @param {(i: number) => DOMRect} getRect
 */
export function nextFocusIndex(key, index, tileCount, getRect) {
  /** @param {number} i */
  const centerX = (i) => getRect(i).left + getRect(i).width / 2;

  /** @param {number} step 1 for the row below, or -1 for the row above. */
  const nearestInAdjacentRow = (step) => {
    const top = getRect(index).top;
    const currentX = centerX(index);
    let best = index;
    let rowTop = null;
    for (let i = index + step; i >= 0 && i < tileCount; i += step) {
      const tileTop = getRect(i).top;
      if (Math.abs(tileTop - top) < SAME_ROW_TOLERANCE_PIXELS) continue;
      rowTop ??= tileTop;
      if (Math.abs(tileTop - rowTop) > SAME_ROW_TOLERANCE_PIXELS) break;
      if (best === index || Math.abs(centerX(i) - currentX) < Math.abs(centerX(best) - currentX)) best = i;
    }
    return best;
  };

  /** @type {Record<string, () => number>} */
  const moves = {
    ArrowRight: () => index + 1,
    ArrowLeft: () => index - 1,
    ArrowDown: () => nearestInAdjacentRow(1),
    ArrowUp: () => nearestInAdjacentRow(-1),
    Home: () => 0,
    End: () => tileCount - 1,
  };
  return moves[key] ? Math.max(0, Math.min(tileCount - 1, moves[key]())) : null;
}
