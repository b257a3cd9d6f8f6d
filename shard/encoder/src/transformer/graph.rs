//! Collects the nodes and constants of an ONNX graph.

use std::sync::Arc;

use half::f16;
use half::slice::HalfFloatSliceExt;
use prost::Message;

use super::fused::Step;
use crate::onnx::{self, Attribute, ValueInfo};

/// The name of the in-memory external data file that holds a graph's weights.
pub(crate) const WEIGHTS_FILE: &str = "weights";
/// Constants above this size are stored as external data, because a serialized graph is limited to 2 GiB.
const MAX_INLINE_BYTES: usize = 1024;
const OPSET: i64 = 20;
const IR_VERSION: i64 = 9;
/// The domain of ONNX Runtime's contrib operators.
const CONTRIB_DOMAIN: &str = "com.microsoft";
/// The contrib operators that Omma uses.
const CONTRIB_OPERATORS: [&str; 3] = ["FastGelu", "MultiHeadAttention", "QuickGelu"];
/// The domain and the name of the custom operator for a [`Step`], and its attribute with the step's index.
pub(crate) const STEP_DOMAIN: &str = "omma";
pub(crate) const STEP_OPERATOR: &str = "Step";
pub(crate) const STEP_INDEX: &str = "index";

/// A finished graph. ONNX Runtime copies both buffers when it creates a session.
pub(crate) struct BuiltGraph {
    /// Serialized ONNX.
    pub model: Vec<u8>,
    /// The content of [`WEIGHTS_FILE`].
    pub weights: Arc<[u8]>,
    /// The steps to which the graph's custom nodes refer.
    pub steps: Vec<Step>,
}

/// The name of a tensor in a graph: an input, a constant, or the output of a node. The default is the empty name, which
/// in ONNX stands for an omitted optional input.
#[derive(Debug, Clone, Default)]
pub(super) struct Value(String);

#[derive(Default)]
pub(super) struct GraphBuilder {
    graph: onnx::Graph,
    weights: Vec<u8>,
    steps: Vec<Step>,
    /// Whether the graph computes in 16-bit floats. Its input and output are always 32-bit.
    is_float16: bool,
}

impl GraphBuilder {
    pub(super) fn new(is_float16: bool) -> Self {
        Self {
            is_float16,
            ..Self::default()
        }
    }

    /// Declares a float input. Dimensions that are `None` are dynamic.
    pub(super) fn input(&mut self, name: &str, shape: &[Option<usize>]) -> Value {
        let input = self.typed_input(name, onnx::FLOAT, shape);
        self.cast(input, onnx::FLOAT16)
    }

    pub(super) fn typed_input(&mut self, name: &str, data_type: i32, shape: &[Option<usize>]) -> Value {
        self.graph.inputs.push(ValueInfo::tensor(name, data_type, shape));
        Value(name.to_owned())
    }

    /// Casts between 16-bit and 32-bit floats. Does nothing in a 32-bit graph.
    fn cast(&mut self, x: Value, to: i32) -> Value {
        if self.is_float16 {
            self.op_with("Cast", &[&x], [Attribute::int("to", to.into())])
        } else {
            x
        }
    }

    /// Adds a constant that `compute` derives from other constants. It is computed in 32 bits, because ONNX Runtime
    /// folds constants on the CPU, which lacks 16-bit kernels.
    pub(super) fn precomputed(&mut self, compute: impl FnOnce(&mut Self) -> Value) -> Value {
        let is_float16 = std::mem::replace(&mut self.is_float16, false);
        let constant = compute(self);
        self.is_float16 = is_float16;
        self.cast(constant, onnx::FLOAT16)
    }

    /// Adds a node with one result.
    pub(super) fn op(&mut self, operator: &str, inputs: &[&Value]) -> Value {
        self.op_with(operator, inputs, [])
    }

    /// Adds a node with one result and the given attributes.
    pub(super) fn op_with<const N: usize>(
        &mut self,
        operator: &str,
        inputs: &[&Value],
        attributes: [Attribute; N],
    ) -> Value {
        let output = format!("{operator}{}", self.graph.nodes.len());
        self.graph.nodes.push(onnx::Node {
            inputs: inputs.iter().map(|input| input.0.clone()).collect(),
            outputs: vec![output.clone()],
            op_type: operator.to_owned(),
            attributes: attributes.into(),
            domain: if CONTRIB_OPERATORS.contains(&operator) {
                CONTRIB_DOMAIN
            } else {
                ""
            }
            .to_owned(),
        });
        Value(output)
    }

    /// Adds a node that computes `step`, and has `N` results.
    pub(super) fn step<const N: usize>(&mut self, step: Step, x: &Value, second_input: Option<&Value>) -> [Value; N] {
        let index = self.steps.len();
        let outputs = std::array::from_fn(|output| format!("{STEP_OPERATOR}{index}.{output}"));
        self.steps.push(step);
        self.graph.nodes.push(onnx::Node {
            inputs: std::iter::once(x)
                .chain(second_input)
                .map(|input| input.0.clone())
                .collect(),
            outputs: outputs.to_vec(),
            op_type: STEP_OPERATOR.to_owned(),
            attributes: vec![Attribute::int(STEP_INDEX, index as i64)],
            domain: STEP_DOMAIN.to_owned(),
        });
        outputs.map(Value)
    }

    /// Multiplies `x` by the transpose of `weights`, which has a row of `input_width` values for each output.
    pub(super) fn matmul(&mut self, x: &Value, weights: &[f32], input_width: usize) -> Value {
        let shape = [input_width, weights.len() / input_width];
        let weights = self.float_constant(&shape, &transpose(weights, input_width));
        self.op("MatMul", &[x, &weights])
    }

    pub(super) fn reshape(&mut self, x: &Value, shape: &[i64]) -> Value {
        let shape = self.int_constant(shape);
        self.op("Reshape", &[x, &shape])
    }

    pub(super) fn transpose(&mut self, x: &Value, axes: &[i64]) -> Value {
        self.op_with("Transpose", &[x], [Attribute::ints("perm", axes)])
    }

    /// Slices `x` from `start` to `end` along `axis`. Negative positions count from the end.
    pub(super) fn slice(&mut self, x: &Value, axis: i64, start: i64, end: i64) -> Value {
        let [axis, start, end] = [axis, start, end].map(|number| self.int_constant(&[number]));
        self.op("Slice", &[x, &start, &end, &axis])
    }

    pub(super) fn int_constant(&mut self, values: &[i64]) -> Value {
        self.constant(
            onnx::INT64,
            &[values.len()],
            values.iter().flat_map(|n| n.to_le_bytes()).collect(),
        )
    }

    pub(super) fn float_constant(&mut self, shape: &[usize], values: &[f32]) -> Value {
        if self.is_float16 {
            let mut halves = vec![f16::ZERO; values.len()];
            halves.convert_from_f32_slice(values);
            let bytes: Vec<[u8; 2]> = halves.into_iter().map(f16::to_le_bytes).collect();
            return self.constant(onnx::FLOAT16, shape, bytes.into_flattened());
        }
        let bytes: Vec<[u8; 4]> = values.iter().map(|n| n.to_le_bytes()).collect();
        self.constant(onnx::FLOAT, shape, bytes.into_flattened())
    }

    /// Adds a constant from its little-endian bytes.
    pub(super) fn constant(&mut self, data_type: i32, shape: &[usize], bytes: Vec<u8>) -> Value {
        let name = format!("constant{}", self.graph.initializers.len());
        let dims = shape.iter().map(|dim| *dim as i64).collect();
        let mut tensor = onnx::Tensor {
            dims,
            data_type,
            name: name.clone(),
            ..Default::default()
        };
        if bytes.len() <= MAX_INLINE_BYTES {
            tensor.raw_data = Some(bytes);
        } else {
            let [offset, length] = [self.weights.len(), bytes.len()].map(|number| number.to_string());
            let entries = [
                ("location", WEIGHTS_FILE.to_owned()),
                ("offset", offset),
                ("length", length),
            ];
            tensor.external_data = entries
                .map(|(key, value)| onnx::Entry {
                    key: key.to_owned(),
                    value,
                })
                .into();
            tensor.data_location = onnx::EXTERNAL;
            self.weights.extend_from_slice(&bytes);
        }
        self.graph.initializers.push(tensor);
        Value(name)
    }

    /// Finishes the graph. `embeddings` has the shape `[batch, tokens, dimension]`, and is flattened to one row for each
    /// input. Only a detector returns more than one token.
    pub(super) fn finish(mut self, embeddings: &Value) -> BuiltGraph {
        let embeddings = self.cast(embeddings.clone(), onnx::FLOAT);
        self.op("Flatten", &[&embeddings]);
        self.finish_with_last_node("embedding", onnx::FLOAT)
    }

    /// Finishes the graph. Its output, `name`, is the matrix that its last node computes.
    pub(super) fn finish_with_last_node(mut self, name: &str, data_type: i32) -> BuiltGraph {
        if let Some(node) = self.graph.nodes.last_mut() {
            node.outputs = vec![name.to_owned()];
        }
        self.graph
            .outputs
            .push(ValueInfo::tensor(name, data_type, &[None, None]));
        self.graph.name = "omma".to_owned();

        // The empty domain is the domain of the standard ONNX operators.
        let operator_sets = [("", OPSET), (CONTRIB_DOMAIN, 1), (STEP_DOMAIN, 1)];
        let opset_import = operator_sets
            .map(|(domain, version)| onnx::OperatorSet {
                domain: domain.to_owned(),
                version,
            })
            .into();
        let model = onnx::Model {
            ir_version: IR_VERSION,
            graph: Some(self.graph),
            opset_import,
        };
        BuiltGraph {
            model: model.encode_to_vec(),
            weights: self.weights.into(),
            steps: self.steps,
        }
    }
}

/// Swaps rows and columns of a matrix with `columns` columns.
pub(super) fn transpose<T: Copy + Default>(matrix: &[T], columns: usize) -> Vec<T> {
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

    proptest! {
        #[test]
        fn rows_become_columns(rows in 1usize..80, columns in 1usize..9) {
            let result = transpose(&(0..rows * columns).collect::<Vec<_>>(), columns);
            prop_assert!(result.iter().enumerate().all(|(index, n)| *n == index % rows * columns + index / rows));
        }
    }
}
