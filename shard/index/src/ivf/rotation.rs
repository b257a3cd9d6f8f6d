//! A pseudorandom rotation in O(d log d) time, made of sign flips and Walsh-Hadamard transforms (Ailon and Chazelle,
//! 2009). It spreads the norm of any vector evenly over all dimensions, which RaBitQ's error bound requires.

use std::ops::Range;

const ROUNDS: usize = 4;

/// The rotation for one dimension. Stored codes depend on it, so changing it requires a new format version.
pub(super) struct Rotation {
    /// For each round, a factor of 1 or -1 for each dimension.
    signs: Vec<f32>,
    dimension: usize,
}

impl Rotation {
    /// `dimension` must be a multiple of 8.
    pub(super) fn new(dimension: usize) -> Self {
        let mut random_bytes = vec![0; ROUNDS * dimension];
        blake3::Hasher::new().finalize_xof().fill(&mut random_bytes);
        let signs = random_bytes.iter().map(|byte| if byte & 1 == 0 { 1.0 } else { -1.0 });
        Self {
            signs: signs.collect(),
            dimension,
        }
    }

    pub(super) fn apply(&self, vector: &mut [f32]) {
        for round in 0..ROUNDS {
            self.flip_signs(round, vector);
            hadamard(&mut vector[self.hadamard_range(round)]);
            self.mix_halves(vector);
        }
    }

    /// Undoes [`Rotation::apply`]. Each step is its own inverse, so this runs the steps in reverse order.
    pub(super) fn invert(&self, vector: &mut [f32]) {
        for round in (0..ROUNDS).rev() {
            self.mix_halves(vector);
            hadamard(&mut vector[self.hadamard_range(round)]);
            self.flip_signs(round, vector);
        }
    }

    fn flip_signs(&self, round: usize, vector: &mut [f32]) {
        for (value, sign) in vector.iter_mut().zip(&self.signs[round * self.dimension..]) {
            *value *= sign;
        }
    }

    /// The Hadamard transform needs a length that is a power of two. For other dimensions, the rounds alternate between
    /// the longest such prefix and suffix.
    fn hadamard_range(&self, round: usize) -> Range<usize> {
        let len = 1 << self.dimension.ilog2();
        if round.is_multiple_of(2) {
            0..len
        } else {
            self.dimension - len..self.dimension
        }
    }

    /// Mixes the dimensions that the Hadamard transform did not cover with those that it did.
    fn mix_halves(&self, vector: &mut [f32]) {
        if !self.dimension.is_power_of_two() {
            butterflies(vector, self.dimension / 2);
            scale(vector, std::f32::consts::FRAC_1_SQRT_2);
        }
    }
}

/// The orthonormal fast Walsh-Hadamard transform.
fn hadamard(values: &mut [f32]) {
    // The first three stages use constant strides, so that the compiler can unroll them.
    for block in values.as_chunks_mut::<8>().0 {
        butterflies(block, 1);
        butterflies(block, 2);
        butterflies(block, 4);
    }
    for stage in 3..values.len().ilog2() {
        butterflies(values, 1 << stage);
    }
    scale(values, (values.len() as f32).sqrt().recip());
}

/// Replaces each pair of values that are `stride` apart with their sum and their difference.
#[inline(always)]
fn butterflies(values: &mut [f32], stride: usize) {
    for block in values.chunks_exact_mut(2 * stride) {
        let (first_half, second_half) = block.split_at_mut(stride);
        for (a, b) in first_half.iter_mut().zip(second_half) {
            let difference = *a - *b;
            *a += *b;
            *b = difference;
        }
    }
}

fn scale(values: &mut [f32], factor: f32) {
    for value in values {
        *value *= factor;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dot;

    #[test]
    fn basis_vectors_become_random_looking_unit_vectors() {
        for dimension in [128, 384, 512, 768, 1_152, 1_280, 1_920] {
            let rotation = Rotation::new(dimension);
            for axis in [0, dimension / 2, dimension - 1] {
                let mut vector = vec![0.0; dimension];
                vector[axis] = 1.0;
                rotation.apply(&mut vector);
                assert!((dot(&vector, &vector) - 1.0).abs() < 1e-4);

                // For a random direction, this ratio is close to √(2/π).
                let l1_ratio = vector.iter().map(|value| value.abs()).sum::<f32>() / (dimension as f32).sqrt();
                assert!((l1_ratio - 0.8).abs() < 0.05, "{dimension}, {axis}: {l1_ratio}");

                rotation.invert(&mut vector);
                assert!((vector[axis] - 1.0).abs() < 1e-4);
            }
        }
    }
}
