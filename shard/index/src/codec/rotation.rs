//! A rotation that looks random: sign flips and fast Walsh-Hadamard transforms (Ailon and Chazelle, 2009).

use std::f32::consts::FRAC_1_SQRT_2;

const ROUNDS: usize = 4;

/// It spreads the length of any vector evenly over its numbers. Checkpoints depend on it, so it must never change.
#[derive(Debug)]
pub(super) struct Rotation {
    /// 1 or -1 for each number, round after round.
    signs: Vec<f32>,
}

impl Rotation {
    /// For vectors of an even `length`, at least 8. Each `seed` gives another one.
    pub(super) fn new(length: usize, seed: &[f32]) -> Self {
        let mut random = vec![0; ROUNDS * length];
        let seed = Vec::from_iter(seed.iter().map(|x| x.to_le_bytes()));
        blake3::Hasher::new()
            .update(seed.as_flattened())
            .finalize_xof()
            .fill(&mut random);
        Self {
            signs: random
                .iter()
                .map(|byte| if byte & 1 == 0 { 1.0 } else { -1.0 })
                .collect(),
        }
    }

    /// Rotates an embedding, which is filled up with zeros.
    pub(super) fn apply(&self, embedding: &[f32]) -> Vec<f32> {
        let mut numbers = embedding.to_vec();
        numbers.resize(self.signs.len() / ROUNDS, 0.0);
        (0..3 * ROUNDS).for_each(|step| self.step(step, &mut numbers));
        numbers
    }

    /// The first `dimension` numbers of what was rotated.
    pub(super) fn undo(&self, mut numbers: Vec<f32>, dimension: usize) -> Vec<f32> {
        (0..3 * ROUNDS).rev().for_each(|step| self.step(step, &mut numbers));
        numbers.truncate(dimension);
        numbers
    }

    /// Each step is its own inverse.
    fn step(&self, step: usize, numbers: &mut [f32]) {
        let round = step / 3;
        let length = numbers.len();
        let block = 1 << numbers.len().ilog2();
        match step % 3 {
            0 => numbers
                .iter_mut()
                .zip(&self.signs[round * length..])
                .for_each(|(number, sign)| *number *= sign),
            // The transform needs a power of two. Of other lengths it takes each end in turn, and the halves are mixed in between.
            1 => hadamard(&mut numbers[if round.is_multiple_of(2) { 0 } else { length - block }..][..block]),
            _ if block < length => butterflies(numbers, length / 2),
            _ => {}
        }
    }
}

fn hadamard(numbers: &mut [f32]) {
    // With known distances, the compiler vectorises the first levels, too.
    numbers
        .as_chunks_mut::<8>()
        .0
        .iter_mut()
        .for_each(|eight| [1, 2, 4].into_iter().for_each(|apart| butterflies(eight, apart)));
    (3..numbers.len().ilog2()).for_each(|level| butterflies(numbers, 1 << level));
}

/// Turns each pair of numbers that are `apart` by 45 degrees.
#[inline(always)]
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
                let rotated = Rotation::new(length, &[]).apply(&numbers);
                assert!((Rotation::new(length, &[]).undo(rotated.clone(), length)[spike] - 1.0).abs() < 1e-4);
                rotated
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
