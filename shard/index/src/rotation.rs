//! A fixed rotation that looks random: sign flips and fast Walsh-Hadamard transforms (Ailon and Chazelle, 2009).

use std::f32::consts::FRAC_1_SQRT_2;

const ROUNDS: usize = 4;

/// It spreads the length of any vector evenly over its numbers. Checkpoints depend on it, so it must never change.
#[derive(Debug)]
pub(super) struct Rotation {
    /// 1 or -1 for each number, round after round.
    signs: Vec<f32>,
}

impl Rotation {
    /// For vectors of an even `length`.
    pub(super) fn new(length: usize) -> Self {
        let mut random = vec![0; ROUNDS * length];
        blake3::Hasher::new().update(b"omma rotation").finalize_xof().fill(&mut random);
        Self { signs: random.iter().map(|byte| if byte & 1 == 0 { 1.0 } else { -1.0 }).collect() }
    }

    pub(super) fn apply(&self, numbers: &mut [f32]) {
        let (length, block) = (numbers.len(), 1 << numbers.len().ilog2());
        for (round, signs) in self.signs.chunks_exact(length).enumerate() {
            numbers.iter_mut().zip(signs).for_each(|(number, sign)| *number *= sign);
            // The transform needs a power of two. Of other lengths it takes each end in turn, and the halves are mixed in between.
            hadamard(&mut numbers[if round % 2 == 0 { 0 } else { length - block }..][..block]);
            if block < length {
                butterflies(numbers, length / 2);
            }
        }
    }
}

fn hadamard(numbers: &mut [f32]) {
    (0..numbers.len().ilog2()).for_each(|level| butterflies(numbers, 1 << level));
}

/// Turns each pair of numbers that are `apart` by 45 degrees.
fn butterflies(numbers: &mut [f32], apart: usize) {
    for pairs in numbers.chunks_exact_mut(2 * apart) {
        let (first, second) = pairs.split_at_mut(apart);
        for (a, b) in first.iter_mut().zip(second) {
            (*a, *b) = ((*a + *b) * FRAC_1_SQRT_2, (*a - *b) * FRAC_1_SQRT_2);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dot;

    #[test]
    fn angles_stay_and_a_spike_is_spread() {
        for length in [512, 768, 1280, 1984] {
            let rotated = [0, length - 1].map(|spike| {
                let mut numbers = vec![0.0; length];
                numbers[spike] = 1.0;
                Rotation::new(length).apply(&mut numbers);
                numbers
            });
            assert!((dot(&rotated[0], &rotated[0]) - 1.0).abs() < 1e-4 && dot(&rotated[0], &rotated[1]).abs() < 1e-4);
            for numbers in rotated {
                // That of a random direction is √(2/π).
                let mean = numbers.iter().map(|number| number.abs()).sum::<f32>() / (length as f32).sqrt();
                assert!((mean - 0.8).abs() < 0.04, "{length}: {mean}");
            }
        }
    }
}
