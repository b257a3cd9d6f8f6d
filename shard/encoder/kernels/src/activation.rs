//! The activation functions of a block's MLP.

use std::f32::consts::LOG2_E;

use fearless_simd::f32x16;
use fearless_simd::prelude::*;

use crate::math::{LANES, exp2, load};

/// The activation function of a block's MLP. The variants' names are part of the IDs of vector spaces.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Activation {
    /// The Gaussian error linear unit (Hendrycks and Gimpel 2016).
    Gelu,
    /// GELU, approximated with tanh.
    TanhGelu,
    /// GELU, approximated with a sigmoid.
    QuickGelu,
    /// The first half of the inputs gates the second half (Shazeer 2020).
    SwiGlu,
}

impl Activation {
    /// Returns the number of results for `input_width` inputs.
    pub(crate) fn output_width(self, input_width: usize) -> usize {
        match self {
            Self::SwiGlu => input_width / 2,
            _ => input_width,
        }
    }

    /// Every activation has the form `x * sigmoid(a * x + b * x³ + c * x⁵)`. Returns `[a, b, c]`.
    fn coefficients(self) -> [f32; 3] {
        match self {
            // A minimax fit, whose results differ from GELU's by less than 0.00003.
            Self::Gelu => [1.595_015_8, 0.074_011_31, -0.000_703_036],
            Self::TanhGelu => [1.595_769, 0.071_354_82, 0.0],
            Self::QuickGelu => [1.702, 0.0, 0.0],
            Self::SwiGlu => [1.0, 0.0, 0.0],
        }
    }

    /// Applies the function to `token` in place, and returns the part that holds the results.
    #[inline(always)]
    pub(crate) fn apply<S: Simd>(self, simd: S, token: &mut [f32]) -> &[f32] {
        let output_width = self.output_width(token.len());
        let (gates, rest) = token.split_at_mut(output_width);
        let (blocks, last_gates) = gates.as_chunks_mut();
        for block in blocks {
            self.gate(simd, load(simd, block)).store_array(block);
        }
        if !last_gates.is_empty() {
            let mut block = [0.0; LANES];
            block[..last_gates.len()].copy_from_slice(last_gates);
            last_gates.copy_from_slice(&self.gate(simd, load(simd, &block)).as_slice()[..last_gates.len()]);
        }

        if self == Self::SwiGlu {
            for (gate, value) in gates.iter_mut().zip(rest) {
                *gate *= *value;
            }
        }
        gates
    }

    #[inline(always)]
    fn gate<S: Simd>(self, simd: S, x: f32x16<S>) -> f32x16<S> {
        // Beyond this square, the sigmoid is 0 or 1, and the polynomial of `Gelu` would change its sign.
        const MAX_SQUARE: f32 = 36.0;
        let [a, b, c] = self.coefficients().map(|coefficient| -LOG2_E * coefficient);
        let square = (x * x).min(MAX_SQUARE);
        let exponent = x * square.mul_add(c, b).mul_add(square, a);
        x / (exp2(simd, exponent) + 1.0)
    }
}

#[cfg(test)]
mod tests {
    use fearless_simd::{Level, dispatch};

    use super::*;
    use crate::test_data::activate;

    #[test]
    fn activations_match_their_definitions_at_any_magnitude_and_width() {
        let mut inputs: Vec<f32> = (-1001..1001).map(|step| step as f32 / 80.0).collect();
        inputs.extend([-1e6, -100.0, 100.0, 1e6]);
        for activation in [
            Activation::Gelu,
            Activation::TanhGelu,
            Activation::QuickGelu,
            Activation::SwiGlu,
        ] {
            let mut token = inputs.clone();
            let actual = dispatch!(Level::new(), simd => activation.apply(simd, &mut token));
            let expected = activate(activation, &inputs);
            assert_eq!(actual.len(), expected.len());
            for (actual, expected) in actual.iter().zip(expected) {
                let tolerance = 4e-5 + 1e-5 * expected.abs();
                assert!(
                    (actual - expected).abs() < tolerance,
                    "{activation:?}: {actual} {expected}"
                );
            }
        }
    }
}
