//! Scalar quantization to 16 bits per dimension. Each vector is scaled so that its largest component just fits.
//!
//! The high and low bytes are stored separately. Graph searches and scans compute a *coarse score* from the high bytes
//! alone, which halves their memory traffic. Only the best rows are then scored with both bytes.

use crate::dot;
use crate::simd::int8::{MIN_MAGNITUDE, QuantizedQuery, dot_i8, dot_i16_i8, max_magnitude, round_to_i32};

/// The largest quantized value. A larger one would overflow when it is rounded to its high byte.
const MAX_VALUE: f32 = 32_639.0;
/// Six standard deviations of the error from rounding a value to its high byte. The error is uniform over 256 steps, so
/// its standard deviation is 256 / √12.
const HIGH_BYTE_ERROR: f32 = 6.0 * 73.9;
/// Below this dimension the high bytes are too imprecise, so coarse scores also use the low bytes.
const MIN_HIGH_BYTE_DIMENSION: usize = 128;

/// A borrowed quantized vector. Component `i` is approximately `(256 * high[i] + low[i]) * scale`.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Row<'a> {
    pub(super) high: &'a [i8],
    /// Empty with [`crate::Quantization::I8`].
    pub(super) low: &'a [i8],
    pub(super) scale: f32,
    /// The scale for the high bytes alone. It restores the vector's norm, because vectors that rounding has made longer
    /// would otherwise score too high.
    pub(super) high_scale: f32,
}

impl Row<'_> {
    pub(super) fn decode(&self) -> Vec<f32> {
        let mut vector: Vec<f32> = self
            .high
            .iter()
            .map(|high| f32::from(*high) * 256.0 * self.scale)
            .collect();
        for (component, low) in vector.iter_mut().zip(self.low) {
            *component += f32::from(*low) * self.scale;
        }
        vector
    }

    /// The inner product with another row, at the precision of a coarse score.
    #[inline]
    pub(super) fn coarse_dot(&self, other: &Row) -> f32 {
        if !self.needs_low_bytes() {
            return dot_i8(self.high, other.high) as f32 * (self.high_scale * other.high_scale);
        }
        let product: f32 = self.values().zip(other.values()).map(|(a, b)| a * b).sum();
        product * (self.scale * other.scale)
    }

    /// Iterates over the unscaled 16-bit values. The row must have low bytes.
    fn values(&self) -> impl Iterator<Item = f32> {
        let byte_pairs = self.high.iter().zip(self.low);
        byte_pairs.map(|(high, low)| ((i32::from(*high) << 8) + i32::from(*low)) as f32)
    }

    /// Whether even a coarse score uses the low bytes.
    #[inline]
    fn needs_low_bytes(&self) -> bool {
        !self.low.is_empty() && self.high.len() < MIN_HIGH_BYTE_DIMENSION
    }
}

/// The owned form of a [`Row`].
pub(super) struct QuantizedVector {
    high: Vec<i8>,
    low: Vec<i8>,
    scale: f32,
    high_scale: f32,
}

impl QuantizedVector {
    pub(super) fn new(vector: &[f32]) -> Self {
        let mut quantized = Self {
            high: vec![0; vector.len()],
            low: vec![0; vector.len()],
            scale: 0.0,
            high_scale: 0.0,
        };
        let largest = max_magnitude(vector);
        if largest < MIN_MAGNITUDE {
            return quantized;
        }

        let factor = MAX_VALUE / largest;
        for ((component, high), low) in vector.iter().zip(&mut quantized.high).zip(&mut quantized.low) {
            let value = round_to_i32((component * factor).clamp(-MAX_VALUE, MAX_VALUE));
            let rounded_high = (value + 128) >> 8;
            *high = rounded_high as i8;
            *low = (value - (rounded_high << 8)) as i8;
        }
        quantized.scale = largest / MAX_VALUE;
        quantized.high_scale = (dot(vector, vector) / dot_i8(&quantized.high, &quantized.high) as f32).sqrt();
        quantized
    }

    pub(super) fn as_row(&self) -> Row<'_> {
        Row {
            high: &self.high,
            low: &self.low,
            scale: self.scale,
            high_scale: self.high_scale,
        }
    }
}

/// Estimates the inner products of one query with rows.
pub(super) struct Scorer {
    query: QuantizedQuery,
    /// The error bound for rounding a row to its high bytes, in units of [`Row::scale`].
    high_byte_error: f32,
    /// The error bound for rounding a row to 16 bits, in units of [`Row::scale`].
    low_byte_error: f32,
    /// The error bound for rounding the query, and for the floating-point sum of the exact score.
    query_error: f32,
}

impl Scorer {
    pub(super) fn new(query: &[f32]) -> Self {
        let quantized = QuantizedQuery::new(query);
        let norm = dot(query, query).sqrt();
        let dimension = query.len() as f32;
        // Rounding changes each component by at most half a step.
        let max_rounding_norm = 0.5 * dimension.sqrt();
        Self {
            high_byte_error: HIGH_BYTE_ERROR * norm,
            low_byte_error: max_rounding_norm * norm,
            query_error: max_rounding_norm * quantized.scale * 1.001 + dimension * f32::EPSILON,
            query: quantized,
        }
    }

    /// A fast score that usually reads only the high bytes.
    #[inline]
    pub(super) fn coarse_score(&self, row: &Row) -> f32 {
        if row.needs_low_bytes() {
            self.score(row)
        } else {
            self.high_byte_score(row)
        }
    }

    /// A statistical bound on the error of [`Scorer::coarse_score`]. A vector whose rounding errors all point in the
    /// direction of the query can exceed it.
    #[inline]
    pub(super) fn coarse_error_bound(&self, row: &Row) -> f32 {
        let row_error = if row.needs_low_bytes() {
            self.low_byte_error
        } else {
            self.high_byte_error
        };
        row_error * row.scale + self.query_error
    }

    /// The score at the full precision of the row.
    #[inline]
    pub(super) fn score(&self, row: &Row) -> f32 {
        if row.low.is_empty() {
            return self.high_byte_score(row);
        }
        let high_product = i64::from(dot_i16_i8(&self.query.values, row.high));
        let low_product = i64::from(dot_i16_i8(&self.query.values, row.low));
        let product = (high_product << 8) + low_product;
        (product as f64 * f64::from(self.query.scale) * f64::from(row.scale)) as f32
    }

    /// A bound on the error of [`Scorer::score`]. It is proven if the row has low bytes, and statistical otherwise.
    #[inline]
    pub(super) fn error_bound(&self, row: &Row) -> f32 {
        let row_error = if row.low.is_empty() {
            self.high_byte_error
        } else {
            self.low_byte_error
        };
        row_error * row.scale + self.query_error
    }

    #[inline]
    fn high_byte_score(&self, row: &Row) -> f32 {
        dot_i16_i8(&self.query.values, row.high) as f32 * (self.query.scale * row.high_scale)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::simd::dot::normalize;

    proptest! {
        /// Cubing the components, or adding a spike, gives vectors with a few large components.
        #[test]
        fn scores_are_within_their_error_bound(
            pairs in prop::collection::vec((-1f32..1.0, -1f32..1.0), 1..2100),
            is_cubed: bool,
            spike in prop::option::of(1f32..100.0),
        ) {
            let shape = |x: f32| if is_cubed { x * x * x } else { x };
            let (mut query, mut other): (Vec<f32>, Vec<f32>) =
                pairs.into_iter().map(|(a, b)| (shape(a), shape(b))).unzip();
            if let Some(spike) = spike {
                query[0] = spike;
                other[0] = -spike;
            }
            normalize(&mut query);
            normalize(&mut other);

            let scorer = Scorer::new(&query);
            for vector in [&other, &query] {
                let quantized = QuantizedVector::new(vector);
                let row = quantized.as_row();
                let exact = dot(&query, vector);
                let error = (scorer.score(&row) - exact).abs();
                let bound = scorer.error_bound(&row);
                prop_assert!(error <= bound && bound < 4e-3, "error {error}, bound {bound}");
                prop_assert!((scorer.coarse_score(&row) - exact).abs() < 0.05);
                prop_assert!((QuantizedVector::new(&query).as_row().coarse_dot(&row) - exact).abs() < 0.05);
                prop_assert!(row.decode().iter().zip(vector).all(|(a, b)| (a - b).abs() < 2e-5));
            }
        }
    }

    #[test]
    fn zero_vectors_are_exact() {
        let zero = QuantizedVector::new(&[0.0; 3]);
        assert_eq!([zero.scale, zero.high_scale], [0.0; 2]);

        let vector = QuantizedVector::new(&[0.6, -0.8]);
        assert_eq!(Scorer::new(&[0.0; 2]).coarse_score(&vector.as_row()), 0.0);
    }
}
