//! Collects the nodes and constants of an ONNX graph.

use std::sync::Arc;

use half::f16;
use half::slice::HalfFloatSliceExt;
use prost::Message;

use super::onnx::{self, Attribute, ValueInfo};

/// The name of the in-memory external data file that holds a graph's weights.
pub(crate) const WEIGHTS_FILE: &str = "weights";
/// Constants above this size are stored as external data, because a serialized graph is limited to 2 GiB.
const MAX_INLINE_BYTES: usize = 1024;
const OPSET: i64 = 20;
const IR_VERSION: i64 = 9;
/// The domain of ONNX Runtime's contrib operators.
const CONTRIB_DOMAIN: &str = "com.microsoft";
/// The contrib operators that Omma uses.
const CONTRIB_OPERATORS: [&str; 4] = ["FastGelu", "MatMulIntegerToFloat", "MultiHeadAttention", "QuickGelu"];

/// A finished graph. ONNX Runtime copies both buffers when it creates a session.
pub(crate) struct BuiltGraph {
    /// Serialized ONNX.
    pub model: Vec<u8>,
    /// The content of [`WEIGHTS_FILE`].
    pub weights: Arc<[u8]>,
}

/// The name of a tensor in a graph: an input, a constant, or the output of a node. The default is the empty name, which
/// in ONNX stands for an omitted optional input.
#[derive(Debug, Clone, Default)]
pub(super) struct Value(String);

#[derive(Default)]
pub(super) struct GraphBuilder {
    graph: onnx::Graph,
    weights: Vec<u8>,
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
        self.graph.inputs.push(ValueInfo::floats(name, shape));
        self.cast(Value(name.to_owned()), onnx::FLOAT16)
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
        const OUTPUT: &str = "embedding";
        let embeddings = self.cast(embeddings.clone(), onnx::FLOAT);
        self.op("Flatten", &[&embeddings]);
        if let Some(node) = self.graph.nodes.last_mut() {
            node.outputs = vec![OUTPUT.to_owned()];
        }
        self.graph.outputs.push(ValueInfo::floats(OUTPUT, &[None, None]));
        self.graph.name = "omma".to_owned();

        // The empty domain is the domain of the standard ONNX operators.
        let operator_sets = [("", OPSET), (CONTRIB_DOMAIN, 1)];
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
        }
    }
}
