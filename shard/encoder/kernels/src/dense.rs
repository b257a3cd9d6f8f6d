//! Linear layers in 8 bits. Everything between two integer products is done in one pass over each token.

use std::cell::RefCell;

use fearless_simd::prelude::*;
use fearless_simd::{Level, dispatch};

use crate::activation::Activation;
use crate::math::{center, dot};
use crate::product::{Multiplier, Product, ProductError};
use crate::quantize::Quantizer;

/// The most tokens that are multiplied at once. Their codes should stay in the CPU's second-level cache.
const MAX_TOKENS: usize = 108;

/// The weights of a linear layer.
#[derive(Debug, Clone, Default)]
pub struct LinearWeights {
    /// For each output, one weight for each input.
    pub matrix: Vec<f32>,
    /// One value for each output.
    pub bias: Vec<f32>,
}

impl LinearWeights {
    /// Returns the number of inputs.
    pub fn input_width(&self) -> usize {
        self.matrix.len() / self.bias.len()
    }
}

/// The weights of a layer normalization (Ba et al. 2016).
#[derive(Debug, Clone)]
pub struct LayerNorm {
    /// The factor of each channel.
    pub gain: Vec<f32>,
    /// The offset of each channel.
    pub bias: Vec<f32>,
    /// Added to the variance.
    pub epsilon: f32,
}

impl LayerNorm {
    #[inline(always)]
    fn apply<S: Simd>(&self, simd: S, token: &mut [f32]) {
        center(simd, token);
        let variance = dot(simd, token, token) / token.len() as f32;
        let inverse_deviation = (variance + self.epsilon).sqrt().recip();
        for ((value, gain), bias) in token.iter_mut().zip(&self.gain).zip(&self.bias) {
            *value = *value * inverse_deviation * gain + bias;
        }
    }
}

/// A linear layer with quantized weights.
struct Linear {
    quantizer: Quantizer,
    product: Box<dyn Product>,
    /// The size of each output's quantization step, including the outputs that are only padding.
    scales: Vec<f32>,
    bias: Vec<f32>,
}

impl Linear {
    fn new(weights: LinearWeights, quantizer: Quantizer, multiplier: Multiplier<'_>) -> Result<Self, ProductError> {
        let rotated = quantizer.rotate_weights(&weights.matrix);
        let (product, scales) = multiplier.prepare(&rotated, quantizer.padded_width())?;
        Ok(Self {
            quantizer,
            product,
            scales,
            bias: weights.bias,
        })
    }

    /// Multiplies the first `count` tokens of `scratch`.
    fn multiply(&self, count: usize, scratch: &mut Scratch) -> Result<(), ProductError> {
        let codes = &scratch.codes[..count * self.quantizer.padded_width()];
        self.product
            .multiply(codes, grow(&mut scratch.sums, count * self.scales.len()))
    }

    /// Converts the `sums` of the token `index` to floats. `token_scale` is the size of the token's quantization step.
    #[inline(always)]
    fn dequantize(&self, sums: &[i32], index: usize, token_scale: f32, output: &mut [f32]) {
        let sums = &sums[index * self.scales.len()..];
        for (((output, sum), scale), bias) in output.iter_mut().zip(sums).zip(&self.scales).zip(&self.bias) {
            *output = *sum as f32 * (scale * token_scale) + bias;
        }
    }
}

/// A chain of steps that treat each token on its own: a normalization, a hidden layer and an output layer.
pub struct Dense {
    norm: Option<LayerNorm>,
    hidden: Option<(Linear, Activation)>,
    output: Linear,
}

impl Dense {
    /// Quantizes the weights.
    ///
    /// # Errors
    /// Fails if the widths of the steps do not fit together, if a weight is not finite, or if the multiplier's library fails.
    pub fn new(
        norm: Option<LayerNorm>,
        hidden: Option<(LinearWeights, Activation)>,
        output: LinearWeights,
        multiplier: Multiplier<'_>,
    ) -> Result<Self, ProductError> {
        let input_width = hidden.as_ref().map_or(&output, |(hidden, _)| hidden).input_width();
        let norm_fits = |norm: &LayerNorm| [norm.gain.len(), norm.bias.len()] == [input_width; 2];
        let hidden_fits = |(hidden, activation): &(LinearWeights, Activation)| {
            activation.output_width(hidden.bias.len()) == output.input_width()
        };
        if !(norm.as_ref().is_none_or(norm_fits) && hidden.as_ref().is_none_or(hidden_fits)) {
            return Err("the widths of consecutive layers differ".into());
        }

        // Rounding would turn such values into ordinary codes, and the result would look valid.
        let layers = hidden.iter().map(|(hidden, _)| hidden).chain([&output]);
        let norm_tensors = norm.iter().flat_map(|norm| [&norm.gain, &norm.bias]);
        let tensors = layers.flat_map(|layer| [&layer.matrix, &layer.bias]);
        let is_finite = |tensor: &Vec<f32>| tensor.iter().fold(true, |all, value| all & value.is_finite());
        if !tensors.chain(norm_tensors).all(is_finite) {
            return Err("a weight is infinite or not a number".into());
        }

        let first_layer = |weights| Linear::new(weights, Quantizer::new(input_width), multiplier);
        let (hidden, output) = match hidden {
            Some((hidden, activation)) => {
                let quantizer = Quantizer::smoothing(&output.matrix, output.input_width());
                let output = Linear::new(output, quantizer, multiplier)?;
                (Some((first_layer(hidden)?, activation)), output)
            }
            None => (None, first_layer(output)?),
        };
        Ok(Self { norm, hidden, output })
    }

    fn first_layer(&self) -> &Linear {
        self.hidden.as_ref().map_or(&self.output, |(hidden, _)| hidden)
    }

    /// Returns the number of channels of an input token.
    pub fn input_width(&self) -> usize {
        self.first_layer().quantizer.width()
    }

    /// Returns the number of channels of an output token.
    pub fn output_width(&self) -> usize {
        self.output.bias.len()
    }

    /// Computes the `output` for each token of `input`, and adds `residual`, which has the shape of the output.
    ///
    /// # Errors
    /// Fails if a [`Product`] does.
    pub fn compute(&self, input: &[f32], residual: Option<&[f32]>, output: &mut [f32]) -> Result<(), ProductError> {
        let tokens = input.len() / self.input_width();
        assert_eq!(output.len(), tokens * self.output_width());
        // Batches of equal size, in whole tiles of the products.
        let batch = tokens
            .div_ceil(tokens.div_ceil(MAX_TOKENS).max(1))
            .max(1)
            .next_multiple_of(6);

        let inputs = input.chunks(batch * self.input_width());
        for (index, (input, output)) in inputs.zip(output.chunks_mut(batch * self.output_width())).enumerate() {
            let residual = residual.map(|residual| &residual[index * batch * self.output_width()..]);
            SCRATCH.with_borrow_mut(
                |scratch| dispatch!(Level::new(), simd => self.compute_batch(simd, input, residual, output, scratch)),
            )?;
        }
        Ok(())
    }

    #[inline(always)]
    fn compute_batch<S: Simd>(
        &self,
        simd: S,
        input: &[f32],
        residual: Option<&[f32]>,
        output: &mut [f32],
        scratch: &mut Scratch,
    ) -> Result<(), ProductError> {
        let count = input.len() / self.input_width();
        let mut scales = [0.0; MAX_TOKENS];

        let first_layer = self.first_layer();
        for (index, input) in input.chunks_exact(self.input_width()).enumerate() {
            let token = grow(&mut scratch.token, input.len());
            token.copy_from_slice(input);
            if let Some(norm) = &self.norm {
                norm.apply(simd, token);
            }
            scales[index] = scratch.quantize(simd, &first_layer.quantizer, index);
        }
        first_layer.multiply(count, scratch)?;

        if let Some((hidden, activation)) = &self.hidden {
            let width = hidden.bias.len();
            for (index, scale) in scales[..count].iter_mut().enumerate() {
                let token = grow(&mut scratch.token, width);
                hidden.dequantize(&scratch.sums, index, *scale, token);
                activation.apply(simd, token);
                *scale = scratch.quantize(simd, &self.output.quantizer, index);
            }
            self.output.multiply(count, scratch)?;
        }

        let width = self.output_width();
        for (index, output) in output.chunks_exact_mut(width).enumerate() {
            self.output.dequantize(&scratch.sums, index, scales[index], output);
            if let Some(residual) = residual {
                for (output, residual) in output.iter_mut().zip(&residual[index * width..]) {
                    *output += residual;
                }
            }
        }
        Ok(())
    }
}

/// Buffers that a thread reuses, because allocating them would cause page faults in every layer.
#[derive(Default)]
struct Scratch {
    token: Vec<f32>,
    codes: Vec<u8>,
    sums: Vec<i32>,
}

thread_local! {
    static SCRATCH: RefCell<Scratch> = RefCell::default();
}

impl Scratch {
    /// Quantizes the start of `token` into the row `index` of `codes`. Returns the size of the quantization step.
    #[inline(always)]
    fn quantize<S: Simd>(&mut self, simd: S, quantizer: &Quantizer, index: usize) -> f32 {
        let width = quantizer.padded_width();
        let codes = &mut grow(&mut self.codes, (index + 1) * width)[index * width..];
        quantizer.quantize_token(simd, grow(&mut self.token, width), codes)
    }
}

/// Returns the first `length` values of `buffer`, which grows if necessary.
fn grow<T: Copy + Default>(buffer: &mut Vec<T>, length: usize) -> &mut [T] {
    if buffer.len() < length {
        buffer.resize(length, T::default());
    }
    &mut buffer[..length]
}

#[cfg(test)]
mod tests;
