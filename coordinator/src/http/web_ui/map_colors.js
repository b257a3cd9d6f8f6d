// Colors the points by an attribute: categories by a palette, numbers and times by a ramp.
import { clamp } from './map_camera.js';
import { count } from './ui.js';

/** @typedef {import('./map_source.js').Point} Point */
/** @typedef {import('./map_source.js').Simple} Simple */
/** `of(point)` is an index of `colors`, or -1 for grey. Categories have `names`, a ramp has `ends`. `rest`: what grey means, if any point is.
 * @typedef {{ colors: string[], of(point: Point): number, names?: string[], ends?: string[], rest: string }} Coloring */

/** More colors cannot be told apart. Clusters may have more, because their places tell them apart. */
const MOST_CATEGORIES = 12;
const STEPS = 24;
/** A ramp ignores this share of the values at each end, so that a few extreme ones do not take all of its colors. */
const EXTREME = 0.02;

/** Successive hues are a golden angle apart, so any number of them is spread evenly.
 * @param {number} i @param {boolean} dark */
const category = (i, dark) => `oklch(${(dark ? 0.74 : 0.64) + [0, 0.07, -0.07][i % 3]} 0.14 ${(255 + i * 137.5) % 360})`;
/** From violet to yellow, and ever lighter, which also shows without color vision.
 * @param {number} share @param {boolean} dark */
const ramp = (share, dark) => `oklch(${(dark ? 0.52 : 0.4) + 0.4 * share} 0.15 ${300 - 200 * share})`;

/** @param {Simple | undefined} value */
export function inShort(value) {
  if (value instanceof Date) return value.toLocaleDateString('en-GB', { dateStyle: 'medium', timeZone: 'UTC' });
  if (typeof value !== 'number') return value ?? '';
  // Years have no comma.
  return Math.abs(value) >= 1e4 ? count(Math.round(value)) : `${Number(value.toPrecision(4))}`;
}

/** The points with each value of an attribute, the most frequent first.
 * @param {Point[]} points @param {string} attribute */
export function groupsOf(points, attribute) {
  const groups = Map.groupBy(points.filter(({ values }) => Object.hasOwn(values, attribute)), ({ values }) => `${values[attribute]}`);
  return [...groups].sort(([, one], [, other]) => other.length - one.length);
}

/** The attributes in which some of the points differ.
 * @param {Point[]} points */
export function attributesOf(points) {
  const some = points.slice(0, 1000);
  const names = [...new Set(some.flatMap(({ values }) => Object.keys(values)))];
  return names.filter((name) => some.some(({ values }) => values[name]?.valueOf() !== some[0].values[name]?.valueOf())).sort();
}

/** `words`: all values, if they are known. They keep their colors whatever the sample is.
 * @param {Point[]} points @param {string} attribute @param {boolean} dark @param {string[]} [words] @returns {Coloring} */
export function coloringOf(points, attribute, dark, words) {
  const values = points.map((point) => point.values[attribute]).filter((value) => value !== undefined);
  const numbers = Float64Array.from(values.filter((value) => typeof value !== 'string'), Number).sort();
  const lacking = values.length < points.length ? 'none' : '';
  if (numbers.length <= values.length / 2) {
    const found = words?.length ? [...new Set(words)] : groupsOf(points, attribute).map(([name]) => name);
    const names = words?.length ? found : found.slice(0, MOST_CATEGORIES);
    const index = new Map(names.map((name, i) => [name, i]));
    const rest = found.length > names.length ? `others${lacking && ', or none'}` : lacking;
    return { names, rest, colors: names.map((_, i) => category(i, dark)), of: (point) => index.get(`${point.values[attribute]}`) ?? -1 };
  }
  const skipped = Math.floor(numbers.length * EXTREME);
  // Rare values may be all that differs.
  const outer = numbers[skipped] < numbers[numbers.length - 1 - skipped] ? skipped : 0;
  const [low, high] = [numbers[outer], numbers[numbers.length - 1 - outer]];
  return {
    rest: lacking,
    ends: [low, high].map((end) => inShort(values[0] instanceof Date ? new Date(end) : end)),
    colors: Array.from({ length: STEPS }, (_, i) => ramp(i / (STEPS - 1), dark)),
    of: ({ values: { [attribute]: value = '' } }) => (typeof value === 'string' ? -1 : Math.round(clamp((Number(value) - low) / (high - low || 1), 0, 1) * (STEPS - 1))),
  };
}
