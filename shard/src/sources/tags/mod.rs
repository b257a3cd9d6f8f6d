//! Zero-shot classification: assigns the tag whose embedding is most similar to the image's (Radford et al., 2021).
//!
//! A *flow* is the unit of fair queuing in the encoder: either the queries ("urgent") or the writes of one tenant.

use omma_cluster::schema::{FieldView, values};
use omma_common::source;
use omma_proto::attributes::strings;
use omma_proto::v1::FieldKind;

use super::deriver::{Deriver, ImageContext, Input, Source, ValueFuture};
use super::projection::center_and_multiply;

/// Registers this module as a source of field values, which the server computes for each image.
pub(super) const SOURCE: Source =
    Source::new(source::TAGS, &Tagger).user_addable(FieldKind::Keywords, "the best match among a list of tags");

struct Tagger;

impl Deriver for Tagger {
    fn input(&self) -> Input {
        // Tags are computed from another field, which holds the image's embedding.
        Input::Field
    }

    fn derive<'a>(&'a self, field: FieldView<'a>, image: &'a ImageContext) -> ValueFuture<'a> {
        Box::pin(async move {
            let weights_reference = field.weights().cloned().unwrap_or_default();
            let embedding = image.input_embedding(field)?;
            let weights = image.node.models.weights.get(&weights_reference).await?;
            // The first row of the weights is subtracted from the embedding to center it. Each other row belongs to a
            // tag, and its dot product with the centered embedding is that tag's score.
            let scores = image
                .node
                .run_blocking_for_client(image.flow.tenant, move || center_and_multiply(&weights, &embedding))
                .await;

            let min_score = field.tags.as_ref().map_or(0.0, |tags| tags.min_score());
            let tag =
                best_index(&scores.unwrap_or_default(), min_score).and_then(|index| field.class_names().get(index));
            Ok(values::encode_scalar(&strings(tag.map(String::as_str))))
        })
    }
}

/// Returns the index of the highest score that reaches `threshold`. The first one wins a tie.
fn best_index(scores: &[f32], threshold: f32) -> Option<usize> {
    // Use `min_by` with a reversed comparison, because `max_by` would return the last of several equal scores.
    (0..scores.len())
        .filter(|index| scores[*index] >= threshold)
        .min_by(|a, b| scores[*b].total_cmp(&scores[*a]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_best_tag_wins_if_it_reaches_the_threshold() {
        let scores = [0.1, 0.3, 0.2, 0.3];
        assert_eq!(
            [
                best_index(&scores, 0.15),
                best_index(&scores, 0.31),
                best_index(&[], -1.0)
            ],
            [Some(1), None, None]
        );
    }
}
