//! The layers of a transformer (Vaswani et al. 2017), with normalization before attention and before the MLP.
//!
//! Activations have the shape `[batch, tokens, width]`. A layer's name is the name of its weight tensor in the
//! checkpoint, without the suffix `.weight`. These layers compute in floats, and `fused` has the 8-bit blocks.

use omma_kernels::{Activation, Multiplier};

use super::config::{Architecture, Hyperparameters};
use super::fused::Step;
use super::graph::{GraphBuilder, Value};
use super::precision::Precision;
use super::safetensors::Tensors;
use super::{Modality, Transformer};
use crate::error::BoxError;
use crate::onnx::Attribute;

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
pub(crate) enum OutputTokens {
    All,
    First,
    Last,
}

/// Builds the graph of one encoder.
pub(super) struct EncoderBuilder<'a> {
    pub graph: GraphBuilder,
    pub tensors: &'a Tensors,
    /// The integer product of the blocks, if their precision is 8 bits.
    multiplier: Option<Multiplier<'a>>,
    pub config: Hyperparameters,
    /// Whether a token only attends to itself and earlier ones.
    pub is_causal: bool,
    /// Whether the input is a padded text, many of whose tokens become equal.
    is_padded: bool,
}

impl<'a> EncoderBuilder<'a> {
    pub(super) fn new(
        model: &'a Transformer,
        modality: Modality,
        precision: Precision,
        multiplier: Option<Multiplier<'a>>,
    ) -> Self {
        let architecture = model.architecture();
        let is_text = modality == Modality::Text;
        Self {
            graph: GraphBuilder::new(precision == Precision::Float16),
            tensors: &model.tensors,
            multiplier,
            config: if is_text {
                model.config.text
            } else {
                model.config.vision
            },
            is_causal: is_text && architecture.has_clip_text_encoder(),
            is_padded: is_text && architecture == Architecture::Siglip,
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

    pub(super) fn linear(&mut self, x: &Value, name: &str) -> Result<Value, BoxError> {
        let weights = format!("{name}.weight");
        let [_, input_width] = self.tensors.shape(&weights)?;
        let tensor = self.tensors.read(&weights)?;
        let product = self.graph.matmul(x, &tensor.values, input_width);
        self.apply_if_present("Add", product, &format!("{name}.bias"))
    }

    /// Multi-head attention of queries to keys and values.
    fn attend(&mut self, [queries, keys, values]: [&Value; 3], is_causal: bool) -> Value {
        let heads = Attribute::int("num_heads", self.config.heads as i64);
        let causal = Attribute::int("unidirectional", is_causal.into());
        self.graph
            .op_with("MultiHeadAttention", &[queries, keys, values], [heads, causal])
    }

    /// Returns the names of the two linear layers of the MLP `name`.
    pub(super) fn mlp_layers(&self, name: &str) -> [String; 2] {
        let is_gated = self.config.activation == Activation::SwiGlu;
        let names = if is_gated {
            ["weights_in", "weights_out"]
        } else {
            ["fc1", "fc2"]
        };
        names.map(|layer| format!("{name}.{layer}"))
    }

    pub(super) fn mlp(&mut self, x: &Value, name: &str) -> Result<Value, BoxError> {
        let [first_layer, second_layer] = self.mlp_layers(name);
        let x = self.linear(x, &first_layer)?;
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
        self.linear(&x, &second_layer)
    }

    /// Applies all blocks, which are named `{prefix}.0`, `{prefix}.1` and so on.
    pub(super) fn blocks(
        &mut self,
        mut x: Value,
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

        let mut counts = None;
        for index in 0..=last_index {
            let block = format!("{prefix}.{index}");
            let output = if index == last_index { output } else { OutputTokens::All };
            let Some(multiplier) = self.multiplier else {
                x = self.block(&x, &block, names, output)?;
                continue;
            };
            // The first block makes the padding tokens equal. Later ones add hardly any more copies.
            if self.is_padded && index == 1 {
                let [tokens, token_counts] = self.graph.step(Step::Merge, &x, None);
                x = tokens;
                counts = Some(token_counts);
            }
            x = self.fused_block((&x, counts.as_ref()), &block, names, output, multiplier)?;
        }
        Ok(x)
    }

    /// Returns the `output` tokens of `x`.
    pub(super) fn select(&mut self, x: &Value, output: OutputTokens) -> Value {
        const TOKEN_AXIS: i64 = 1;
        match output {
            OutputTokens::All => x.clone(),
            OutputTokens::First => self.graph.slice(x, TOKEN_AXIS, 0, 1),
            OutputTokens::Last => self.graph.slice(x, TOKEN_AXIS, -1, i64::MAX),
        }
    }

    fn block(&mut self, x: &Value, block: &str, names: &BlockNames, output: OutputTokens) -> Result<Value, BoxError> {
        let name = |layer: &str| format!("{block}.{layer}");
        let [query_projection, key_projection, value_projection, output_projection] = names.attention.map(name);

        let normed = self.layer_norm(x, &name(names.norms[0]))?;
        let keys = self.linear(&normed, &key_projection)?;
        let values = self.linear(&normed, &value_projection)?;
        // Keys and values are needed for all tokens, but queries only for the tokens that the block returns.
        let [x, query_tokens] = [x, &normed].map(|tokens| self.select(tokens, output));
        let queries = self.linear(&query_tokens, &query_projection)?;

        // A causal encoder computes either all tokens or only the last token. The last token may attend to every
        // token, so the causal mask is only needed when all tokens are computed.
        let attended = self.attend(
            [&queries, &keys, &values],
            self.is_causal && output == OutputTokens::All,
        );
        let attended = self.linear(&attended, &output_projection)?;
        let attended = self.apply_if_present("Mul", attended, &name("layer_scale1.lambda1"))?;
        let x = self.graph.op("Add", &[&x, &attended]);

        let normed = self.layer_norm(&x, &name(names.norms[1]))?;
        let mlp_output = self.mlp(&normed, &name("mlp"))?;
        let mlp_output = self.apply_if_present("Mul", mlp_output, &name("layer_scale2.lambda1"))?;
        Ok(self.graph.op("Add", &[&x, &mlp_output]))
    }
}
