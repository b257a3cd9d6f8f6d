//! Seeds and random embeddings for reproducible tests.

use crate::note;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

/// Environment variable with a seed, to repeat a run.
pub const SEED_VARIABLE: &str = "OMMA_TEST_SEED";

/// Returns the seed in `OMMA_TEST_SEED`, or a random one. Prints it, so that a failure can be reproduced.
pub fn seed(test: &str) -> u64 {
    let fixed_seed = std::env::var(SEED_VARIABLE).ok().and_then(|v| v.parse().ok());
    let seed = fixed_seed.unwrap_or_else(|| rand::rng().random());
    note!("{test}: {SEED_VARIABLE}={seed}");
    seed
}

/// Creates a random number generator. Different streams of the same seed are independent.
pub fn generator(seed: u64, stream: u64) -> StdRng {
    StdRng::seed_from_u64(seed ^ stream.wrapping_mul(0x9E37_79B9_7F4A_7C15))
}

/// Samples a vector uniformly from the unit sphere.
pub fn unit_vector(rng: &mut StdRng, dimension: usize) -> Vec<f32> {
    loop {
        let v: Vec<f32> = (0..dimension).map(|_| normal(rng)).collect();
        let length = v.iter().map(|x| x * x).sum::<f32>().sqrt();
        if length > 1e-3 {
            return v.iter().map(|x| x / length).collect();
        }
    }
}

/// Samples the standard normal distribution with the Box-Muller transform.
fn normal(rng: &mut StdRng) -> f32 {
    let u: f32 = rng.random_range(f32::EPSILON..1.0);
    let v: f32 = rng.random();
    (-2.0 * u.ln()).sqrt() * (std::f32::consts::TAU * v).cos()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_same_seed_gives_the_same_vectors_of_unit_length() {
        let a = unit_vector(&mut generator(7, 1), 64);
        assert_eq!(a, unit_vector(&mut generator(7, 1), 64));
        assert_ne!(a, unit_vector(&mut generator(7, 2), 64));
        assert!((a.iter().map(|x| x * x).sum::<f32>() - 1.0).abs() < 1e-5);
    }
}
