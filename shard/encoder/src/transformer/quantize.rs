//! Products of matrices, in floats or in 8-bit integers.
//!
//! Weights have a scale for each output, and activations one for each token (vector-wise quantization: Dettmers et al.
//! 2022). A few tokens of a vision transformer are a thousand times larger than the others, so one scale for all would
//! erase those. It would also make an embedding depend on the other pictures of its batch.

use std::str::FromStr;

use super::graph::{GraphBuilder, Value};
use super::onnx::{self, Attribute};

/// Largest quantized weight. Without VNNI, AVX2 adds two products in 16 bits with saturation, and 2 × 255 × 63 fit.
const MAX_WEIGHT: f32 = 63.0;
/// Largest quantized activation, before [`ZERO_POINT`] is added.
const MAX_ACTIVATION: f32 = 127.0;
const ZERO_POINT: u8 = 128;

/// The numbers in which a model from its publisher's files computes. Both give embeddings of the same vector space.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Precision {
    /// 32-bit floats, as published.
    Float,
    /// 8-bit integers in the linear layers: a quarter of the memory, and less than half of the time on a CPU.
    Int8,
}

impl FromStr for Precision {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "float" => Ok(Self::Float),
            "int8" => Ok(Self::Int8),
            _ => Err("the precisions are float and int8"),
        }
    }
}

/// The weights of a linear layer: a row of `inputs` numbers for each output.
pub(super) struct Matrix<'a> {
    pub numbers: &'a [f32],
    pub inputs: usize,
}

/// Activations of the shape `[batch, tokens, inputs]`, prepared for any number of products.
pub(super) enum Operand {
    Floats(Value),
    /// Bytes, and the scale of each token.
    Bytes(Value, Value),
}

impl Operand {
    pub(super) fn new(graph: &mut GraphBuilder, x: &Value, precision: Precision) -> Self {
        if precision == Precision::Float {
            return Self::Floats(x.clone());
        }
        let (absolute, last_axis) = (graph.op("Abs", &[x]), graph.integers(&[-1]));
        let largest = graph.op("ReduceMax", &[&absolute, &last_axis]);
        // A token of zeros must not divide by zero.
        let [least, step, one] = [1e-12, 1.0 / MAX_ACTIVATION, 1.0].map(|number| graph.floats(&[], &[number]));
        let largest = graph.op("Max", &[&largest, &least]);
        let scales = graph.op("Mul", &[&largest, &step]);
        let (scaled, zero) = (graph.op("Div", &[x, &scales]), graph.constant(onnx::UINT8, &[], vec![ZERO_POINT]));
        Self::Bytes(graph.op("QuantizeLinear", &[&scaled, &one, &zero]), scales)
    }

    /// The product with the transposed `weights`: `[batch, tokens, outputs]`.
    pub(super) fn times(&self, graph: &mut GraphBuilder, weights: &Matrix<'_>) -> Value {
        let shape = [weights.inputs, weights.numbers.len() / weights.inputs];
        match self {
            Self::Floats(x) => {
                let weights = graph.floats(&shape, &transposed(weights.numbers, weights.inputs));
                graph.op("MatMul", &[x, &weights])
            }
            Self::Bytes(x, token_scales) => {
                let (bytes, scales) = quantized(weights);
                let bytes = graph.constant(onnx::INT8, &shape, transposed(&bytes, weights.inputs));
                let (scales, one) = (graph.floats(&shape[1..], &scales), graph.floats(&[], &[1.0]));
                let zero = graph.constant(onnx::UINT8, &[], vec![ZERO_POINT]);
                let product = graph.op("MatMulIntegerToFloat", &[x, &bytes, &one, &scales, &zero]);
                graph.op("Mul", &[&product, token_scales])
            }
        }
    }
}

/// As [`Operand::times`], with a scale for each block of inputs. That takes longer, but a few large inputs do less harm.
pub(super) fn blockwise_product(graph: &mut GraphBuilder, x: &Value, weights: &Matrix<'_>, block: usize) -> Value {
    let (bytes, scales) = scaled_rows(weights.numbers, block, MAX_ACTIVATION, ZERO_POINT);
    let (outputs, blocks) = (weights.numbers.len() / weights.inputs, weights.inputs / block);
    let bytes = graph.constant(onnx::UINT8, &[outputs, blocks, block], bytes);
    let scales = graph.floats(&[outputs, blocks], &scales);
    // The accuracy level 4 quantizes the activations, too.
    let with = [("K", weights.inputs), ("N", outputs), ("bits", 8), ("block_size", block), ("accuracy_level", 4)];
    graph.op_with("MatMulNBits", &[x, &bytes, &scales], with.map(|(name, value)| Attribute::int(name, value as i64)))
}

/// The weights as signed bytes, and the scale of each row.
fn quantized(weights: &Matrix<'_>) -> (Vec<u8>, Vec<f32>) {
    scaled_rows(weights.numbers, weights.inputs, MAX_WEIGHT, 0)
}

/// Scales each row of `length` numbers to integers of at most `limit`, and adds `zero`. Returns them and the scales.
fn scaled_rows(numbers: &[f32], length: usize, limit: f32, zero: u8) -> (Vec<u8>, Vec<f32>) {
    // Adding this rounds a small float to an integer, which is then in its lowest bits. Unlike `round`, it is vectorised.
    const ROUND: f32 = 12_582_912.0;
    let (mut bytes, mut scales) = (Vec::with_capacity(numbers.len()), Vec::new());
    for row in numbers.chunks_exact(length) {
        // Positive floats are ordered like their bits.
        let largest = f32::from_bits(row.iter().map(|n| n.abs().to_bits()).max().unwrap_or(0)).max(1e-30);
        bytes.extend(row.iter().map(|n| ((n * (limit / largest) + ROUND).to_bits() as u8).wrapping_add(zero)));
        scales.push(largest / limit);
    }
    (bytes, scales)
}

/// Swaps rows and columns of a matrix with `columns` columns.
fn transposed<T: Copy + Default>(matrix: &[T], columns: usize) -> Vec<T> {
    // So many rows at once stay in the cache.
    const BAND: usize = 32;
    let (rows, mut result) = (matrix.len() / columns, vec![T::default(); matrix.len()]);
    for (band, first) in matrix.chunks(BAND * columns).zip((0..).step_by(BAND)) {
        for (column, into) in result.chunks_exact_mut(rows).enumerate() {
            into[first..].iter_mut().zip(band.chunks_exact(columns)).for_each(|(into, row)| *into = row[column]);
        }
    }
    result
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn weights_are_rounded_and_cannot_saturate_avx2(row in prop::collection::vec(-1e3f32..1e3, 1..70), zero: bool) {
            let row = if zero { vec![0.0; row.len()] } else { row };
            let (bytes, scales) = quantized(&Matrix { numbers: &row, inputs: row.len() });
            for (byte, number) in bytes.into_iter().zip(&row) {
                prop_assert!(2 * 255 * i32::from(byte as i8).abs() <= i32::from(i16::MAX));
                prop_assert!((f32::from(byte as i8) * scales[0] - number).abs() <= 0.501 * scales[0]);
            }
        }

        #[test]
        fn rows_become_columns(rows in 1usize..80, columns in 1usize..9) {
            let result = transposed(&(0..rows * columns).collect::<Vec<_>>(), columns);
            prop_assert!(result.iter().enumerate().all(|(at, n)| *n == at % rows * columns + at / rows));
        }
    }
}
