//! The layers of a transformer (Vaswani et al. 2017), with normalisation before attention and before the MLP.
//!
//! Tokens have the shape `[batch, tokens, width]`. Layers are named as in the model's file, without `.weight`.

use super::config::{Activation, Architecture, TowerConfig};
use super::graph::{GraphBuilder, Value};
use super::onnx::Attribute;
use super::quantize::{Matrix, Operand, Precision};
use super::safetensors::Tensors;
use super::{Tower, Transformer};
use crate::error::Problem;

/// What an architecture calls the layers of a block.
pub(super) struct BlockNames {
    pub norms: [&'static str; 2],
    /// Queries, keys, values, and the layer after the attention.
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

/// Which tokens the blocks return. The last block computes no others.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Output {
    All,
    First,
    Last,
}

/// Builds the graph of one tower.
pub(super) struct Layers<'a> {
    pub graph: GraphBuilder,
    pub tensors: &'a Tensors,
    pub precision: Precision,
    pub config: TowerConfig,
    /// Whether a token only attends to itself and earlier ones.
    is_causal: bool,
}

impl<'a> Layers<'a> {
    pub(super) fn new(model: &'a Transformer, tower: Tower, precision: Precision) -> Self {
        let architecture = model.architecture();
        let is_for_texts = tower == Tower::Texts;
        Self {
            graph: GraphBuilder::new(precision == Precision::Float16),
            tensors: &model.tensors,
            precision,
            config: if is_for_texts {
                model.config.texts
            } else {
                model.config.pictures
            },
            is_causal: is_for_texts && architecture == Architecture::Clip,
        }
    }

    /// A tensor of the model as a constant.
    pub(super) fn weights(&mut self, name: &str) -> Result<Value, Problem> {
        let tensor = self.tensors.read(name)?;
        Ok(self.graph.floats(&tensor.shape, &tensor.numbers))
    }

    /// Applies `operator` to `x` and a tensor, if the model has that.
    pub(super) fn optional(&mut self, operator: &str, x: Value, name: &str) -> Result<Value, Problem> {
        if !self.tensors.contains(name) {
            return Ok(x);
        }
        let tensor = self.weights(name)?;
        Ok(self.graph.op(operator, &[&x, &tensor]))
    }

    pub(super) fn norm(&mut self, x: &Value, name: &str) -> Result<Value, Problem> {
        let scale = self.weights(&format!("{name}.weight"))?;
        let bias = self.weights(&format!("{name}.bias"))?;
        let epsilon = Attribute::float("epsilon", self.config.epsilon);
        Ok(self.graph.op_with("LayerNormalization", &[x, &scale, &bias], [epsilon]))
    }

    /// Prepares `x` for the linear layer `name`, and for others with the same inputs.
    fn operand(&mut self, x: &Value, name: &str) -> Result<Operand, Problem> {
        let [_, inputs] = self.tensors.shape(&format!("{name}.weight"))?;
        Ok(Operand::new(&mut self.graph, x, inputs, self.precision))
    }

    pub(super) fn linear(&mut self, x: &Operand, name: &str) -> Result<Value, Problem> {
        let weights = format!("{name}.weight");
        let ([_, inputs], tensor) = (self.tensors.shape(&weights)?, self.tensors.read(&weights)?);
        let product = x.times(
            &mut self.graph,
            &Matrix {
                numbers: &tensor.numbers,
                inputs,
            },
        );
        self.optional("Add", product, &format!("{name}.bias"))
    }

    /// Multi-head attention of queries to keys and values.
    fn attend(&mut self, [queries, keys, values]: [&Value; 3], is_causal: bool) -> Value {
        let heads = Attribute::int("num_heads", self.config.heads as i64);
        let causal = Attribute::int("unidirectional", is_causal.into());
        self.graph
            .op_with("MultiHeadAttention", &[queries, keys, values], [heads, causal])
    }

    pub(super) fn mlp(&mut self, x: &Value, name: &str) -> Result<Value, Problem> {
        let is_gated = self.config.activation == Activation::SwiGlu;
        let names = if is_gated {
            ["weights_in", "weights_out"]
        } else {
            ["fc1", "fc2"]
        };
        let [first, second] = names.map(|layer| format!("{name}.{layer}"));
        let x = self.operand(x, &first)?;
        let (x, [_, width]) = (
            self.linear(&x, &first)?,
            self.tensors.shape(&format!("{second}.weight"))?,
        );
        let x = match self.config.activation {
            Activation::Gelu => self.graph.op("Gelu", &[&x]),
            Activation::TanhGelu => self.graph.op("FastGelu", &[&x]),
            Activation::QuickGelu => self
                .graph
                .op_with("QuickGelu", &[&x], [Attribute::float("alpha", 1.702)]),
            Activation::SwiGlu => {
                let [gate, x] = [0, width as i64].map(|from| self.graph.slice(&x, -1, from, from + width as i64));
                let gate = self
                    .graph
                    .op_with("QuickGelu", &[&gate], [Attribute::float("alpha", 1.0)]);
                self.graph.op("Mul", &[&gate, &x])
            }
        };
        let x = self.operand(&x, &second)?;
        self.linear(&x, &second)
    }

    /// All blocks: `{prefix}.0`, `{prefix}.1` and so on.
    pub(super) fn blocks(
        &mut self,
        x: Value,
        prefix: &str,
        names: &BlockNames,
        output: Output,
    ) -> Result<Value, Problem> {
        let exists = |number: &usize| {
            self.tensors
                .contains(&format!("{prefix}.{number}.{}.weight", names.norms[0]))
        };
        // Without any block, the first one tells which tensor is missing.
        let last = (1..).take_while(exists).count();
        (0..=last).try_fold(x, |x, number| {
            self.block(
                &x,
                &format!("{prefix}.{number}"),
                names,
                if number == last { output } else { Output::All },
            )
        })
    }

    fn block(&mut self, x: &Value, block: &str, names: &BlockNames, output: Output) -> Result<Value, Problem> {
        let name = |layer: &str| format!("{block}.{layer}");
        let [queries, keys, values, after] = names.attention.map(name);
        let normed = self.norm(x, &name(names.norms[0]))?;
        let all = self.operand(&normed, &keys)?;
        let keys = self.linear(&all, &keys)?;
        let values = self.linear(&all, &values)?;
        let (x, asking) = match output {
            Output::All => (x.clone(), all),
            Output::First | Output::Last => {
                let (start, end) = if output == Output::First {
                    (0, 1)
                } else {
                    (-1, i64::MAX)
                };
                let [x, normed] = [x, &normed].map(|tokens| self.graph.slice(tokens, 1, start, end));
                (x, self.operand(&normed, &queries)?)
            }
        };
        let queries = self.linear(&asking, &queries)?;
        // The last token of a text sees all others anyway.
        let attended = self.attend([&queries, &keys, &values], self.is_causal && output == Output::All);
        let attended = self.operand(&attended, &after)?;
        let attended = self.linear(&attended, &after)?;
        let attended = self.optional("Mul", attended, &name("layer_scale1.lambda1"))?;
        let x = self.graph.op("Add", &[&x, &attended]);
        let normed = self.norm(&x, &name(names.norms[1]))?;
        let mixed = self.mlp(&normed, &name("mlp"))?;
        let mixed = self.optional("Mul", mixed, &name("layer_scale2.lambda1"))?;
        Ok(self.graph.op("Add", &[&x, &mixed]))
    }
}
