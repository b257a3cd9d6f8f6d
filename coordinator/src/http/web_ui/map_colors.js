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
 * More colors than this are hard to distinguish. The limit does not apply to the `knownValues` of `buildColoring`:
 * these name the map's clusters of similar images, which can also be told apart by their positions.
 */
const MAX_CATEGORIES = 12;
const GRADIENT_STEPS = 24;
/** The fraction of values ignored at each end of a gradient, so that outliers do not compress its range. */
const OUTLIER_FRACTION = 0.02;
const FIRST_HUE_DEGREES = 255;
const GOLDEN_ANGLE_DEGREES = 137.5;

/**
 * Returns the color of category `i`. Successive hues are a golden angle apart, so any number of them is spread evenly.
 * @param {number} i
 * @param {boolean} isDarkMode
 */
function categoryColor(i, isDarkMode) {
  const baseLightness = isDarkMode ? 0.74 : 0.64;
  const lightnessOffset = [0, 0.07, -0.07][i % 3];
  const hue = (FIRST_HUE_DEGREES + i * GOLDEN_ANGLE_DEGREES) % 360;
  return `oklch(${baseLightness + lightnessOffset} 0.14 ${hue})`;
}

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
 * Returns the attributes whose values differ among the points.
 * @param {Point[]} points
 */
export function varyingAttributes(points) {
  const sample = points.slice(0, 1000);
  const names = [...new Set(sample.flatMap(({ values }) => Object.keys(values)))];
  return names
    .filter((name) => sample.some(({ values }) => values[name]?.valueOf() !== sample[0].values[name]?.valueOf()))
    .sort();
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
    const names = knownValues?.length ? allNames : allNames.slice(0, MAX_CATEGORIES);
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
