//! Detects labels that disagree with the nearest labeled images, by distance-weighted k-NN voting (Dudani, 1976).

use std::collections::HashMap;

use omma_cluster::schema::{FieldView, stored, values};
use omma_common::filter::exists;
use omma_common::limits::MAX_ID_BYTES;
use omma_proto::attributes::{float, integer, string};
use omma_proto::v1::attribute_value::Kind;
use omma_proto::v1::{AttributeValue, FieldKind};

use super::deriver::{Deriver, ImageContext, Input, Source, ValueFuture, encode_attributes};

/// Lets users add a `mislabeled` field to a collection. The server then computes two attributes for each image: the
/// mislabeling `score`, and the `label` that the image's neighbors suggest.
pub(super) const SOURCE: Source = Source {
    attributes: &["score", "label"],
    requires_labels: true,
    ..Source::new("mislabeled", &NeighborVote)
        .user_addable(FieldKind::Attributes, "how much the nearest images contradict a label")
};

const NEIGHBOR_COUNT: usize = 20;
/// The share of votes that is added to each label for smoothing. It keeps the score near 0.5 if the neighbors disagree.
const SMOOTHING_SHARE: f32 = 0.02;
/// Added to each cosine distance, so that an identical neighbor does not get an infinite weight.
const DISTANCE_OFFSET: f32 = 0.01;

struct NeighborVote;

impl Deriver for NeighborVote {
    fn input(&self) -> Input {
        Input::Neighbors
    }

    fn derive<'a>(&'a self, field: FieldView<'a>, image: &'a ImageContext) -> ValueFuture<'a> {
        Box::pin(async move {
            let neighbors = image
                .neighbors(field, NEIGHBOR_COUNT, Some(&exists(field.label_attribute())))
                .await?;

            let (collection, id) = image.collection_and_id()?;
            let ids = neighbors.iter().map(|hit| hit.id.clone()).chain([id.to_owned()]);
            let schema = stored::from_header(&collection.header);
            let mut labels = HashMap::new();
            let fields: Vec<_> = stored::filterable_field_ids(&schema).collect();
            for entry in collection.get(ids.collect(), &fields).await? {
                let value = values::filterable_attributes(&schema, &entry.values).remove(field.label_attribute());
                if let Some(label) = value.and_then(normalize_label) {
                    labels.insert(entry.id, label);
                }
            }

            let votes: Vec<_> = neighbors
                .iter()
                .filter_map(|hit| Some((labels.get(&hit.id)?, hit.score)))
                .collect();
            let (score, suggested_label) = score_label(labels.get(id), &votes);
            Ok(encode_attributes(
                field,
                [Some(float(score.into())), suggested_label.cloned()],
            ))
        })
    }
}

/// Converts an attribute value into a label, or returns `None` if it cannot be used as one.
fn normalize_label(value: AttributeValue) -> Option<AttributeValue> {
    match value.kind? {
        Kind::StringListValue(list) => normalize_label(string(list.values.first()?)),
        Kind::NumberListValue(list) => normalize_label(float(*list.values.first()?)),
        Kind::StringValue(text) => (1..=MAX_ID_BYTES).contains(&text.len()).then(|| string(text)),
        // Treat 3.0 and 3 as the same label, because libraries such as pandas convert an integer column to floats if it
        // has missing values.
        Kind::FloatValue(number) if number == (number as i64) as f64 => Some(integer(number as i64)),
        kind @ (Kind::IntegerValue(_) | Kind::FloatValue(_) | Kind::BoolValue(_)) => {
            Some(AttributeValue { kind: Some(kind) })
        }
        _ => None,
    }
}

/// Returns a mislabeling score from 0 to 1, and the label with the most weight. Each vote is a neighbor's label and
/// similarity.
///
/// The score measures how much the best other label outweighs `current_label`. It is 0 if there is no label or no vote.
fn score_label<L: PartialEq + Copy>(current_label: Option<L>, votes: &[(L, f32)]) -> (f32, Option<L>) {
    // A vote's weight is the inverse cube of the neighbor's cosine distance.
    let weight = |(_, score): &(L, f32)| (1.0 + DISTANCE_OFFSET - score.min(1.0)).powi(-3);
    let total_weight: f32 = votes.iter().map(weight).sum();
    let share = |label: L| votes.iter().filter(|vote| vote.0 == label).map(weight).sum::<f32>() / total_weight;
    let best_label_except = |excluded_label: Option<L>| {
        let labels = votes
            .iter()
            .map(|(label, _)| *label)
            .filter(|label| Some(*label) != excluded_label);
        labels.max_by(|a, b| share(*a).total_cmp(&share(*b)))
    };

    let best_other_share = best_label_except(current_label).map_or(0.0, share) + SMOOTHING_SHARE;
    let score = match current_label {
        Some(label) if !votes.is_empty() => best_other_share / (best_other_share + share(label) + SMOOTHING_SHARE),
        _ => 0.0,
    };
    (score, best_label_except(None))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn near_neighbors_outvote_far_ones() {
        let votes = [
            ("shirt", 0.95),
            ("shirt", 0.9),
            ("hat", 0.6),
            ("hat", 0.6),
            ("hat", 0.6),
        ];
        let [(correct_label_score, _), (wrong_label_score, suggested_label)] =
            ["shirt", "hat"].map(|current_label| score_label(Some(current_label), &votes));
        assert!(
            correct_label_score < 0.05 && wrong_label_score > 0.95 && suggested_label == Some("shirt"),
            "{correct_label_score}, {wrong_label_score}"
        );
        assert_eq!(
            [score_label(None, &votes), score_label(Some("hat"), &[])],
            [(0.0, Some("shirt")), (0.0, None)]
        );
    }
}
