//! Labels that the neighbors contradict. The nearest labeled images vote, the nearer ones with more weight (Dudani, 1976).

use std::collections::HashMap;

use omma_common::filter::exists;
use omma_common::limits::MAX_ID_BYTES;
use omma_common::schema::{FieldView, stored, values};
use omma_proto::attributes::{float, integer, string};
use omma_proto::v1::attribute_value::Kind;
use omma_proto::v1::{AttributeValue, FieldKind};

use super::deriver::{Deriver, Draft, Input, Source, ValueFuture, attributes_of};

pub(super) const SOURCE: Source = Source {
    attributes: &["score", "label"],
    has_labels: true,
    ..Source::new("mislabeled", &Vote).addable(FieldKind::Attributes, "how much the nearest images contradict a label")
};

const NEIGHBORS: usize = 20;
/// The share of the votes that each label has in advance. Where the neighbors agree on nothing, the score stays near a half.
const PRIOR: f32 = 0.02;

struct Vote;

impl Deriver for Vote {
    fn input(&self) -> Input {
        Input::Neighbors
    }

    fn derive<'a>(&'a self, field: FieldView<'a>, image: &'a Draft) -> ValueFuture<'a> {
        Box::pin(async move {
            let near = image
                .neighbors(field, NEIGHBORS, Some(&exists(&field.label_attribute)))
                .await?;
            let (collection, id) = image.stored()?;
            let ids = near.iter().map(|hit| hit.id.clone()).chain([id.to_owned()]);
            let schema = stored::of(&collection.header);
            let mut labels = HashMap::new();
            for one in collection
                .get(ids.collect(), &Vec::from_iter(stored::filterable(&schema)))
                .await?
            {
                let value = values::filterable(&schema, &one.values).remove(&field.label_attribute);
                labels.extend(value.and_then(label).map(|label| (one.id, label)));
            }
            let votes = Vec::from_iter(near.iter().filter_map(|hit| Some((labels.get(&hit.id)?, hit.score))));
            let (score, likeliest) = judge(labels.get(id), &votes);
            Ok(attributes_of(field, [Some(float(score.into())), likeliest.cloned()]))
        })
    }
}

fn label(value: AttributeValue) -> Option<AttributeValue> {
    match value.kind? {
        Kind::StringListValue(list) => label(string(list.values.first()?)),
        Kind::StringValue(text) => (1..=MAX_ID_BYTES).contains(&text.len()).then(|| string(text)),
        // Tables turn integers into floats where a cell is empty.
        Kind::FloatValue(number) if number == (number as i64) as f64 => Some(integer(number as i64)),
        kind @ (Kind::IntegerValue(_) | Kind::FloatValue(_) | Kind::BoolValue(_)) => {
            Some(AttributeValue { kind: Some(kind) })
        }
        _ => None,
    }
}

/// How much the best other label outweighs the `own` one, from 0 to 1, and the label with the most weight. Each vote has the score of
/// its neighbor. Without a label or without votes, nothing is contradicted.
fn judge<L: PartialEq + Copy>(own: Option<L>, votes: &[(L, f32)]) -> (f32, Option<L>) {
    let weight = |(_, score): &(L, f32)| (1.01 - score.min(1.0)).powi(-3);
    let all: f32 = votes.iter().map(weight).sum();
    let share = |label: L| votes.iter().filter(|vote| vote.0 == label).map(weight).sum::<f32>() / all;
    let best = |except: Option<L>| {
        let labels = votes
            .iter()
            .map(|(label, _)| *label)
            .filter(|label| Some(*label) != except);
        labels.max_by(|a, b| share(*a).total_cmp(&share(*b)))
    };
    let other = best(own).map_or(0.0, share) + PRIOR;
    (
        own.filter(|_| !votes.is_empty())
            .map_or(0.0, |own| other / (other + share(own) + PRIOR)),
        best(None),
    )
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
        let [(right, _), (wrong, likelier)] = ["shirt", "hat"].map(|own| judge(Some(own), &votes));
        assert!(
            right < 0.05 && wrong > 0.95 && likelier == Some("shirt"),
            "{right}, {wrong}"
        );
        assert_eq!(
            [judge(None, &votes), judge(Some("hat"), &[])],
            [(0.0, Some("shirt")), (0.0, None)]
        );
    }
}
