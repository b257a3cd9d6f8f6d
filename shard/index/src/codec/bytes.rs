//! Rows of 16 bits for each number, scaled so that the largest one of an embedding just fits. High and low bytes are stored apart:
//! searches choose rows by the high bytes alone, and rank the chosen ones by both.
//!
//! The first scale of a row turns its 16-bit numbers into those of the embedding. The second one is for the high bytes alone, and
//! corrects the length, which rounding changes: otherwise rows that became longer would get higher scores.

use super::int8::{self, dot_wide};
use super::{Estimate, Row};
use crate::dot;

/// Largest stored number: a larger one would overflow when it is rounded to its high byte.
const MAX_CODE: f32 = 32_639.0;
/// Longest query, in units of its numbers, whose inner product with a row of bytes fits into 32 bits (by Cauchy and Schwarz).
const MAX_QUERY_NORM: f32 = 16_000_000.0;
/// Standard deviation of the error from rounding a number to its high byte: uniform over 256 steps, so 256 / √12.
const ROUNDING_STD_DEV: f32 = 73.9;
/// Embeddings with fewer numbers are too short for scores by high bytes alone.
const SHORT: usize = 128;

/// The high bytes, the low ones, and the scales.
pub(super) fn encode(embedding: &[f32]) -> (Vec<i8>, Vec<i8>, [f32; 2]) {
    let largest = embedding.iter().fold(0.0f32, |most, x| x.abs().max(most));
    let mut high = vec![0; embedding.len()];
    let mut low = vec![0; embedding.len()];
    if largest < f32::MIN_POSITIVE {
        return (high, low, [0.0; 2]);
    }
    let factor = MAX_CODE / largest;
    for ((x, high), low) in embedding.iter().zip(&mut high).zip(&mut low) {
        (*high, *low) = split(x * factor);
    }
    let scales = [
        largest / MAX_CODE,
        (dot(embedding, embedding) / int8::dot(&high, &high) as f32).sqrt(),
    ];
    (high, low, scales)
}

/// The high and the low byte of a scaled number.
fn split(number: f32) -> (i8, i8) {
    let whole = nearest(number.clamp(-MAX_CODE, MAX_CODE));
    let high = (whole + 128) >> 8;
    (high as i8, (whole - (high << 8)) as i8)
}

/// Rounds to the nearest integer. `f32::round` would call the C library for each number.
fn nearest(x: f32) -> i32 {
    (x + 0.5f32.copysign(x)) as i32
}

pub(super) fn decode(row: &Row) -> Vec<f32> {
    let mut numbers: Vec<f32> = row
        .high
        .iter()
        .map(|high| f32::from(*high) * 256.0 * row.scales[0])
        .collect();
    numbers
        .iter_mut()
        .zip(row.low)
        .for_each(|(number, low)| *number += f32::from(*low) * row.scales[0]);
    numbers
}

/// Inner product of two rows: of their high bytes, or of all bytes if embeddings are short.
#[inline]
pub(super) fn dot_of_rows(a: &Row, b: &Row) -> f32 {
    if a.low.is_empty() || a.high.len() >= SHORT {
        return int8::dot(a.high, b.high) as f32 * (a.scales[1] * b.scales[1]);
    }
    let whole = |(high, low): (&i8, &i8)| ((i32::from(*high) << 8) + i32::from(*low)) as f32;
    let pairs = a.high.iter().zip(a.low).zip(b.high.iter().zip(b.low));
    pairs.map(|(a, b)| whole(a) * whole(b)).sum::<f32>() * (a.scales[0] * b.scales[0])
}

/// A quantised query.
pub(crate) struct Query {
    numbers: Vec<i16>,
    /// Factor that turns them into those of the embedding.
    scale: f32,
    /// Length of the embedding: 1, except for rounding.
    length: f32,
}

impl Query {
    /// Quantises `embedding`, whose numbers must be finite.
    pub(super) fn new(embedding: &[f32]) -> Self {
        let largest = embedding.iter().fold(f32::MIN_POSITIVE, |most, x| x.abs().max(most));
        let length = dot(embedding, embedding).sqrt();
        let longest = MAX_QUERY_NORM / (embedding.len() as f32).sqrt();
        let factor = (f32::from(i16::MAX) / largest).min(longest / length.max(f32::MIN_POSITIVE));
        let numbers = embedding
            .iter()
            .map(|x| nearest(x * factor).clamp(-32_767, 32_767) as i16)
            .collect();
        Self {
            numbers,
            scale: factor.recip(),
            length,
        }
    }

    #[inline]
    pub(super) fn rough(&self, row: &Row) -> f32 {
        self.score(row, row.high.len() < SHORT)
    }

    /// Inner product with a row's high bytes, and `with_low` ones if it has any.
    #[inline]
    fn score(&self, row: &Row, with_low: bool) -> f32 {
        let high = dot_wide(&self.numbers, row.high);
        if !with_low || row.low.is_empty() {
            return high as f32 * (self.scale * row.scales[1]);
        }
        let whole = (i64::from(high) << 8) + i64::from(dot_wide(&self.numbers, row.low));
        (whole as f64 * f64::from(self.scale) * f64::from(row.scales[0])) as f32
    }

    /// The bound is proven if the row has low bytes. Otherwise it is six standard deviations of the rounding error, which an unusual
    /// embedding may exceed: its errors may all have the same sign.
    pub(super) fn estimate(&self, row: &Row) -> Estimate {
        let numbers = self.numbers.len() as f32;
        let step = row.scales[0] * self.length;
        let half = 0.5 * numbers.sqrt();
        let of_high = ROUNDING_STD_DEV * step;
        let of_row = if row.low.is_empty() { 6.0 * of_high } else { half * step };
        Estimate {
            score: self.score(row, true),
            // Errors of the row's rounding, the query's rounding, and the caller's own floating-point sum.
            bound: of_row + half * self.scale * (1.0 + 1e-3) + numbers * f32::EPSILON,
            deviation: 0.0,
            roughness: if row.low.is_empty() || row.high.len() < SHORT {
                0.0
            } else {
                3.0 * of_high
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn unit(mut numbers: Vec<f32>) -> Option<Vec<f32>> {
        let dimension = numbers.len();
        omma_common::vector::normalize(&mut numbers, dimension)
            .ok()
            .map(|()| numbers)
    }

    fn row((high, low, scales): &(Vec<i8>, Vec<i8>, [f32; 2])) -> Row<'_> {
        Row {
            high,
            low,
            scales: *scales,
        }
    }

    proptest! {
        /// Whatever embeddings look like: cubes have few large numbers.
        #[test]
        fn scores_are_within_their_bound(
            pairs in prop::collection::vec((-1f32..1.0, -1f32..1.0), 1..2100),
            cubes: bool,
            spike in prop::option::of(1f32..100.0),
        ) {
            let change = |x: f32| if cubes { x * x * x } else { x };
            let (mut a, mut b): (Vec<f32>, Vec<f32>) = pairs.into_iter().map(|(a, b)| (change(a), change(b))).unzip();
            if let Some(spike) = spike {
                (a[0], b[0]) = (spike, -spike);
            }
            let (Some(a), Some(b)) = (unit(a), unit(b)) else { return Ok(()) };
            for (a, b) in [(&a, &b), (&a, &a)] {
                let (query, encoded) = (Query::new(a), encode(b));
                let (Estimate { score, bound, .. }, exact) = (query.estimate(&row(&encoded)), dot(a, b));
                prop_assert!((score - exact).abs() <= bound && bound < 4e-3, "{score} for {exact}, not within {bound}");
                prop_assert!((query.rough(&row(&encoded)) - exact).abs() < 0.05);
                prop_assert!((dot_of_rows(&row(&encode(a)), &row(&encoded)) - exact).abs() < 0.05);
                prop_assert!(decode(&row(&encoded)).iter().zip(b).all(|(back, own)| (back - own).abs() < 2e-5));
            }
        }
    }

    #[test]
    fn zeros_are_exact() {
        assert_eq!(encode(&[0.0; 3]).2, [0.0; 2]);
        assert_eq!(Query::new(&[0.0; 3]).rough(&row(&encode(&[0.6, -0.8]))), 0.0);
    }
}
