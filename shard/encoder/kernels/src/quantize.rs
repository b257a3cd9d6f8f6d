//! Turns a token into bytes, with one scale for the whole token (vector-wise quantization, Dettmers et al. 2022).
//!
//! A few tokens of a vision transformer are a thousand times larger than the rest, so a common scale would round the
//! rest to zero. It would also make an embedding depend on the other images in its batch.
//!
//! Tokens have outlier channels as well. Tokens and weights are therefore first multiplied by an orthogonal matrix,
//! which spreads each channel over many others, and leaves their dot products unchanged (Hadamard rotation, Ashkboos et
//! al. 2024).

use fearless_simd::prelude::*;
use fearless_simd::{Level, dispatch, f32x4, f32x8};

use crate::math::ROUNDING_BIAS;
use crate::product::{GROUP, MAX_TOKEN_STRAND_LENGTH, OUTPUT_MULTIPLE, STRAND_ROUNDING_ERROR, ZERO_POINT};

/// The largest magnitude of a quantized activation.
const MAX_ACTIVATION: f32 = 127.0;
/// The rotation only mixes channels whose distance is a multiple of this, so that it needs no shuffles.
const STRIDE: usize = 8;
/// Tokens are padded with zeros to a multiple of this width, so that each channel is spread over at least 16.
const WIDTH_MULTIPLE: usize = 16 * STRIDE;

/// Prepares the two operands of one linear layer's product.
pub(crate) struct Quantizer {
    /// Each channel of a token is multiplied by its factor, and the channel's weights are divided by it.
    factors: Vec<f32>,
}

impl Quantizer {
    /// Creates a quantizer for tokens of `width` channels.
    pub(crate) fn new(width: usize) -> Self {
        // Without random signs, the rotation would gather the channels' mean in a few outliers.
        let sign = |channel: u64| {
            let hash = channel.wrapping_mul(0x9E37_79B9_7F4A_7C15);
            let hash = (hash ^ (hash >> 29)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
            if hash >> 63 == 0 { 1.0 } else { -1.0 }
        };
        Self {
            factors: (0..width as u64).map(sign).collect(),
        }
    }

    /// Creates a quantizer that also moves half of the differences between the columns of `weights` to the tokens
    /// (Xiao et al. 2023). That lowers the error if the tokens' channels are of similar size.
    pub(crate) fn smoothing(weights: &[f32], width: usize) -> Self {
        let mut squares = vec![0.0; width];
        for row in weights.chunks_exact(width) {
            for (square, weight) in squares.iter_mut().zip(row) {
                *square += weight * weight;
            }
        }

        let mean = squares.iter().sum::<f32>() / width as f32;
        let mut quantizer = Self::new(width);
        for (factor, square) in quantizer.factors.iter_mut().zip(squares) {
            // The lower limit applies to columns of zeros.
            *factor *= (square / mean).max(0.01).sqrt().sqrt();
        }
        quantizer
    }

    pub(crate) fn width(&self) -> usize {
        self.factors.len()
    }

    pub(crate) fn padded_width(&self) -> usize {
        self.width().next_multiple_of(WIDTH_MULTIPLE)
    }

    /// Rotates each row of `weights`, and pads both the rows and their number.
    pub(crate) fn rotate_weights(&self, weights: &[f32]) -> Vec<f32> {
        let width = self.padded_width();
        // `rotate` lengthens both operands by the square root of this number.
        let gain = (1 << (width / STRIDE).trailing_zeros()) as f32;
        let factors: Vec<f32> = self.factors.iter().map(|factor| (factor * gain).recip()).collect();

        let rows = (weights.len() / self.width()).next_multiple_of(OUTPUT_MULTIPLE);
        let mut rotated = vec![0.0; rows * width];
        for (row, weights) in rotated.chunks_exact_mut(width).zip(weights.chunks_exact(self.width())) {
            row[..weights.len()].copy_from_slice(weights);
            dispatch!(Level::new(), simd => rotate(simd, row, &factors));
        }
        rotated
    }

    /// Rounds `token` to `codes`, and returns the size of the quantization step. Both have the padded width, and the
    /// token is overwritten.
    #[inline(always)]
    pub(crate) fn quantize_token<S: Simd>(&self, simd: S, token: &mut [f32], codes: &mut [u8]) -> f32 {
        rotate(simd, token, &self.factors);
        let step = smallest_step(simd, token);
        let inverse_step = step.recip();
        for (code, value) in codes.iter_mut().zip(token) {
            *code = (*value * inverse_step + (ROUNDING_BIAS + f32::from(ZERO_POINT))).to_bits() as u8;
        }
        step
    }
}

/// Multiplies the start of `row` by `factors`, zeroes the rest, and applies the fast Walsh-Hadamard transform without
/// normalization.
#[inline(always)]
fn rotate<S: Simd>(simd: S, row: &mut [f32], factors: &[f32]) {
    for (value, factor) in row.iter_mut().zip(factors) {
        *value *= factor;
    }
    row[factors.len()..].fill(0.0);

    let vectors = row.as_chunks_mut::<STRIDE>().0;
    let load = |values: &[f32; STRIDE]| f32x8::load_array_ref(simd, values);
    let mut span = vectors.len();
    while span.is_multiple_of(4) {
        for block in vectors.chunks_exact_mut(span) {
            let (left, right) = block.split_at_mut(span / 2);
            let (a, b) = left.split_at_mut(span / 4);
            let (c, d) = right.split_at_mut(span / 4);
            for (((a, b), c), d) in a.iter_mut().zip(b).zip(c).zip(d) {
                let [left_sum, left_difference] = [load(a) + load(b), load(a) - load(b)];
                let [right_sum, right_difference] = [load(c) + load(d), load(c) - load(d)];
                (left_sum + right_sum).store_array(a);
                (left_difference + right_difference).store_array(b);
                (left_sum - right_sum).store_array(c);
                (left_difference - right_difference).store_array(d);
            }
        }
        span /= 4;
    }
    if span.is_multiple_of(2) {
        for block in vectors.chunks_exact_mut(span) {
            let (a, b) = block.split_at_mut(span / 2);
            for (a, b) in a.iter_mut().zip(b) {
                let [sum, difference] = [load(a) + load(b), load(a) - load(b)];
                sum.store_array(a);
                difference.store_array(b);
            }
        }
    }

    // Most widths have the factor 3, for which there is no Hadamard matrix. A reflection mixes three channels instead.
    if span.is_multiple_of(3) {
        for [a, b, c] in vectors.as_chunks_mut().0 {
            let mirror = (load(a) + load(b) + load(c)) * (2.0 / 3.0);
            for vector in [a, b, c] {
                (mirror - load(vector)).store_array(vector);
            }
        }
    }
}

/// Returns the smallest quantization step that keeps each value and each strand of `token` within its limit.
#[inline(always)]
fn smallest_step<S: Simd>(simd: S, token: &[f32]) -> f32 {
    let mut magnitudes = f32x8::splat(simd, 0.0);
    let mut strand_squares = f32x4::splat(simd, 0.0);
    for group in token.as_chunks::<GROUP>().0 {
        let mut squares = f32x8::splat(simd, 0.0);
        let mut group_magnitudes = squares;
        for values in group.as_chunks().0 {
            let values = f32x8::load_array_ref(simd, values);
            group_magnitudes = group_magnitudes.max(values.abs());
            squares = values.mul_add(values, squares);
        }
        magnitudes = magnitudes.max(group_magnitudes);

        // Lanes 0 and 2 get the sums of the group's two strands.
        let (low, high) = squares.split();
        let quads = low + high;
        strand_squares = strand_squares.max(quads + quads.rotate_elements_left::<1>());
    }

    let strand_length = strand_squares[0].max(strand_squares[2]).sqrt();
    let step = strand_length / (MAX_TOKEN_STRAND_LENGTH - STRAND_ROUNDING_ERROR);
    // The lower limit prevents a division by zero.
    step.max(magnitudes.reduce_max() / MAX_ACTIVATION).max(1e-12)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_data::{floats, rng};

    fn dot(a: &[f32], b: &[f32]) -> f32 {
        a.iter().zip(b).map(|(a, b)| a * b).sum()
    }

    #[test]
    fn the_rotation_preserves_dot_products_at_every_width() {
        let mut rng = rng();
        for width in [1, 37, 128, 256, 384, 640, 768, 1024, 1152, 3072, 4304] {
            let weights = floats(&mut rng, 2 * width, 1.0);
            let token = floats(&mut rng, width, 1.0);
            let quantizer = Quantizer::smoothing(&weights, width);

            let mut rotated = token.clone();
            rotated.resize(quantizer.padded_width(), f32::NAN);
            dispatch!(Level::new(), simd => rotate(simd, &mut rotated, &quantizer.factors));
            let actual = dot(&rotated, &quantizer.rotate_weights(&weights));
            assert!((actual - dot(&token, &weights)).abs() < 1e-3, "width {width}");
        }
    }

    #[test]
    fn no_strand_of_a_token_exceeds_its_limit() {
        let mut rng = rng();
        let quantizer = Quantizer::new(768);
        for case in 0..200 {
            // A single channel is rotated into many of equal size, which is the worst case.
            let mut token = floats(&mut rng, 768, [1e-20, 1e-3, 1.0, 1e6][case % 4]);
            token[case * 3] += (case % 7) as f32;
            let mut codes = vec![0; 768];
            let step = dispatch!(Level::new(), simd => quantizer.quantize_token(simd, &mut token, &mut codes));

            let values: Vec<f32> = codes.iter().map(|code| f32::from(*code) - 128.0).collect();
            assert!(values.iter().zip(token).all(|(a, b)| (a - b / step).abs() < 0.501));
            for group in values.chunks(GROUP) {
                for strand in [0, 1] {
                    let pairs = group.chunks(2).skip(strand).step_by(2);
                    assert!(pairs.map(|pair| dot(pair, pair)).sum::<f32>().sqrt() <= MAX_TOKEN_STRAND_LENGTH);
                }
            }
        }
    }
}
