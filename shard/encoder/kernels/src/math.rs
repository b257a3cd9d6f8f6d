//! Vectorized functions that several steps share.

use fearless_simd::f32x16;
use fearless_simd::prelude::*;

/// The number of floats that elementwise code handles at once. It is the same on every CPU, so that all add up floats
/// in the same order.
pub(crate) const LANES: usize = 16;

/// Adding 1.5 × 2²³ to a small float leaves the nearest integer in the lowest bits of the mantissa.
pub(crate) const ROUNDING_BIAS: f32 = 12_582_912.0;

#[inline(always)]
pub(crate) fn load<S: Simd>(simd: S, values: &[f32; LANES]) -> f32x16<S> {
    f32x16::load_array_ref(simd, values)
}

/// Returns 2 to the power of `x`, with a relative error below 10⁻⁵. Saturates at 2⁻⁶⁰ and 2⁶⁰, so that neither the
/// result nor its product with an ordinary number is subnormal, which would be slow.
#[inline(always)]
pub(crate) fn exp2<S: Simd>(simd: S, x: f32x16<S>) -> f32x16<S> {
    const MANTISSA_BITS: u32 = 23;
    let x = x.max(-60.0).min(60.0);
    let rounded = x + ROUNDING_BIAS;
    let fraction = x - (rounded - ROUNDING_BIAS);

    let mut power = f32x16::splat(simd, 0.009_570_1);
    for coefficient in [0.055_917_86, 0.240_247_45, 0.693_121_8, 0.999_999_3] {
        power = power.mul_add(fraction, coefficient);
    }
    f32x16::from_bits(power.to_bits() + (rounded.to_bits() << MANTISSA_BITS))
}

/// Returns the dot product of two slices of equal length.
#[inline(always)]
pub(crate) fn dot<S: Simd>(simd: S, a: &[f32], b: &[f32]) -> f32 {
    let (a_blocks, a_rest) = a.as_chunks();
    let (b_blocks, b_rest) = b.as_chunks();
    let mut sums = f32x16::splat(simd, 0.0);
    for (a, b) in a_blocks.iter().zip(b_blocks) {
        sums = load(simd, a).mul_add(load(simd, b), sums);
    }
    sums.reduce_sum() + a_rest.iter().zip(b_rest).map(|(a, b)| a * b).sum::<f32>()
}

/// Subtracts the mean of `values` from each.
#[inline(always)]
pub(crate) fn center<S: Simd>(simd: S, values: &mut [f32]) {
    let (blocks, rest) = values.as_chunks();
    let mut sums = f32x16::splat(simd, 0.0);
    for block in blocks {
        sums += load(simd, block);
    }
    let mean = (sums.reduce_sum() + rest.iter().sum::<f32>()) / values.len() as f32;
    for value in values {
        *value -= mean;
    }
}

#[cfg(test)]
mod tests {
    use fearless_simd::{Level, dispatch};

    use super::*;

    #[test]
    fn powers_of_two_are_accurate_and_saturate() {
        for step in -8000..8000 {
            let x = step as f32 * 0.0101;
            let actual = dispatch!(Level::new(), simd => exp2(simd, f32x16::splat(simd, x))[0]);
            let expected = x.clamp(-60.0, 60.0).exp2();
            assert!((actual / expected - 1.0).abs() < 1e-5, "2^{x} is not {actual}");
        }
    }
}
