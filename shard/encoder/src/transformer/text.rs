//! Builds the text encoders. Their input is the token embeddings of one text, `[1, tokens, width]`, and their output is
//! taken from the last token.
//!
//! The token embedding table stays on disk. For SigLIP 2 it takes 786 MB, of which a query reads only 64 rows.

use std::sync::Arc;

use super::Transformer;
use super::config::Architecture;
use super::graph::BuiltGraph;
use super::layers::{CLIP_BLOCK, EncoderBuilder, OutputTokens};
use crate::error::BoxError;

pub(super) const TOKEN_EMBEDDINGS: &str = "text_model.embeddings.token_embedding.weight";
const POSITION_EMBEDDINGS: &str = "text_model.embeddings.position_embedding.weight";

pub(super) fn build_graph(mut layers: EncoderBuilder<'_>, architecture: Architecture) -> Result<BuiltGraph, BoxError> {
    let is_clip = architecture.has_clip_text_encoder();
    let [_, width] = layers.tensors.shape(TOKEN_EMBEDDINGS)?;
    let x = layers.graph.input("inputs_embeds", &[Some(1), None, Some(width)]);
    let x = layers.blocks(x, "text_model.encoder.layers", &CLIP_BLOCK, OutputTokens::Last)?;
    let x = layers.layer_norm(&x, "text_model.final_layer_norm")?;
    let x = layers.linear(&x, if is_clip { "text_projection" } else { "text_model.head" })?;
    Ok(layers.graph.finish(&x))
}

/// Looks up the token and position embeddings that form the input of a text encoder.
pub(crate) struct TokenTable(pub(crate) Arc<Transformer>);

impl TokenTable {
    /// Returns the maximum number of tokens in a text.
    pub(crate) fn max_tokens(&self) -> Result<usize, BoxError> {
        self.0
            .tensors
            .shape(POSITION_EMBEDDINGS)
            .map(|[positions, _]| positions)
    }

    /// Returns the shape and the values of the input tensor. `mask` is 0 for padding. Performs blocking I/O.
    pub(crate) fn input_tensor(&self, ids: &[i64], mask: &[i64]) -> Result<([usize; 3], Vec<f32>), BoxError> {
        // The graph takes its output from the last input token. For CLIP, that must be the end-of-text token, so the
        // padding is cut off. SigLIP uses the last position of the padded text, so its padding is kept.
        let keeps_padding = self.0.architecture() == Architecture::Siglip;
        let token_count = if keeps_padding {
            ids.len()
        } else {
            mask.iter().take_while(|mask| **mask == 1).count()
        };

        let tensors = &self.0.tensors;
        let mut values = Vec::new();
        for (position, id) in ids.iter().take(token_count).enumerate() {
            let token = tensors.read_row(TOKEN_EMBEDDINGS, usize::try_from(*id)?)?;
            let position = tensors.read_row(POSITION_EMBEDDINGS, position)?;
            values.extend(token.iter().zip(position).map(|(token, position)| token + position));
        }
        Ok(([1, token_count, values.len() / token_count.max(1)], values))
    }
}
