// Colors the embedding map's points by an attribute: categories with a palette, and numbers and dates with a gradient.
import { clamp } from './map_camera.js';
import { formatNumber } from './ui.js';

/** @typedef {import('./map_source.js').Point} Point */
/** @typedef {import('./map_source.js').PointValue} PointValue */
/**
 * A color scheme. `colorIndex` returns an index into `colors`, or -1 for gray. A palette has `names`, and a gradient
 * has `rangeLabels`. `otherLabel` is the legend entry for gray points, if there are any.
 * @typedef {{
 *   colors: string[],
 *   colorIndex(point: Point): number,
 *   names?: string[],
 *   rangeLabels?: string[],
 *   otherLabel: string,
 * }} Coloring
 */

/**
 * The colors of categories. Each has a different everyday name, and similar hues differ in lightness. Gray is reserved
 * for other values. Colors repeat only for the map's clusters, which can also be told apart by their positions.
 */
const PALETTE = Object.values({
  blue: { light: '#2166e0', dark: '#4080ff' },
  orange: { light: '#f58410', dark: '#ff9226' },
  green: { light: '#14853b', dark: '#22a04a' },
  red: { light: '#dc2430', dark: '#f03e42' },
  cyan: { light: '#1fc3e0', dark: '#4fdcf5' },
  purple: { light: '#9c2fc0', dark: '#b950dc' },
  yellow: { light: '#e6c700', dark: '#f7e13a' },
  pink: { light: '#f78ac4', dark: '#ffa3d2' },
  brown: { light: '#7d4a1e', dark: '#9c6a3c' },
  lime: { light: '#7fd14a', dark: '#9bea6e' },
});
const GRADIENT_STEPS = 24;
/** The fraction of values ignored at each end of a gradient, so that outliers do not compress its range. */
const OUTLIER_FRACTION = 0.02;
/**
 * @param {number} i
 * @param {boolean} isDarkMode
 */
const categoryColor = (i, isDarkMode) => PALETTE[i % PALETTE.length][isDarkMode ? 'dark' : 'light'];

/**
 * Returns a color on a gradient from dark violet (0) to light yellow (1), which is readable with color blindness.
 * @param {number} fraction
 * @param {boolean} isDarkMode
 */
const gradientColor = (fraction, isDarkMode) =>
  `oklch(${(isDarkMode ? 0.52 : 0.4) + 0.4 * fraction} 0.15 ${300 - 200 * fraction})`;

/** @param {PointValue | undefined} value */
export function formatCompact(value) {
  if (value instanceof Date) return value.toLocaleDateString('en-GB', { dateStyle: 'medium', timeZone: 'UTC' });
  if (typeof value !== 'number') return value ?? '';
  // Omit the thousands separator in four-digit numbers, which may be years.
  return Math.abs(value) >= 1e4 ? formatNumber(Math.round(value)) : `${Number(value.toPrecision(4))}`;
}

/**
 * Groups points by the value of an attribute, largest group first.
 * @param {Point[]} points
 * @param {string} attribute
 */
export function groupByValue(points, attribute) {
  const groups = Map.groupBy(
    points.filter(({ values }) => Object.hasOwn(values, attribute)),
    ({ values }) => `${values[attribute]}`,
  );
  return [...groups].sort(([, a], [, b]) => b.length - a.length);
}

/**
 * Builds the color scheme for an attribute. Categories normally get their colors in order of frequency. Pass
 * `knownValues` to fix the order, so that colors do not change as more points load.
 * @param {Point[]} points
 * @param {string} attribute
 * @param {boolean} isDarkMode
 * @param {string[]} [knownValues]
 * @returns {Coloring}
 */
export function buildColoring(points, attribute, isDarkMode, knownValues) {
  const values = points.map((point) => point.values[attribute]).filter((value) => value !== undefined);
  const numbers = Float64Array.from(
    values.filter((value) => typeof value !== 'string'),
    Number,
  ).sort();
  const missingLabel = values.length < points.length ? 'none' : '';
  const isCategorical = numbers.length <= values.length / 2;
  if (isCategorical) {
    const allNames = knownValues?.length
      ? [...new Set(knownValues)]
      : groupByValue(points, attribute).map(([name]) => name);
    const names = knownValues?.length ? allNames : allNames.slice(0, PALETTE.length);
    const index = new Map(names.map((name, i) => [name, i]));
    const otherLabel = allNames.length > names.length ? `others${missingLabel && ', or none'}` : missingLabel;
    return {
      names,
      otherLabel,
      colors: names.map((_, i) => categoryColor(i, isDarkMode)),
      colorIndex: (point) => index.get(`${point.values[attribute]}`) ?? -1,
    };
  }

  const outlierCount = Math.floor(numbers.length * OUTLIER_FRACTION);
  // Keep the outliers if all other values are equal.
  const trimCount = numbers[outlierCount] < numbers[numbers.length - 1 - outlierCount] ? outlierCount : 0;
  const low = numbers[trimCount];
  const high = numbers[numbers.length - 1 - trimCount];
  return {
    otherLabel: missingLabel,
    rangeLabels: [low, high].map((end) => formatCompact(values[0] instanceof Date ? new Date(end) : end)),
    colors: Array.from({ length: GRADIENT_STEPS }, (_, i) => gradientColor(i / (GRADIENT_STEPS - 1), isDarkMode)),
    colorIndex: ({ values: { [attribute]: value = '' } }) =>
      typeof value === 'string'
        ? -1
        : Math.round(clamp((Number(value) - low) / (high - low || 1), 0, 1) * (GRADIENT_STEPS - 1)),
  };
}
