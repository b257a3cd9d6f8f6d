// Moves between pictures with the arrow keys. Rows have different numbers of pictures.

/** The picture to which a key leads from picture `at`; null for other keys. `box(i)` is the rectangle of picture `i`.
 * @param {string} key @param {number} at @param {number} placed @param {(i: number) => DOMRect} box */
export function stepTo(key, at, placed, box) {
  /** @param {number} i */
  const across = (i) => box(i).left + box(i).width / 2;
  /** @param {number} step */
  const vertical = (step) => {
    const [top, middle] = [box(at).top, across(at)];
    let best = at;
    let row = null;
    for (let i = at + step; i >= 0 && i < placed; i += step) {
      const there = box(i).top;
      if (Math.abs(there - top) < 2) continue;
      row ??= there;
      if (Math.abs(there - row) > 2) break;
      if (best === at || Math.abs(across(i) - middle) < Math.abs(across(best) - middle)) best = i;
    }
    return best;
  };
  /** @type {Record<string, () => number>} */
  const ways = { ArrowRight: () => at + 1, ArrowLeft: () => at - 1, ArrowDown: () => vertical(1), ArrowUp: () => vertical(-1), Home: () => 0, End: () => placed - 1 };
  return ways[key] ? Math.max(0, Math.min(placed - 1, ways[key]())) : null;
}
