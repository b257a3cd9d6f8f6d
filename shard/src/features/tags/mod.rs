//! Zero-shot classification: the word whose embedding is nearest to that of the image (Radford et al., 2021).

use omma_common::schema::{FieldView, source, values};
use omma_proto::attributes::strings;
use omma_proto::v1::FieldKind;

use super::deriver::{Deriver, Draft, Input, Source, ValueFuture};
use super::projection::products;

pub(super) const SOURCE: Source =
    Source::new(source::TAGS, &Tagger).addable(FieldKind::Keywords, "the one of some words that fits best");

struct Tagger;

impl Deriver for Tagger {
    fn input(&self) -> Input {
        Input::Field
    }

    fn derive<'a>(&'a self, field: FieldView<'a>, image: &'a Draft) -> ValueFuture<'a> {
        Box::pin(async move {
            let projection = field.projection.clone().unwrap_or_default();
            let embedding = image.input_embedding(field)?;
            let weights = image.node.models.projections.get(&projection).await?;
            let scores = image
                .node
                .compute(image.flow.client, move || products(&weights, &embedding))
                .await;
            let word = best(&scores.unwrap_or_default(), projection.match_threshold).and_then(|at| field.words.get(at));
            Ok(values::of_scalar(&strings(word.map(String::as_str))))
        })
    }
}

/// The position of the highest score, unless that is below the `threshold`. Of equal ones the first wins.
fn best(scores: &[f32], threshold: f32) -> Option<usize> {
    (0..scores.len())
        .filter(|at| scores[*at] >= threshold)
        .min_by(|a, b| scores[*b].total_cmp(&scores[*a]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_best_word_wins_if_it_fits() {
        let scores = [0.1, 0.3, 0.2, 0.3];
        assert_eq!(
            [best(&scores, 0.15), best(&scores, 0.31), best(&[], -1.0)],
            [Some(1), None, None]
        );
    }
}
