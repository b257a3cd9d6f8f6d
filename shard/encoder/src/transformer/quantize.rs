//! Matrix multiplication in floats or 8-bit integers.
//!
//! Weights have one scale per output, and activations one per token (vector-wise quantization, Dettmers et al. 2022). A
//! few outlier tokens of a vision transformer are a thousand times larger than the rest, so a single scale would round
//! the rest to zero. It would also make an embedding depend on the other images in its batch.
//!
//! Tokens have outlier channels as well. Both activations and weights are therefore first multiplied by an orthogonal
//! matrix, which spreads each channel over its neighbors (Hadamard rotation, Ashkboos et al. 2024).
//!
//! ONNX Runtime's blockwise quantization (`MatMulNBits`) is not used, because it is slower than floats on CPUs without
//! VNNI instructions.

use std::str::FromStr;

use super::graph::{GraphBuilder, Value};
use super::onnx;

/// Largest quantized weight, and largest quantized activation before [`ZERO_POINT`] is added.
const MAX_QUANTIZED: f32 = 127.0;
const ZERO_POINT: u8 = 128;
/// The number of channels that are rotated together. Larger blocks are slower, and gain little accuracy.
const BLOCK_SIZE: usize = 16;

/// The numeric precision in which a safetensors model runs. Embeddings computed at different precisions are
/// comparable, and can be mixed in one index.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Precision {
    /// 32-bit floats, without quantization.
    Float,
    /// 16-bit floats, for GPUs. A CPU only emulates them.
    Float16,
    /// 8-bit integers in the linear layers. This needs a quarter of the memory, and about 60 % of the CPU time, of
    /// 32-bit floats.
    Int8,
}

impl FromStr for Precision {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "float" => Ok(Self::Float),
            "float16" => Ok(Self::Float16),
            "int8" => Ok(Self::Int8),
            _ => Err("the precisions are float, float16 and int8"),
        }
    }
}

impl std::fmt::Display for Precision {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Float => "float",
            Self::Float16 => "float16",
            Self::Int8 => "int8",
        })
    }
}

/// The weights of a linear layer, with a row of `input_width` values for each output.
pub(super) struct Matrix<'a> {
    pub values: &'a [f32],
    pub input_width: usize,
}

/// Activations of the shape `[batch, tokens, input_width]`, prepared for any number of matrix products.
pub(super) enum Operand {
    Floats(Value),
    /// The quantized values, and the scale of each token.
    Quantized(Value, Value),
}

impl Operand {
    /// Prepares `x`, whose tokens have `input_width` channels.
    pub(super) fn new(graph: &mut GraphBuilder, x: &Value, input_width: usize, precision: Precision) -> Self {
        if precision != Precision::Int8 || !input_width.is_multiple_of(BLOCK_SIZE) {
            return Self::Floats(x.clone());
        }

        // Rotate each block of channels. Rotating the identity matrix yields the Hadamard matrix itself.
        let identity: Vec<f32> = (0..BLOCK_SIZE * BLOCK_SIZE)
            .map(|index| f32::from(index / BLOCK_SIZE == index % BLOCK_SIZE))
            .collect();
        let rotation = graph.float_constant(&[BLOCK_SIZE, BLOCK_SIZE], &rotate(&identity));
        let shape = graph.op("Shape", &[x]);
        let blocks = graph.reshape(x, &[-1, BLOCK_SIZE as i64]);
        let blocks = graph.op("MatMul", &[&blocks, &rotation]);
        let x = &graph.op("Reshape", &[&blocks, &shape]);

        // Scale each token so that its largest absolute value becomes `MAX_QUANTIZED`, and round it to bytes.
        let absolute = graph.op("Abs", &[x]);
        let last_axis = graph.int_constant(&[-1]);
        let max_abs = graph.op("ReduceMax", &[&absolute, &last_axis]);
        // The epsilon prevents a division by zero for an all-zero token.
        let [epsilon, step, unit_scale] =
            [1e-12, 1.0 / MAX_QUANTIZED, 1.0].map(|value| graph.float_constant(&[], &[value]));
        let max_abs = graph.op("Max", &[&max_abs, &epsilon]);
        let scales = graph.op("Mul", &[&max_abs, &step]);
        let scaled = graph.op("Div", &[x, &scales]);
        let zero_point = graph.constant(onnx::UINT8, &[], vec![ZERO_POINT]);
        Self::Quantized(graph.op("QuantizeLinear", &[&scaled, &unit_scale, &zero_point]), scales)
    }

    /// Multiplies by the transposed `weights`. The result has the shape `[batch, tokens, outputs]`.
    pub(super) fn matmul(&self, graph: &mut GraphBuilder, weights: &Matrix<'_>) -> Value {
        let shape = [weights.input_width, weights.values.len() / weights.input_width];
        match self {
            Self::Floats(x) => {
                let weights = graph.float_constant(&shape, &transpose(weights.values, weights.input_width));
                graph.op("MatMul", &[x, &weights])
            }
            Self::Quantized(x, token_scales) => {
                let (bytes, scales) = quantize(weights);
                let bytes = graph.constant(onnx::INT8, &shape, transpose(&bytes, weights.input_width));
                let scales = graph.float_constant(&shape[1..], &scales);
                let unit_scale = graph.float_constant(&[], &[1.0]);
                let zero_point = graph.constant(onnx::UINT8, &[], vec![ZERO_POINT]);
                let product = graph.op("MatMulIntegerToFloat", &[x, &bytes, &unit_scale, &scales, &zero_point]);
                graph.op("Mul", &[&product, token_scales])
            }
        }
    }
}

/// Multiplies each block of numbers with the orthogonal Hadamard matrix (fast Walsh-Hadamard transform).
fn rotate(values: &[f32]) -> Vec<f32> {
    let butterflies = |x: [f32; BLOCK_SIZE]| {
        let mut y = [0.0; BLOCK_SIZE];
        for i in 0..BLOCK_SIZE / 2 {
            y[2 * i] = x[i] + x[i + BLOCK_SIZE / 2];
            y[2 * i + 1] = x[i] - x[i + BLOCK_SIZE / 2];
        }
        y
    };
    let mut result: Vec<f32> = values.iter().map(|n| n / (BLOCK_SIZE as f32).sqrt()).collect();
    for block in result.as_chunks_mut().0 {
        *block = (0..BLOCK_SIZE.ilog2()).fold(*block, |x, _| butterflies(x));
    }
    result
}

/// Rotates and quantizes the weights. Returns signed bytes, and the scale of each row.
///
/// Without VNNI, the CPU multiplies two adjacent weights by their activations, and adds the two products in saturating
/// 16-bit arithmetic. To prevent saturation, the scale is chosen so that the sum of each such pair of weights is also
/// within [`MAX_QUANTIZED`]. After rounding, that sum is at most 128. An activation is at most 255, and 128 × 255 fits
/// in an `i16`.
fn quantize(weights: &Matrix<'_>) -> (Vec<u8>, Vec<f32>) {
    // Adding 1.5 * 2^23 to a small float leaves the rounded integer in the lowest bits of the mantissa. The compiler
    // can vectorize this addition, but not `f32::round`.
    const ROUNDING_BIAS: f32 = 12_582_912.0;
    let mut bytes = Vec::with_capacity(weights.values.len());
    let mut scales = Vec::new();
    for row in weights.values.chunks_exact(weights.input_width).map(rotate) {
        // Find the largest absolute value with integer comparisons: the bit patterns of non-negative floats have the
        // same order as the floats.
        let abs_bits = |n: f32| n.abs().to_bits();
        let pair_maxima = row
            .as_chunks()
            .0
            .iter()
            .map(|&[a, b]| abs_bits(a).max(abs_bits(b)).max(abs_bits(a + b)));
        // The lower limit prevents a division by zero for an all-zero row.
        let max_abs = f32::from_bits(pair_maxima.fold(0, u32::max)).max(1e-30);
        bytes.extend(
            row.iter()
                .map(|n| (n * (MAX_QUANTIZED / max_abs) + ROUNDING_BIAS).to_bits() as u8),
        );
        scales.push(max_abs / MAX_QUANTIZED);
    }
    (bytes, scales)
}

/// Swaps rows and columns of a matrix with `columns` columns.
fn transpose<T: Copy + Default>(matrix: &[T], columns: usize) -> Vec<T> {
    // The number of rows that are processed together, so that they stay in the CPU cache.
    const BAND_ROWS: usize = 32;
    let rows = matrix.len() / columns;
    let mut result = vec![T::default(); matrix.len()];
    for (band, first_row) in matrix.chunks(BAND_ROWS * columns).zip((0..).step_by(BAND_ROWS)) {
        let end = first_row + band.len() / columns;
        for (column, output) in result.chunks_exact_mut(rows).enumerate() {
            for (row, value) in output[first_row..end].iter_mut().enumerate() {
                *value = band[row * columns + column];
            }
        }
    }
    result
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::Device;
    use crate::inference::runtime;
    use crate::inference::session::{self, ExecutionOptions};
    use crate::model::OnnxGraph;

    /// Multiplies one token by `weights` in 8 bits, using ONNX Runtime on this CPU.
    fn product(token: Vec<f32>, weights: &Matrix<'_>) -> Vec<f32> {
        let mut graph = GraphBuilder::default();
        let x = graph.input("x", &[None, None, Some(token.len())]);
        let product = Operand::new(&mut graph, &x, token.len(), Precision::Int8).matmul(&mut graph, weights);
        let graph = OnnxGraph::Bytes(graph.finish(&product).model.leak());
        let runtime = runtime::load(crate::tests::config().runtime_library.as_deref()).unwrap();
        let execution = ExecutionOptions {
            device: Device::Cpu,
            threads: 1,
            precision: None,
        };
        let mut session = session::open_session(&runtime, "product", &graph, execution).unwrap();
        let token = ort::value::Tensor::from_array(([1, 1, token.len()], token)).unwrap();
        session::extract_floats(&session.run(ort::inputs![token]).unwrap()[0])
            .unwrap()
            .1
            .into_owned()
    }

    #[test]
    fn products_do_not_saturate_with_maximal_activations() {
        // Each row repeats one of the 3^4 = 81 patterns of four weights from -1, 0 and 1. The base-3 digits of the
        // pattern's number select the weights, and each matrix tests 27 patterns.
        //
        // The rotation is its own inverse. Rotating the operands here cancels the rotation during quantization, so
        // the kernel receives exactly these patterns.
        for first_row in (0..81).step_by(27) {
            let weight = |index: usize| ((first_row + index / 32) / 3usize.pow(index as u32 % 4) % 3) as f32 - 1.0;
            let weights: Vec<f32> = (0..27 * 32).map(weight).collect();
            let products = product(
                rotate(&[1.0; 32]),
                &Matrix {
                    values: &rotate(&weights),
                    input_width: 32,
                },
            );
            for (row, product) in weights.chunks(32).zip(products) {
                assert!((product - row.iter().sum::<f32>()).abs() < 0.3, "{product} for {row:?}");
            }
        }
    }

    #[test]
    fn one_large_channel_does_not_erase_the_others() {
        // Without the rotation, the outlier of 300 would make the quantization step so large that each 1 rounds to 0.
        let ones: Vec<f32> = (0..32).map(|index| f32::from(index >= BLOCK_SIZE)).collect();
        let product = product(
            [&[300.0][..], &ones[1..]].concat(),
            &Matrix {
                values: &ones,
                input_width: 32,
            },
        )[0];
        assert!((product - 16.0).abs() < 1.5, "{product}");
    }

    proptest! {
        #[test]
        fn weights_are_rounded_and_cannot_saturate_avx2(
            row in prop::collection::vec(-1e3f32..1e3, 48),
            is_all_zero: bool
        ) {
            let row = if is_all_zero { vec![0.0; row.len()] } else { row };
            let (bytes, scales) = quantize(&Matrix { values: &row, input_width: row.len() });
            for pair in bytes.chunks(2) {
                prop_assert!(i16::try_from(pair.iter().map(|byte| 255 * i32::from(*byte as i8)).sum::<i32>()).is_ok());
            }
            for (byte, value) in bytes.into_iter().zip(rotate(&row)) {
                prop_assert!((f32::from(byte as i8) * scales[0] - value).abs() <= 0.501 * scales[0]);
            }
        }

        #[test]
        fn rows_become_columns(rows in 1usize..80, columns in 1usize..9) {
            let result = transpose(&(0..rows * columns).collect::<Vec<_>>(), columns);
            prop_assert!(result.iter().enumerate().all(|(index, n)| *n == index % rows * columns + index / rows));
        }
    }
}
