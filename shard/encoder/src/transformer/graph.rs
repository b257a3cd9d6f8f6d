//! Collects the nodes and constants of an ONNX graph.

use std::sync::Arc;

use half::f16;
use half::slice::HalfFloatSliceExt;
use prost::Message;

use super::onnx::{self, Attribute, ValueInfo};

/// The name by which a graph refers to its weights. There is no such file.
pub(crate) const WEIGHTS_FILE: &str = "weights";
/// Larger constants are kept apart from the graph, which may have 2 GiB at most.
const MAX_INLINE_BYTES: usize = 1024;
const OPSET: i64 = 20;
const IR_VERSION: i64 = 9;
/// The domain of ONNX Runtime's own operators, and those of them that are used.
const RUNTIME_DOMAIN: &str = "com.microsoft";
const RUNTIME_OPERATORS: [&str; 4] = ["FastGelu", "MatMulIntegerToFloat", "MultiHeadAttention", "QuickGelu"];

/// A graph for the runtime, which copies both parts.
pub(crate) struct BuiltGraph {
    /// Serialised ONNX.
    pub model: Vec<u8>,
    /// The content of [`WEIGHTS_FILE`].
    pub weights: Arc<[u8]>,
}

/// A tensor in a graph: an input, a constant, or the result of a node. The default is an input that is left out.
#[derive(Debug, Clone, Default)]
pub(super) struct Value(String);

#[derive(Default)]
pub(super) struct GraphBuilder {
    graph: onnx::Graph,
    weights: Vec<u8>,
    /// Whether it computes in 16-bit floats. Its input and its output still have 32.
    is_half: bool,
}

impl GraphBuilder {
    pub(super) fn new(is_half: bool) -> Self {
        Self {
            is_half,
            ..Self::default()
        }
    }

    /// Declares an input of floats. A side that is `None` may have any size.
    pub(super) fn input(&mut self, name: &str, shape: &[Option<usize>]) -> Value {
        self.graph.inputs.push(ValueInfo::floats(name, shape));
        self.cast(Value(name.to_owned()), onnx::FLOAT16)
    }

    /// Converts between the two kinds of floats, if the graph has both.
    fn cast(&mut self, x: Value, to: i32) -> Value {
        if self.is_half {
            self.op_with("Cast", &[&x], [Attribute::int("to", to.into())])
        } else {
            x
        }
    }

    /// A constant that `compute` makes of others, in 32 bits. The runtime does that once and on the CPU, which lacks 16-bit kernels.
    pub(super) fn precomputed(&mut self, compute: impl FnOnce(&mut Self) -> Value) -> Value {
        let is_half = std::mem::take(&mut self.is_half);
        let constant = compute(self);
        self.is_half = is_half;
        self.cast(constant, onnx::FLOAT16)
    }

    /// Adds a node with one result.
    pub(super) fn op(&mut self, operator: &str, inputs: &[&Value]) -> Value {
        self.op_with(operator, inputs, [])
    }

    pub(super) fn op_with<const N: usize>(&mut self, operator: &str, inputs: &[&Value], with: [Attribute; N]) -> Value {
        let output = format!("{operator}{}", self.graph.nodes.len());
        self.graph.nodes.push(onnx::Node {
            inputs: inputs.iter().map(|input| input.0.clone()).collect(),
            outputs: vec![output.clone()],
            op_type: operator.to_owned(),
            attributes: with.into(),
            domain: if RUNTIME_OPERATORS.contains(&operator) {
                RUNTIME_DOMAIN
            } else {
                ""
            }
            .to_owned(),
        });
        Value(output)
    }

    pub(super) fn reshape(&mut self, x: &Value, shape: &[i64]) -> Value {
        let shape = self.integers(shape);
        self.op("Reshape", &[x, &shape])
    }

    pub(super) fn transpose(&mut self, x: &Value, axes: &[i64]) -> Value {
        self.op_with("Transpose", &[x], [Attribute::ints("perm", axes)])
    }

    /// The positions from `start` up to `end` along an axis. Negative ones count from its end.
    pub(super) fn slice(&mut self, x: &Value, axis: i64, start: i64, end: i64) -> Value {
        let [axis, start, end] = [axis, start, end].map(|number| self.integers(&[number]));
        self.op("Slice", &[x, &start, &end, &axis])
    }

    pub(super) fn integers(&mut self, numbers: &[i64]) -> Value {
        self.constant(
            onnx::INT64,
            &[numbers.len()],
            numbers.iter().flat_map(|n| n.to_le_bytes()).collect(),
        )
    }

    pub(super) fn floats(&mut self, shape: &[usize], numbers: &[f32]) -> Value {
        if self.is_half {
            let mut halves = vec![f16::ZERO; numbers.len()];
            halves.convert_from_f32_slice(numbers);
            let bytes: Vec<[u8; 2]> = halves.into_iter().map(f16::to_le_bytes).collect();
            return self.constant(onnx::FLOAT16, shape, bytes.into_flattened());
        }
        let bytes: Vec<[u8; 4]> = numbers.iter().map(|n| n.to_le_bytes()).collect();
        self.constant(onnx::FLOAT, shape, bytes.into_flattened())
    }

    /// Adds a constant of little-endian numbers.
    pub(super) fn constant(&mut self, data_type: i32, shape: &[usize], bytes: Vec<u8>) -> Value {
        let name = format!("constant{}", self.graph.initializers.len());
        let dims = shape.iter().map(|side| *side as i64).collect();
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

    /// Ends the graph with `embeddings` of the shape `[batch, 1, dimension]`, as an output of `[batch, dimension]`.
    pub(super) fn finish(mut self, embeddings: &Value) -> BuiltGraph {
        const OUTPUT: &str = "embedding";
        let embeddings = self.cast(embeddings.clone(), onnx::FLOAT);
        self.op("Flatten", &[&embeddings]);
        self.graph
            .nodes
            .last_mut()
            .into_iter()
            .for_each(|node| node.outputs = vec![OUTPUT.to_owned()]);
        self.graph.outputs.push(ValueInfo::floats(OUTPUT, &[None, None]));
        self.graph.name = "omma".to_owned();
        let sets = [("", OPSET), (RUNTIME_DOMAIN, 1)];
        let opset_import = sets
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
        }
    }
}
