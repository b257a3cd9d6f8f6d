//! Seeded inputs, and plain definitions to compare with.

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::{Activation, Library, Product, ProductError, ZERO_POINT};

pub(crate) fn rng() -> StdRng {
    StdRng::seed_from_u64(7)
}

pub(crate) fn floats(rng: &mut StdRng, count: usize, limit: f32) -> Vec<f32> {
    (0..count).map(|_| rng.random_range(-limit..limit)).collect()
}

pub(crate) fn activate(activation: Activation, inputs: &[f32]) -> Vec<f32> {
    use std::f64::consts::PI;
    let sigmoid = |x: f64| 1.0 / (1.0 + (-x).exp());
    // Integrates the density of the normal distribution.
    let probability = |x: f64| {
        let step = x.clamp(-9.0, 9.0) / 2000.0;
        let densities = (0..2000).map(|index| (-((f64::from(index) + 0.5) * step).powi(2) / 2.0).exp());
        0.5 + densities.sum::<f64>() * step / (2.0 * PI).sqrt()
    };
    let width = activation.output_width(inputs.len());
    let value = |index: usize| {
        let x = f64::from(inputs[index]);
        let factor = match activation {
            Activation::Gelu => probability(x),
            Activation::TanhGelu => 0.5 + 0.5 * ((2.0 / PI).sqrt() * (x + 0.044_715 * x.powi(3))).tanh(),
            Activation::QuickGelu => sigmoid(1.702 * x),
            Activation::SwiGlu => sigmoid(x) * f64::from(inputs[width + index]),
        };
        (x * factor) as f32
    };
    (0..width).map(value).collect()
}

/// Computes products by their definition.
pub(crate) struct PlainLibrary;

struct PlainProduct(Vec<Vec<i8>>);

impl Library for PlainLibrary {
    fn prepare(&self, weights: &[i8], input_width: usize) -> Result<Box<dyn Product>, ProductError> {
        Ok(Box::new(PlainProduct(
            weights.chunks(input_width).map(Vec::from).collect(),
        )))
    }
}

impl Product for PlainProduct {
    fn multiply(&self, tokens: &[u8], sums: &mut [i32]) -> Result<(), ProductError> {
        let Self(rows) = self;
        for (token, sums) in tokens.chunks(rows[0].len()).zip(sums.chunks_mut(rows.len())) {
            for (row, sum) in rows.iter().zip(sums) {
                let term = |(code, weight): (&u8, &i8)| (i32::from(*code) - i32::from(ZERO_POINT)) * i32::from(*weight);
                *sum = token.iter().zip(row).map(term).sum();
            }
        }
        Ok(())
    }
}
