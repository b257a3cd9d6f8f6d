//! The layers of a transformer (Vaswani et al. 2017), with normalization before attention and before the MLP.
//!
//! Activations have the shape `[batch, tokens, width]`. A layer's name is the name of its weight tensor in the
//! checkpoint, without the suffix `.weight`.

use super::config::{Activation, Hyperparameters};
use super::graph::{GraphBuilder, Value};
use super::onnx::Attribute;
use super::quantize::{Matrix, Operand, Precision};
use super::safetensors::Tensors;
use super::{Modality, Transformer};
use crate::error::BoxError;

/// The names of a block's layers in an architecture's checkpoints.
pub(super) struct BlockNames {
    /// The layer normalizations before the attention and before the MLP.
    pub norms: [&'static str; 2],
    /// The query, key, value and output projections.
    pub attention: [&'static str; 4],
}

/// The names in CLIP and SigLIP.
pub(super) const CLIP_BLOCK: BlockNames = BlockNames {
    norms: ["layer_norm1", "layer_norm2"],
    attention: [
        "self_attn.q_proj",
        "self_attn.k_proj",
        "self_attn.v_proj",
        "self_attn.out_proj",
    ],
};

/// Selects the tokens that the last block computes and returns. If the embedding is taken from a single token, the last
/// block saves time by computing only that token.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum OutputTokens {
    All,
    First,
    Last,
}

/// Builds the graph of one encoder.
pub(super) struct EncoderBuilder<'a> {
    pub graph: GraphBuilder,
    pub tensors: &'a Tensors,
    pub precision: Precision,
    pub config: Hyperparameters,
    /// Whether a token only attends to itself and earlier ones.
    is_causal: bool,
}

impl<'a> EncoderBuilder<'a> {
    pub(super) fn new(model: &'a Transformer, modality: Modality, precision: Precision) -> Self {
        let architecture = model.architecture();
        let is_text = modality == Modality::Text;
        Self {
            graph: GraphBuilder::new(precision == Precision::Float16),
            tensors: &model.tensors,
            precision,
            config: if is_text {
                model.config.text
            } else {
                model.config.vision
            },
            is_causal: is_text && architecture.has_clip_text_encoder(),
        }
    }

    /// Adds a tensor of the model to the graph as a constant.
    pub(super) fn weights(&mut self, name: &str) -> Result<Value, BoxError> {
        let tensor = self.tensors.read(name)?;
        Ok(self.graph.float_constant(&tensor.shape, &tensor.values))
    }

    /// Applies `operator` to `x` and the tensor `name`. Returns `x` unchanged if the model has no such tensor.
    pub(super) fn apply_if_present(&mut self, operator: &str, x: Value, name: &str) -> Result<Value, BoxError> {
        if !self.tensors.contains(name) {
            return Ok(x);
        }
        let tensor = self.weights(name)?;
        Ok(self.graph.op(operator, &[&x, &tensor]))
    }

    pub(super) fn layer_norm(&mut self, x: &Value, name: &str) -> Result<Value, BoxError> {
        let scale = self.weights(&format!("{name}.weight"))?;
        let bias = self.weights(&format!("{name}.bias"))?;
        let epsilon = Attribute::float("epsilon", self.config.epsilon);
        Ok(self.graph.op_with("LayerNormalization", &[x, &scale, &bias], [epsilon]))
    }

    /// Prepares `x` as the input of the linear layer `name`, by quantizing it if the precision is 8 bits. The result
    /// can be reused for other layers of the same width.
    fn prepare_operand(&mut self, x: &Value, name: &str) -> Result<Operand, BoxError> {
        let [_, input_width] = self.tensors.shape(&format!("{name}.weight"))?;
        Ok(Operand::new(&mut self.graph, x, input_width, self.precision))
    }

    pub(super) fn linear(&mut self, x: &Operand, name: &str) -> Result<Value, BoxError> {
        let weights = format!("{name}.weight");
        let [_, input_width] = self.tensors.shape(&weights)?;
        let tensor = self.tensors.read(&weights)?;
        let product = x.matmul(
            &mut self.graph,
            &Matrix {
                values: &tensor.values,
                input_width,
            },
        );
        self.apply_if_present("Add", product, &format!("{name}.bias"))
    }

    /// Multi-head attention of queries to keys and values.
    fn attend(&mut self, [queries, keys, values]: [&Value; 3], is_causal: bool) -> Value {
        let heads = Attribute::int("num_heads", self.config.heads as i64);
        let causal = Attribute::int("unidirectional", is_causal.into());
        self.graph
            .op_with("MultiHeadAttention", &[queries, keys, values], [heads, causal])
    }

    pub(super) fn mlp(&mut self, x: &Value, name: &str) -> Result<Value, BoxError> {
        let is_gated = self.config.activation == Activation::SwiGlu;
        let names = if is_gated {
            ["weights_in", "weights_out"]
        } else {
            ["fc1", "fc2"]
        };
        let [first_layer, second_layer] = names.map(|layer| format!("{name}.{layer}"));

        let x = self.prepare_operand(x, &first_layer)?;
        let x = self.linear(&x, &first_layer)?;
        let [_, width] = self.tensors.shape(&format!("{second_layer}.weight"))?;
        let x = match self.config.activation {
            Activation::Gelu => self.graph.op("Gelu", &[&x]),
            Activation::TanhGelu => self.graph.op("FastGelu", &[&x]),
            // `x * sigmoid(1.702 * x)` is the standard sigmoid approximation of GELU.
            Activation::QuickGelu => self
                .graph
                .op_with("QuickGelu", &[&x], [Attribute::float("alpha", 1.702)]),
            Activation::SwiGlu => {
                // Split the last axis (-1) into two halves: the gate, and the values that it multiplies.
                let [gate, x] = [0, width as i64].map(|from| self.graph.slice(&x, -1, from, from + width as i64));
                // QuickGelu computes `x * sigmoid(alpha * x)`, so an alpha of 1 gives SiLU.
                let gate = self
                    .graph
                    .op_with("QuickGelu", &[&gate], [Attribute::float("alpha", 1.0)]);
                self.graph.op("Mul", &[&gate, &x])
            }
        };
        let x = self.prepare_operand(&x, &second_layer)?;
        self.linear(&x, &second_layer)
    }

    /// Applies all blocks, which are named `{prefix}.0`, `{prefix}.1` and so on.
    pub(super) fn blocks(
        &mut self,
        x: Value,
        prefix: &str,
        names: &BlockNames,
        output: OutputTokens,
    ) -> Result<Value, BoxError> {
        let block_exists = |index: &usize| {
            self.tensors
                .contains(&format!("{prefix}.{index}.{}.weight", names.norms[0]))
        };
        // Block 0 is assumed to exist. If it does not, building it reports which tensor is missing.
        let last_index = (1..).take_while(block_exists).count();
        (0..=last_index).try_fold(x, |x, index| {
            self.block(
                &x,
                &format!("{prefix}.{index}"),
                names,
                if index == last_index { output } else { OutputTokens::All },
            )
        })
    }

    fn block(&mut self, x: &Value, block: &str, names: &BlockNames, output: OutputTokens) -> Result<Value, BoxError> {
        let name = |layer: &str| format!("{block}.{layer}");
        let [query_projection, key_projection, value_projection, output_projection] = names.attention.map(name);

        let normed = self.layer_norm(x, &name(names.norms[0]))?;
        let all_tokens = self.prepare_operand(&normed, &key_projection)?;
        let keys = self.linear(&all_tokens, &key_projection)?;
        let values = self.linear(&all_tokens, &value_projection)?;
        // Keys and values are needed for all tokens, but queries only for the tokens that the block returns.
        let (x, query_tokens) = match output {
            OutputTokens::All => (x.clone(), all_tokens),
            OutputTokens::First | OutputTokens::Last => {
                // The range to keep along the token axis (axis 1). As in Python, the index -1 is the last token.
                let (start, end) = if output == OutputTokens::First {
                    (0, 1)
                } else {
                    (-1, i64::MAX)
                };
                let [x, normed] = [x, &normed].map(|tokens| self.graph.slice(tokens, 1, start, end));
                (x, self.prepare_operand(&normed, &query_projection)?)
            }
        };
        let queries = self.linear(&query_tokens, &query_projection)?;

        // A causal encoder computes either all tokens or only the last token. The last token may attend to every
        // token, so the causal mask is only needed when all tokens are computed.
        let attended = self.attend(
            [&queries, &keys, &values],
            self.is_causal && output == OutputTokens::All,
        );
        let attended = self.prepare_operand(&attended, &output_projection)?;
        let attended = self.linear(&attended, &output_projection)?;
        let attended = self.apply_if_present("Mul", attended, &name("layer_scale1.lambda1"))?;
        let x = self.graph.op("Add", &[&x, &attended]);

        let normed = self.layer_norm(&x, &name(names.norms[1]))?;
        let mlp_output = self.mlp(&normed, &name("mlp"))?;
        let mlp_output = self.apply_if_present("Mul", mlp_output, &name("layer_scale2.lambda1"))?;
        Ok(self.graph.op("Add", &[&x, &mlp_output]))
    }
}
