// Lays out pictures: justified rows of similar height, and rows next to the query.

/** @typedef {{ to: number, height: number }} Row Ends before picture `to`. */
/** @typedef {(i: number) => number | undefined} Ratio */

/** The sum of all ratios if at most three pictures are left, so that they can join the row; else 0.
 * @param {Ratio} ratio @param {number} from @param {number} end @param {number} sum */
function lastOf(ratio, from, end, sum) {
  if (end - from > 3) return 0;
  let whole = sum;
  for (let i = from; i < end; i += 1) whole += ratio(i) ?? NaN;
  return whole;
}

/**
 * The next row, from picture `from` to `end` at most. Returns null if a ratio is not known yet (`ratio(i)` is undefined).
 * Pictures are never stretched. An incomplete last row keeps the wanted height.
 * @param {Ratio} ratio @param {number} from @param {number} end @param {number} width @param {number} height @param {number} gap
 */
export function nextRow(ratio, from, end, width, height, gap) {
  let sum = 0;
  for (let i = from; i < end; i += 1) {
    const r = ratio(i);
    if (r === undefined) return null;
    sum += r;
    const gaps = (i - from) * gap;
    if (sum * height + gaps < width) continue;
    const whole = lastOf(ratio, i + 1, end, sum);
    const all = whole && (width - (end - from - 1) * gap) / whole;
    if (all > height * 0.68 && (whole - sum) * height < width * 0.5) return { to: end, height: all };
    const closer = (width - gaps) / sum;
    const wider = i > from ? (width - gaps + gap) / (sum - r) : Infinity;
    return height / closer > wider / height ? { to: i, height: wider } : { to: i + 1, height: closer };
  }
  const gaps = (end - from - 1) * gap;
  const full = (width - gaps) / sum;
  return { to: end, height: full < height * 1.25 ? full : height };
}

/**
 * Rows beside the query, with the total height `space`. Selects the division into rows that needs the least trimming. `last`: no
 * more pictures follow, so that few should be left over. If there are only a few pictures, they share one row.
 * @param {number[]} ratios @param {number} width @param {number} space @param {number} wanted @param {number} gap
 * @param {number} below @param {boolean} last
 */
export function rowsBeside(ratios, width, space, wanted, gap, below, last) {
  const total = ratios.reduce((sum, r) => sum + r, 0);
  const single = (width - (ratios.length - 1) * gap) / total;
  if (single >= space * 0.92) return [{ to: ratios.length, height: Math.min(single, space) }];
  let best = /** @type {{ cost: number, rows: Row[], trim: number } | null} */ (null);
  /** @param {number} one @param {number} other @param {number} much */
  const apart = (one, other, much) => (Math.log(one / other) / much) ** 2;
  /** @param {Row[]} rows */
  const weigh = (rows) => {
    const { to } = rows[rows.length - 1];
    const left = space - (rows.length - 1) * below;
    const sum = rows.reduce((all, { height }) => all + height, 0);
    const uneven = rows.reduce((all, { height }) => all + apart(height, sum / rows.length, 0.22), 0);
    const short = last && to === ratios.length && sum < left * 0.95;
    const over = ratios.slice(to).reduce((all, r) => all + r, 0) * wanted;
    const cost = (last && over > 0 && over < width * 0.9 ? 4 : 0) + apart(sum, left, short ? 0.25 : 0.05) + uneven + apart(sum / rows.length, wanted, 0.22);
    if (!best || cost < best.cost) best = { cost, rows, trim: short ? 1 : Math.min(1.1, Math.max(0.9, left / sum)) };
  };
  /** @param {number} from @param {Row[]} rows @param {number} used */
  const tryRows = (from, rows, used) => {
    if (rows.length) weigh(rows);
    if (rows.length === 4 || used > space * 0.9) return;
    let ratio = 0;
    for (let to = from + 1; to <= ratios.length; to += 1) {
      ratio += ratios[to - 1];
      const height = (width - (to - from - 1) * gap) / ratio;
      if (height < wanted * 0.55) break;
      if (height < wanted * 1.8) tryRows(to, [...rows, { to, height }], used + height + below);
    }
  };
  tryRows(0, [], 0);
  if (!best) return [{ to: ratios.length, height: Math.min(single, space) }];
  const { rows, trim } = best;
  return rows.map((row) => ({ ...row, height: row.height * trim }));
}
