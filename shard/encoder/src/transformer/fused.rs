//! A transformer block in 8 bits. It consists of four [`Step`]s, which `omma-kernels` computes.

use omma_kernels::{Dense, LayerNorm, LinearWeights, Multiplier};

use super::graph::{BuiltGraph, GraphBuilder, Value, transpose};
use super::layers::{BlockNames, EncoderBuilder, OutputTokens};
use crate::error::BoxError;
use crate::onnx;

/// The names of the input and the output of a [`product_graph`].
pub(crate) const PRODUCT_INPUT: &str = "tokens";
pub(crate) const PRODUCT_OUTPUT: &str = "sums";

/// A node of the graph that Omma computes itself. Its first input has the shape `[batch, tokens, width]`.
pub(crate) enum Step {
    /// The optional second input is added to the result.
    Dense(Box<Dense>),
    /// The first input has each token's query, key and value. The optional second one has the tokens' counts.
    Attention {
        heads: usize,
        is_causal: bool,
        output: OutputTokens,
    },
    /// Takes the tokens of one text. Returns fewer tokens, and their counts.
    Merge,
}

impl EncoderBuilder<'_> {
    /// Applies the block `block` to `x`. `counts` is the result of [`Step::Merge`], if tokens were merged.
    pub(super) fn fused_block(
        &mut self,
        (x, counts): (&Value, Option<&Value>),
        block: &str,
        names: &BlockNames,
        output: OutputTokens,
        multiplier: Multiplier<'_>,
    ) -> Result<Value, BoxError> {
        let name = |layer: &str| format!("{block}.{layer}");
        let dense = |norm, hidden, output| {
            let dense = Dense::new(norm, hidden, output, multiplier);
            dense
                .map(|dense| Step::Dense(Box::new(dense)))
                .map_err(|error| format!("its block {block} cannot be used: {error}"))
        };
        let [query, key, value, output_projection] = names.attention.map(name);
        let [attention_norm, mlp_norm] = names.norms.map(|norm| self.read_norm(&name(norm)));

        let projection = self.read_attention_projections([&query, &key, &value])?;
        let [projections] = self
            .graph
            .step(dense(Some(attention_norm?), None, projection)?, x, None);
        let attention = Step::Attention {
            heads: self.config.heads,
            is_causal: self.is_causal,
            output,
        };
        let [attended] = self.graph.step(attention, &projections, counts);

        let x = self.select(x, output);
        let output_projection = self.read_scaled_linear(&output_projection, &name("layer_scale1.lambda1"))?;
        let [x] = self
            .graph
            .step(dense(None, None, output_projection)?, &attended, Some(&x));

        let [first_layer, second_layer] = self.mlp_layers(&name("mlp"));
        let hidden = (self.read_linear(&first_layer)?, self.config.activation);
        let second_layer = self.read_scaled_linear(&second_layer, &name("layer_scale2.lambda1"))?;
        let [x] = self
            .graph
            .step(dense(Some(mlp_norm?), Some(hidden), second_layer)?, &x, Some(&x));
        Ok(x)
    }

    fn read_norm(&self, name: &str) -> Result<LayerNorm, BoxError> {
        Ok(LayerNorm {
            gain: self.tensors.read(&format!("{name}.weight"))?.values,
            bias: self.tensors.read(&format!("{name}.bias"))?.values,
            epsilon: self.config.epsilon,
        })
    }

    fn read_linear(&self, name: &str) -> Result<LinearWeights, BoxError> {
        let weights = format!("{name}.weight");
        let [outputs, _] = self.tensors.shape(&weights)?;
        Ok(LinearWeights {
            matrix: self.tensors.read(&weights)?.values,
            bias: self.read_vector(&format!("{name}.bias"), outputs, 0.0)?,
        })
    }

    /// Reads a linear layer, and multiplies its outputs by the tensor `scales`, if the model has it.
    fn read_scaled_linear(&self, name: &str, scales: &str) -> Result<LinearWeights, BoxError> {
        let mut layer = self.read_linear(name)?;
        let scales = self.read_vector(scales, layer.bias.len(), 1.0)?;
        let input_width = layer.input_width();
        let rows = layer.matrix.chunks_exact_mut(input_width);
        for ((row, bias), scale) in rows.zip(&mut layer.bias).zip(scales) {
            *bias *= scale;
            for weight in row {
                *weight *= scale;
            }
        }
        Ok(layer)
    }

    /// Reads the query, key and value projections as one layer.
    fn read_attention_projections(&self, names: [&str; 3]) -> Result<LinearWeights, BoxError> {
        let shape: [usize; 2] = self.tensors.shape(&format!("{}.weight", names[0]))?;
        let heads = self.config.heads;
        let mut layer = LinearWeights::default();
        for name in names {
            let part = self.read_linear(name)?;
            if [part.bias.len(), part.input_width()] != shape || !part.bias.len().is_multiple_of(heads) {
                return Err(format!("its tensor {name}.weight does not have the shape for {heads} heads").into());
            }
            layer.matrix.extend(part.matrix);
            layer.bias.extend(part.bias);
        }
        Ok(layer)
    }

    /// Reads a tensor of `length` values. If the model has none, each value is `default`.
    fn read_vector(&self, name: &str, length: usize, default: f32) -> Result<Vec<f32>, BoxError> {
        if !self.tensors.contains(name) {
            return Ok(vec![default; length]);
        }
        let values = self.tensors.read(name)?.values;
        if values.len() != length {
            return Err(format!("its tensor {name} has {} values instead of {length}", values.len()).into());
        }
        Ok(values)
    }
}

/// Builds a graph that only computes an [`omma_kernels::Product`]. `weights` has a row of `input_width` values for each
/// output.
pub(crate) fn product_graph(weights: &[i8], input_width: usize) -> BuiltGraph {
    let mut graph = GraphBuilder::default();
    let tokens = graph.typed_input(PRODUCT_INPUT, onnx::UINT8, &[None, Some(input_width)]);
    let bytes = transpose(weights, input_width).into_iter().map(i8::cast_unsigned);
    let weights = graph.constant(onnx::INT8, &[input_width, weights.len() / input_width], bytes.collect());
    let zero_point = graph.constant(onnx::UINT8, &[], vec![omma_kernels::ZERO_POINT]);
    graph.op("MatMulInteger", &[&tokens, &weights, &zero_point]);
    graph.finish_with_last_node(PRODUCT_OUTPUT, onnx::INT32)
}
