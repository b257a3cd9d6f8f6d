// Divides the values of a numeric attribute into ranges with similar numbers of images.

const RANGE_COUNT = 4;
/** An attribute with at most this many distinct values is listed by value. */
const MAX_VALUES_WITHOUT_RANGES = 12;
const MIN_SIGNIFICANT_DIGITS = 2;
const MAX_SIGNIFICANT_DIGITS = 17;

/**
 * Returns the ascending boundaries between the ranges, or an empty array if the attribute is listed by value.
 * @param {Rest.FacetValue[]} values
 */
export function chooseBoundaries(values) {
  if (values.length <= MAX_VALUES_WITHOUT_RANGES || values.some(({ value }) => typeof value !== 'number')) return [];

  const numbers = values.flatMap(({ value, count }) => Array(count).fill(value)).sort((a, b) => a - b);
  /** @param {number} i */
  const quantile = (i) => numbers[Math.floor((numbers.length * i) / RANGE_COUNT)];
  const quantiles = Array.from({ length: RANGE_COUNT - 1 }, (_, i) => quantile(i + 1));
  const boundaries = [...new Set(quantiles)].filter((boundary) => boundary > numbers[0]);
  return roundBoundaries(boundaries, numbers[0], numbers.at(-1));
}

/**
 * Rounds boundaries to few digits, but keeps them distinct, above `min`, and at most `max`.
 * @param {number[]} boundaries
 * @param {number} min
 * @param {number} max
 */
function roundBoundaries(boundaries, min, max) {
  for (let digits = MIN_SIGNIFICANT_DIGITS; digits < MAX_SIGNIFICANT_DIGITS; digits += 1) {
    const rounded = boundaries.map((boundary) => Number(boundary.toPrecision(digits)));
    if (rounded.every((boundary, i) => boundary > (rounded[i - 1] ?? min) && boundary <= max)) return rounded;
  }
  return boundaries;
}
