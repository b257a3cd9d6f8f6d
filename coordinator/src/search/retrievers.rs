//! Makes retrievers and their fusion of what each field has made of a query. Pure.
//!
//! The scores of two models have different ranges. So each is divided by the span of its scale, as in [`super::terms`].

use bytes::Bytes;
use omma_common::plan::{self, fusion};
use omma_common::schema::FieldView;
use omma_proto::internal::v1::retriever::Kind;
use omma_proto::internal::v1::{Fusion, GroupQuery, Retriever, ScoreScale, Signal};

use super::Plan;
use super::encode::{Encoded, slowest};

/// The plan of a query, as far as its `encoded` terms decide it. There is at least one of them.
pub(super) fn of(encoded: &[Encoded], with_regions: bool) -> Plan {
    let notes = || encoded.iter().map(|one| &one.notes);
    let mut unknown_words = notes()
        .next()
        .map(|first| first.unknown_words.clone())
        .unwrap_or_default();
    // A word is unknown only if no model knows it.
    unknown_words.retain(|word| notes().all(|notes| notes.unknown_words.contains(word)));
    let timings = slowest(notes());
    let boost = notes().find_map(|notes| notes.boost.clone());

    let embedded: Vec<_> = encoded
        .iter()
        .filter_map(|one| Some((one, one.embedding.as_ref()?)))
        .collect();
    if let ([], Some(colors)) = (&embedded[..], &boost) {
        let query = plan::single(plan::condition(colors.clone()), 0);
        let scale = encoded.iter().find_map(|one| one.scale);
        return Plan {
            query,
            scale,
            unknown_words,
            timings,
            ..Plan::default()
        };
    }
    let (shares, scale) = shares(
        &embedded
            .iter()
            .map(|(one, _)| (one.weight, one.scale))
            .collect::<Vec<_>>(),
    );
    let mut query = GroupQuery::default();
    let mut fusion = Fusion::default();
    for ((one, embedding), weight) in embedded.into_iter().zip(shares) {
        let mut inputs = vec![fusion::whole(add_knn(&mut query, one.field, embedding))];
        let regions = one.field.regions_field().filter(|_| with_regions);
        inputs.extend(regions.map(|regions| fusion::of_regions(add_knn(&mut query, regions, embedding))));
        fusion.signals.push(Signal {
            weight,
            baseline: one.scale.map_or(0.0, |scale| scale.unrelated),
            inputs,
        });
    }
    fusion.boost = boost.is_some().then_some(query.retrievers.len() as u32);
    query.retrievers.extend(boost.map(plan::condition));
    Plan {
        query: GroupQuery {
            fusion: Some(fusion),
            ..query
        },
        scale,
        unknown_words,
        timings,
        ..Plan::default()
    }
}

/// The position of the retriever of a field's nearest images, which is added unless the query has it.
pub(super) fn add_knn(query: &mut GroupQuery, field: FieldView, embedding: &Bytes) -> usize {
    let is_it = |known: &Retriever| matches!(&known.kind, Some(Kind::Knn(knn)) if knn.field_id == field.id);
    query.retrievers.iter().position(is_it).unwrap_or_else(|| {
        query.retrievers.push(plan::knn(field.id, embedding.clone()));
        query.retrievers.len() - 1
    })
}

/// The share of each field in the fused score, by its weight and its scale. Also the scale of that score, if all have
/// one.
fn shares(fields: &[(f32, Option<ScoreScale>)]) -> (Vec<f32>, Option<ScoreScale>) {
    let scales: Option<Vec<ScoreScale>> = fields.iter().map(|(_, scale)| *scale).collect();
    let span = |at: usize| {
        scales
            .as_ref()
            .map_or(1.0, |scales| scales[at].match_threshold - scales[at].unrelated)
    };
    let factors: Vec<_> = fields
        .iter()
        .enumerate()
        .map(|(at, (weight, _))| weight / span(at))
        .collect();
    let sum: f32 = factors.iter().sum();
    let shares: Vec<_> = factors.iter().map(|factor| factor / sum).collect();
    let mean = |scales: &[ScoreScale], of: fn(&ScoreScale) -> f32| {
        scales.iter().zip(&shares).map(|(own, share)| share * of(own)).sum()
    };
    let scale = scales.map(|all| ScoreScale {
        unrelated: mean(&all, |own| own.unrelated),
        match_threshold: mean(&all, |own| own.match_threshold),
    });
    (shares, scale)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_weights_count_equally_whatever_the_range_of_the_scores() {
        let wide = ScoreScale {
            unrelated: 0.0,
            match_threshold: 0.75,
        };
        let narrow = ScoreScale {
            unrelated: 0.5,
            match_threshold: 0.75,
        };
        let (calibrated, scale) = shares(&[(1.0, Some(wide)), (1.0, Some(narrow))]);
        assert_eq!(
            calibrated
                .iter()
                .map(|share| (share * 100.0).round())
                .collect::<Vec<_>>(),
            [25.0, 75.0]
        );
        assert!((scale.unwrap().unrelated - 0.375).abs() < 1e-6);
        assert_eq!(shares(&[(1.0, Some(wide)), (1.0, None)]), (vec![0.5, 0.5], None));
        assert_eq!(shares(&[(3.0, Some(narrow))]), (vec![1.0], Some(narrow)));
    }
}
