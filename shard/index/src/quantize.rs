//! The distance between embeddings, which is their inner product, and the quantisation of the rows that it compares.
//!
//! Each number is stored in 16 bits, scaled so that the largest one of its embedding just fits. High and low bytes are stored apart:
//! searches choose rows by the high bytes alone, and rank the chosen ones by both.

use super::beam_search::Scored;
use super::dot;
use super::int8::{self, dot_wide, dot_wide_each};
use super::rows::Row;

/// Largest stored number: a larger one would overflow when it is rounded to its high byte.
const MAX_CODE: f32 = 32_639.0;
/// Longest query, in units of its numbers, whose inner product with a row of bytes fits into 32 bits (by Cauchy and Schwarz).
const MAX_QUERY_NORM: f32 = 16_000_000.0;
/// Standard deviation of the error from rounding a number to its high byte: uniform over 256 steps, so 256 / √12.
const ROUNDING_STD_DEV: f32 = 73.9;
/// Standard deviations in the error bound of a row without low bytes.
const SIGMAS: f32 = 6.0;

/// Factors that turn the stored numbers of a row into those of its embedding. A code has others: see [`super::codes`].
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Scales {
    /// For 16-bit numbers.
    pub(super) whole: f32,
    /// For high bytes alone. Corrects the length, which rounding changes: otherwise rows that became longer would get higher scores.
    pub(super) high: f32,
}

/// Quantises `embedding` into `high` and `low`, and returns the scales.
pub(super) fn encode(embedding: &[f32], high: &mut [i8], low: &mut [i8]) -> Scales {
    let largest = embedding.iter().fold(0.0f32, |most, x| x.abs().max(most));
    if largest < f32::MIN_POSITIVE {
        high.fill(0);
        low.fill(0);
        return Scales { whole: 0.0, high: 0.0 };
    }
    let factor = MAX_CODE / largest;
    for ((x, high), low) in embedding.iter().zip(&mut *high).zip(low) {
        let whole = nearest((x * factor).clamp(-MAX_CODE, MAX_CODE));
        let rounded = (whole + 128) >> 8;
        (*high, *low) = (rounded as i8, (whole - (rounded << 8)) as i8);
    }
    let squares: f32 = high.iter().map(|x| f32::from(*x) * f32::from(*x)).sum();
    Scales { whole: largest / MAX_CODE, high: (dot(embedding, embedding) / squares).sqrt() }
}

/// Rounds to the nearest integer. `f32::round` would call the C library for each number.
fn nearest(x: f32) -> i32 {
    (x + 0.5f32.copysign(x)) as i32
}

/// Puts the two bytes of a number together.
pub(super) fn decode(high: i8, low: i8) -> i32 {
    (i32::from(high) << 8) + i32::from(low)
}

/// A quantised query.
pub(super) struct Query {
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
        let length = embedding.iter().map(|x| x * x).sum::<f32>().sqrt();
        let longest = MAX_QUERY_NORM / (embedding.len() as f32).sqrt();
        let factor = (f32::from(i16::MAX) / largest).min(longest / length.max(f32::MIN_POSITIVE));
        let numbers = embedding.iter().map(|x| nearest(x * factor).clamp(-32_767, 32_767) as i16).collect();
        Self { numbers, scale: factor.recip(), length }
    }

    /// Fast, less precise score, by which searches choose the rows that they rank by [`Query::score`].
    pub(super) fn rough(&self, row: &Row<'_>) -> f32 {
        if is_short(row.high.len()) { self.score(row) } else { self.estimate(row) }
    }

    /// Calls `each` with each row and its [`Query::rough`] score.
    pub(super) fn rough_each<'a>(&self, rows: impl Iterator<Item = (usize, Row<'a>)>, mut each: impl FnMut(Scored)) {
        if is_short(self.numbers.len()) {
            return rows.for_each(|(number, row)| each(Scored::new(number, self.score(&row))));
        }
        let rows = rows.map(|(number, row)| (row.high, (number, row.scales.high)));
        dot_wide_each(&self.numbers, rows, |dot, (number, high)| {
            each(Scored::new(number, dot as f32 * (self.scale * high)));
        });
    }

    /// Inner product with a row's high bytes.
    fn estimate(&self, row: &Row<'_>) -> f32 {
        dot_wide(&self.numbers, row.high) as f32 * (self.scale * row.scales.high)
    }

    /// Inner product with a row, with all stored bits.
    pub(super) fn score(&self, row: &Row<'_>) -> f32 {
        let Some(low) = row.low else { return self.estimate(row) };
        let high = i64::from(dot_wide(&self.numbers, row.high)) << 8;
        let whole = high + i64::from(dot_wide(&self.numbers, low));
        (whole as f64 * f64::from(self.scale) * f64::from(row.scales.whole)) as f32
    }

    /// Largest error of [`Query::score`]. Proven if the row has low bytes. Otherwise six standard deviations of the rounding error:
    /// callers must check it, as the errors of an unusual embedding may all have the same sign.
    pub(super) fn error(&self, row: &Row<'_>) -> f32 {
        let numbers = self.numbers.len() as f32;
        let half = 0.5 * numbers.sqrt();
        // Errors of the row's rounding, the query's rounding, and the caller's own floating-point sum.
        let of_row = match row.low {
            Some(_) => half * row.scales.whole * self.length,
            None => SIGMAS * ROUNDING_STD_DEV * row.scales.whole * self.length,
        };
        of_row + half * self.scale * (1.0 + 1e-3) + numbers * f32::EPSILON
    }
}

/// Inner product of two rows: of their high bytes, or of all bytes if embeddings are short.
#[inline]
pub(super) fn dot_of_rows(a: &Row<'_>, b: &Row<'_>) -> f32 {
    let (Some(a_low), Some(b_low), true) = (a.low, b.low, is_short(a.high.len())) else {
        return int8::dot(a.high, b.high) as f32 * (a.scales.high * b.scales.high);
    };
    let scale = a.scales.whole * b.scales.whole;
    let (a, b) = (a.high.iter().zip(a_low), b.high.iter().zip(b_low));
    let products = a.zip(b).map(|((&ah, &al), (&bh, &bl))| decode(ah, al) as f32 * decode(bh, bl) as f32);
    products.sum::<f32>() * scale
}

/// Whether embeddings have too few numbers for scores by high bytes alone.
fn is_short(dimension: usize) -> bool {
    dimension < 128
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn unit(mut numbers: Vec<f32>) -> Option<Vec<f32>> {
        let dimension = numbers.len();
        omma_common::vector::normalise(&mut numbers, dimension).ok().map(|()| numbers)
    }

    struct Encoded(Vec<i8>, Vec<i8>, Scales);

    impl Encoded {
        fn new(embedding: &[f32]) -> Self {
            let (mut high, mut low) = (vec![0; embedding.len()], vec![0; embedding.len()]);
            let scales = encode(embedding, &mut high, &mut low);
            Self(high, low, scales)
        }
        fn row(&self) -> Row<'_> {
            Row { high: &self.0, low: Some(&self.1), scales: self.2 }
        }
    }

    proptest! {
        /// Whatever embeddings look like: cubes have few large numbers.
        #[test]
        fn scores_are_within_their_error(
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
                let (query, row) = (Query::new(a), Encoded::new(b));
                let (score, exact, error) = (query.score(&row.row()), dot(a, b), query.error(&row.row()));
                prop_assert!((score - exact).abs() <= error, "{score} for {exact}, not within {error}");
                prop_assert!(error < 4e-3);
                prop_assert!((query.estimate(&row.row()) - exact).abs() < 0.05);
                prop_assert!((dot_of_rows(&Encoded::new(a).row(), &row.row()) - exact).abs() < 0.05);
            }
        }
    }

    #[test]
    fn zeros_and_the_largest_number_are_exact() {
        assert_eq!(Encoded::new(&[0.0; 3]).2, Scales { whole: 0.0, high: 0.0 });
        let row = Encoded::new(&[0.6, -0.8]);
        assert_eq!(decode(row.0[1], row.1[1]), -32_639);
        assert_eq!(Query::new(&[0.0; 3]).score(&row.row()), 0.0);
    }
}
