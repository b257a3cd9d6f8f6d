//! Codes of one bit for each number, after Gao and Long, "RaBitQ" (2024).
//!
//! An embedding less the centre of all is its *residual*. Its code has the signs of that after a rotation. Embeddings have unit
//! length, so the inner product of two follows from their residuals: 1 − (|a|² + |b|²) / 2 + a·b.
//!
//! The error of an estimate grows with the length of what is compared with the code. So the part of a query along the centre is split off:
//! its product with a residual r is known, because 2 c·r = 1 − |c|² − |r|². That helps texts, which are far from the centre of pictures.
//!
//! A row that is nearly equal to the query is compared with the query's own code instead. At such small angles that estimate is as good,
//! and equal codes score highest: so an image is found by its embedding even among thousands of frames of one scene.

use std::f32::consts::PI;

use super::dot;
use super::hamming::{distances, words};
use super::quantize::Scales;
use super::rotation::Rotation;
use super::rows::Row;

/// Shorter embeddings are filled up with zeros: more bits make a code more exact.
const MIN_BITS: usize = 512;
/// Bits of each number of a query. Their error is a fifteenth of that of a code.
const QUERY_BITS: usize = 3;
/// The best step between the levels of so many bits for a normal distribution, in standard deviations (Max, 1960).
const QUERY_STEP: f32 = 0.586;
/// The standard deviation of an estimate is this, times the lengths of both residuals, over the root of the bits.
const DEVIATION: f32 = 0.8;
/// Standard deviations in the error of a candidate.
const SIGMAS: f32 = 2.5;

/// Codes are nearly equal if fewer than one in so many bits differ: their residuals have a cosine of 0.95 or more.
const NEARLY_EQUAL: u32 = 10;
/// A row cannot be nearly equal to a query if one in so many bits of its code differs from the query's signs.
const MAYBE_EQUAL: u32 = 3;

/// Size of the code of an embedding with so many numbers.
pub(super) fn code_bytes(dimension: usize) -> usize {
    dimension.next_multiple_of(64).max(MIN_BITS) / 8
}

/// Makes and compares the codes of one index.
#[derive(Debug)]
pub(super) struct Quantiser {
    pub(super) centre: Vec<f32>,
    rotation: Rotation,
    /// The cosine of two residuals, by the number of bits in which their codes differ.
    cosines: Vec<f32>,
}

impl Quantiser {
    pub(super) fn new(centre: Vec<f32>) -> Self {
        let bits = 8 * code_bytes(centre.len());
        let cosines = (0..=bits).map(|differing| (PI * differing as f32 / bits as f32).cos()).collect();
        Self { centre, rotation: Rotation::new(bits), cosines }
    }

    /// Size of a code.
    pub(super) fn bytes(&self) -> usize {
        self.cosines.len() / 8
    }

    /// The embedding less so many `centres`, rotated.
    fn residual(&self, embedding: &[f32], centres: f32) -> Vec<f32> {
        let mut residual: Vec<f32> =
            embedding.iter().zip(&self.centre).map(|(own, mean)| own - centres * mean).collect();
        residual.resize(8 * self.bytes(), 0.0);
        self.rotation.apply(&mut residual);
        residual
    }

    /// The code of an embedding. Its scales are the length of its residual, and the factor that makes estimates unbiased.
    pub(super) fn encode(&self, embedding: &[f32]) -> (Vec<i8>, Scales) {
        let residual = self.residual(embedding, 1.0);
        let (squares, sum) = (dot(&residual, &residual), residual.iter().map(|number| number.abs()).sum::<f32>());
        let scales = Scales { whole: squares.sqrt(), high: squares / sum.max(f32::MIN_POSITIVE) };
        (packed(&residual, |number| *number > 0.0), scales)
    }

    /// Estimates the inner product of the embeddings of two rows.
    #[inline(always)]
    pub(super) fn dot_of_rows(&self, a: &Row<'_>, b: &Row<'_>) -> f32 {
        let [differing] = distances(a.high, words(b.high).map(|word| [word]));
        self.dot_of_codes(differing, a.scales.whole, b.scales.whole)
    }

    /// The same from the distance of their codes, and the lengths of their residuals.
    #[inline(always)]
    fn dot_of_codes(&self, differing: u32, x: f32, y: f32) -> f32 {
        1.0 - (x * x + y * y) / 2.0 + x * y * self.cosines[differing as usize]
    }

    pub(super) fn query(&self, embedding: &[f32]) -> Query<'_> {
        const HIGHEST: f32 = ((1 << QUERY_BITS) - 1) as f32;
        let (along, centre_squared) = (dot(embedding, &self.centre), dot(&self.centre, &self.centre));
        // Any number of centres gives right estimates. A large one would magnify rounding errors.
        let centres = (along / centre_squared.max(f32::MIN_POSITIVE)).clamp(-1.0, 2.0);
        let (residual, offset) = (self.residual(embedding, centres), along + centres * (1.0 - centre_squared) / 2.0);
        let squares = dot(&residual, &residual);
        let step = QUERY_STEP * (squares / residual.len() as f32).sqrt().max(f32::MIN_POSITIVE);
        let levels: Vec<u8> =
            residual.iter().map(|number| (number / step + HIGHEST / 2.0 + 0.5).min(HIGHEST) as u8).collect();
        let product: f32 =
            levels.iter().zip(&residual).map(|(level, number)| (2.0 * f32::from(*level) - HIGHEST) * number).sum();
        let word = |levels: &[u8], bit: usize| words(&packed(levels, |level| level >> bit & 1 == 1)).sum();
        let (code, scales) = self.encode(embedding);
        Query {
            quantiser: self,
            own: (words(&code).map(|word| [word]).collect(), scales.whole),
            planes: levels.chunks_exact(64).map(|levels| std::array::from_fn(|bit| word(levels, bit))).collect(),
            scale: squares / product.max(f32::MIN_POSITIVE),
            length: squares.sqrt(),
            offset,
            slope: centres / 2.0,
        }
    }
}

/// A bit for each item.
fn packed<T>(items: &[T], is_set: impl Fn(&T) -> bool) -> Vec<i8> {
    items
        .as_chunks::<8>()
        .0
        .iter()
        .map(|eight| eight.iter().fold(0, |byte, item| byte << 1 | i8::from(is_set(item))))
        .collect()
}

/// The residual of a query. Each of its numbers is a sum of ±1, ±2 and ±4, times `scale`.
pub(super) struct Query<'a> {
    quantiser: &'a Quantiser,
    /// Its code as a row would have it, and the length of that row's residual.
    own: (Vec<[u64; 1]>, f32),
    /// The signs of the three terms, the smallest first, for each word of a code.
    planes: Vec<[u64; QUERY_BITS]>,
    scale: f32,
    length: f32,
    /// The known part of a score is `offset`, less `slope` times the squared length of the row's residual.
    offset: f32,
    slope: f32,
}

impl Query<'_> {
    /// Estimates the inner product with the embedding of a row.
    #[inline(always)]
    pub(super) fn score(&self, row: &Row<'_>) -> f32 {
        let differing = distances(row.high, self.planes.iter().copied());
        let bits = 8 * row.high.len() as i32;
        if differing[QUERY_BITS - 1] * MAYBE_EQUAL < bits as u32
            && let [from_own] = distances(row.high, self.own.0.iter().copied())
            && from_own * NEARLY_EQUAL < bits as u32
        {
            return self.quantiser.dot_of_codes(from_own, self.own.1, row.scales.whole);
        }
        let product: i32 = (0..).zip(differing).map(|(bit, differing)| (bits - 2 * differing as i32) << bit).sum();
        self.offset - self.slope * row.scales.whole * row.scales.whole + product as f32 * self.scale * row.scales.high
    }

    /// One in a hundred of the estimates is further off.
    pub(super) fn error(&self, row: &Row<'_>) -> f32 {
        SIGMAS * DEVIATION * self.length * row.scales.whole / (8.0 * row.high.len() as f32).sqrt() + 1e-4
    }
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;
    use rand::rngs::SmallRng;

    use super::*;
    use crate::tests::recall::overlapping;

    #[test]
    fn estimates_are_unbiased_and_mostly_within_their_error() {
        for dimension in [3, 100, 768, 1280] {
            let vectors = overlapping(&mut SmallRng::seed_from_u64(1), 100, dimension, 5);
            // Any centre will do, even one of the embeddings.
            let quantiser = Quantiser::new(vectors[0].clone());
            let codes: Vec<_> = vectors.iter().map(|vector| quantiser.encode(vector)).collect();
            let row = |n: usize| Row { high: &codes[n].0, low: None, scales: codes[n].1 };
            let (mut bias, mut outside) = (0.0, 0);
            for (i, query) in vectors.iter().map(|vector| quantiser.query(vector)).enumerate() {
                assert!((quantiser.dot_of_rows(&row(i), &row(i)) - 1.0).abs() < 1e-5);
                for j in 0..vectors.len() {
                    let (exact, estimate) = (dot(&vectors[i], &vectors[j]), query.score(&row(j)));
                    bias += (estimate - exact) / 10_000.0;
                    outside += usize::from((estimate - exact).abs() > query.error(&row(j)));
                    assert!((quantiser.dot_of_rows(&row(i), &row(j)) - exact).abs() < 0.6);
                }
            }
            assert!(bias.abs() < 0.02 && outside < 200, "{dimension}: {bias}, {outside} of 10,000");
        }
    }
}
