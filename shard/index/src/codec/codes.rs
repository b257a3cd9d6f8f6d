//! Codes of two bits for each number, after Gao and Long, "RaBitQ" (2024), and its extension to more bits (Gao et al., 2025).
//!
//! An embedding less the center is its *residual*. Its code has the numbers of that after a rotation, each rounded to ±1 or ±3 steps.
//! The scales of a row are the length of its residual, and the factor that makes estimates unbiased.
//!
//! The error of an estimate grows with the length of what is compared with the code. So the part of a query along the center is split off:
//! its product with a residual r is known, because 2 c·r = 1 − |c|² − |r|². That helps texts, which are far from the center of pictures.
//!
//! A row that is nearly equal to the query is compared with the query's own code instead. At such small angles that estimate is better,
//! and equal codes score highest: so an image is found by its embedding even among thousands of frames of one scene.

use super::rotation::Rotation;
use super::two_bits::{self, BLOCK, squared_distance};
use super::{Estimate, Row};
use crate::dot;

/// Shorter embeddings are filled up with zeros: more numbers make a code more exact.
const MIN_NUMBERS: usize = 512;
/// The best step between four even levels for a normal distribution, in standard deviations (Max, 1960). The next three follow from it.
const STEP: f32 = 0.996;
/// The mean square of the levels.
const MEAN_SQUARE: f32 = 3.55;
/// The standard deviation of an estimate is this, times the residual's length and that of the query across it, over the root of the numbers.
const DEVIATION: f32 = 0.367;
/// The share of the numbers of a code that change if its residual turns, for each radian of a small angle.
const CHANGED: f32 = 0.704;
/// Below this angle, in radians, the query's own code gives the better estimate.
const NEARLY_EQUAL: f32 = 0.12;
/// Rows are ranked by their estimate and so many deviations. Otherwise many certain rows would crowd out an uncertain one.
const OPTIMISM: f32 = 2.0;
/// Covers the rounding of stored embeddings, which are not quite of unit length.
const ROUNDING: f32 = 1e-4;

/// Size of the code of an embedding with so many numbers.
pub(crate) fn code_bytes(dimension: usize) -> usize {
    dimension.next_multiple_of(BLOCK).max(MIN_NUMBERS) / 4
}

/// Makes the codes around one center.
#[derive(Debug)]
pub(crate) struct Quantiser {
    pub(crate) center: Vec<f32>,
    rotated_center: Vec<f32>,
    rotation: Rotation,
}

impl Quantiser {
    /// Each center has its own rotation. One that is a mean of decoded codes has their errors, which would bias codes of the same rotation.
    pub(super) fn new(center: Vec<f32>) -> Self {
        let rotation = Rotation::new(4 * code_bytes(center.len()), &center);
        Self {
            rotated_center: rotation.apply(&center),
            center,
            rotation,
        }
    }

    /// A rotated embedding less so many `centers`.
    fn residual(&self, rotated: &[f32], centers: f32) -> Vec<f32> {
        rotated
            .iter()
            .zip(&self.rotated_center)
            .map(|(own, center)| own - centers * center)
            .collect()
    }

    /// The code, no low bytes, and the scales.
    pub(super) fn encode(&self, embedding: &[f32]) -> (Vec<i8>, Vec<i8>, [f32; 2]) {
        let (code, scales) = code_of(&self.residual(&self.rotation.apply(embedding), 1.0));
        (code, Vec::new(), scales)
    }

    pub(super) fn decode_rotated(&self, row: &Row) -> Vec<f32> {
        let levels = Vec::from_iter(
            two_bits::unpack(row.high)
                .into_iter()
                .map(|number| f32::from(2 * number - 3)),
        );
        let scale = row.scales[0] / dot(&levels, &levels).sqrt();
        levels
            .iter()
            .zip(&self.rotated_center)
            .map(|(level, center)| center + level * scale)
            .collect()
    }

    pub(super) fn decode(&self, row: &Row) -> Vec<f32> {
        self.rotation.undo(self.decode_rotated(row), self.center.len())
    }

    pub(super) fn query(&self, embedding: &[f32]) -> Query {
        self.query_of_rotated(&self.rotation.apply(embedding))
    }

    pub(super) fn query_of_rotated(&self, rotated: &[f32]) -> Query {
        let along = dot(rotated, &self.rotated_center);
        let center_squared = dot(&self.center, &self.center);
        // Any number of centers gives right estimates. A large one would magnify rounding errors.
        let centers = (along / center_squared.max(f32::MIN_POSITIVE)).clamp(-1.0, 2.0);
        let residual = self.residual(rotated, centers);
        let step = residual.iter().fold(1e-20, |most, number| number.abs().max(most)) / 127.0;
        let numbers = Vec::from_iter(
            residual
                .iter()
                .map(|number| (number / step + 0.5f32.copysign(*number)) as i8),
        );
        let (own, [own_length, _]) = code_of(&self.residual(rotated, 1.0));
        Query {
            sum: numbers.iter().map(|number| i32::from(*number)).sum(),
            numbers,
            step,
            squares: dot(&residual, &residual),
            offset: along + centers * (1.0 - center_squared) / 2.0,
            slope: centers / 2.0,
            own,
            own_length,
        }
    }
}

fn code_of(residual: &[f32]) -> (Vec<i8>, [f32; 2]) {
    let squares = dot(residual, residual);
    let step = STEP * (squares / residual.len() as f32).sqrt();
    let number = |x: &f32| u8::from(*x > -step) + u8::from(*x > 0.0) + u8::from(*x > step);
    let numbers = Vec::from_iter(residual.iter().map(number));
    let levels = Vec::from_iter(numbers.iter().map(|number| 2.0 * f32::from(*number) - 3.0));
    (
        two_bits::pack(&numbers),
        [squares.sqrt(), squares / dot(&levels, residual).max(f32::MIN_POSITIVE)],
    )
}

/// The squared distance of two embeddings, as far as their codes tell.
#[inline]
pub(super) fn distance(a: &Row, b: &Row) -> f32 {
    let x = a.scales[0];
    let y = b.scales[0];
    (x - y) * (x - y) + x * y * squared_distance(a.high, b.high) as f32 / (MEAN_SQUARE * a.high.len() as f32)
}

/// The residual of a query.
pub(crate) struct Query {
    /// In steps.
    numbers: Vec<i8>,
    sum: i32,
    step: f32,
    squares: f32,
    /// The known part of a score is `offset`, less `slope` times the squared length of the row's residual.
    offset: f32,
    slope: f32,
    /// Its code as a row would have it, and the length of that row's residual.
    pub(super) own: Vec<i8>,
    own_length: f32,
}

impl Query {
    /// The estimated product of the two residuals, and the score that follows from it.
    #[inline(always)]
    fn product(&self, row: &Row) -> (f32, f32) {
        let product = (2 * two_bits::dot(&self.numbers, row.high) - 3 * self.sum) as f32 * self.step * row.scales[1];
        (
            product,
            self.offset - self.slope * row.scales[0] * row.scales[0] + product,
        )
    }

    /// The estimate by the query's own code, if the row is nearly equal. `score`: the other estimate.
    #[inline]
    fn of_nearly_equal(&self, row: &Row, score: f32) -> Option<Estimate> {
        let x = self.own_length;
        let y = row.scales[0];
        let is_near = 1.0 - score < 4.0 * NEARLY_EQUAL * NEARLY_EQUAL * y * y;
        let changed = is_near.then(|| squared_distance(&self.own, row.high) as f32)?;
        let per_number = 1.0 / (CHANGED * self.numbers.len() as f32);
        let angle = Some(changed * per_number).filter(|angle| *angle < NEARLY_EQUAL)?;
        let score = 1.0 - ((x - y) * (x - y) + x * y * angle * angle) / 2.0;
        let deviation = x * y * (changed + 1.0).powf(1.5) * per_number * per_number;
        Some(Estimate {
            score,
            bound: ROUNDING,
            deviation,
            roughness: 0.0,
        })
    }

    #[inline]
    pub(super) fn score(&self, row: &Row) -> f32 {
        let (product, score) = self.product(row);
        self.of_nearly_equal(row, score)
            .map_or(score + OPTIMISM * self.deviation(row, product), |near| near.score)
    }

    #[inline(always)]
    fn deviation(&self, row: &Row, product: f32) -> f32 {
        let lengths = self.squares * row.scales[0] * row.scales[0];
        let across = (lengths - product * product).max(lengths * NEARLY_EQUAL * NEARLY_EQUAL);
        DEVIATION * (across / self.numbers.len() as f32).sqrt()
    }

    pub(super) fn estimate(&self, row: &Row) -> Estimate {
        let (product, score) = self.product(row);
        let deviation = self.deviation(row, product);
        self.of_nearly_equal(row, score).unwrap_or(Estimate {
            score,
            bound: ROUNDING,
            deviation,
            roughness: 0.0,
        })
    }
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;
    use rand::rngs::SmallRng;

    use super::*;
    use crate::tests::data::{frames, overlapping};

    /// Rescoring relies on both.
    #[test]
    fn estimates_are_unbiased_and_have_the_deviation_that_they_state() {
        let rng = &mut SmallRng::seed_from_u64(1);
        for dimension in [100, 768, 1280] {
            for (kind, vectors) in [
                overlapping(rng, 100, dimension, 5),
                frames(rng, 100, dimension, 25, 0.05),
            ]
            .iter()
            .enumerate()
            {
                // Any center will do.
                let quantiser = Quantiser::new(vectors[0].iter().map(|x| x / 2.0).collect());
                let codes: Vec<_> = vectors.iter().map(|vector| quantiser.encode(vector)).collect();
                let row = |n: usize| Row {
                    high: &codes[n].0,
                    low: &[],
                    scales: codes[n].2,
                };
                let mut sum = 0.0;
                let mut squares = 0.0;
                for (i, vector) in vectors.iter().enumerate() {
                    let query = quantiser.query(vector);
                    assert!(query.score(&row(i)) == 1.0 && distance(&row(i), &row(i)) == 0.0);
                    assert!(dot(&quantiser.decode(&row(i)), vector) > 0.85);
                    for j in (0..vectors.len()).filter(|j| *j != i && (kind == 0 || j % 25 == i % 25)) {
                        let estimate = query.estimate(&row(j));
                        let off = (estimate.score - dot(vector, &vectors[j])) / estimate.deviation.max(1e-6);
                        (sum, squares) = (sum + off, squares + off * off);
                    }
                }
                let pairs = [9_900.0, 300.0][kind];
                let bias = sum / pairs;
                let spread = f32::sqrt(squares / pairs);
                assert!(
                    bias.abs() < 0.4 && (0.8..1.25).contains(&spread),
                    "{dimension}, {kind}: {bias}, {spread}"
                );
            }
        }
    }
}
