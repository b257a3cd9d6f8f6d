//! The towers for texts. Each takes the vectors of one text's tokens, `[1, tokens, width]`, and reads its last token.
//!
//! The table of all tokens stays on disk: SigLIP 2's has 786 MB, of which a query reads 64 rows.

use std::sync::Arc;

use super::Transformer;
use super::config::Architecture;
use super::graph::BuiltGraph;
use super::layers::{CLIP_BLOCK, Layers, Output};
use super::quantize::Operand;
use crate::error::Problem;

pub(super) const TOKENS: &str = "text_model.embeddings.token_embedding.weight";
const POSITIONS: &str = "text_model.embeddings.position_embedding.weight";

pub(super) fn graph(mut layers: Layers<'_>, architecture: Architecture) -> Result<BuiltGraph, Problem> {
    let (is_clip, [_, width]) = (architecture == Architecture::Clip, layers.tensors.shape(TOKENS)?);
    let x = layers.graph.input("inputs_embeds", &[Some(1), None, Some(width)]);
    let x = layers.blocks(x, "text_model.encoder.layers", &CLIP_BLOCK, Output::Last)?;
    let x = layers.norm(&x, "text_model.final_layer_norm")?;
    let x = layers.linear(
        &Operand::Floats(x),
        if is_clip { "text_projection" } else { "text_model.head" },
    )?;
    Ok(layers.graph.finish(&x))
}

/// Makes the input of a text tower.
pub(crate) struct TokenTable(pub(crate) Arc<Transformer>);

impl TokenTable {
    /// Most tokens of a text.
    pub(crate) fn positions(&self) -> Result<usize, Problem> {
        self.0.tensors.shape(POSITIONS).map(|[positions, _]| positions)
    }

    /// The shape and the numbers of the input. `mask` is 0 for padding. Blocks.
    pub(crate) fn input(&self, ids: &[i64], mask: &[i64]) -> Result<([usize; 3], Vec<f32>), Problem> {
        // CLIP reads the text's end token, and SigLIP the last token of the padding.
        let reads_padding = self.0.architecture() == Architecture::Siglip;
        let tokens = if reads_padding {
            ids.len()
        } else {
            mask.iter().take_while(|mask| **mask == 1).count()
        };
        let tensors = &self.0.tensors;
        let mut numbers = Vec::new();
        for (position, id) in ids.iter().take(tokens).enumerate() {
            let token = tensors.row(TOKENS, usize::try_from(*id)?)?;
            let position = tensors.row(POSITIONS, position)?;
            numbers.extend(token.iter().zip(position).map(|(token, position)| token + position));
        }
        Ok(([1, tokens, numbers.len() / tokens.max(1)], numbers))
    }
}
