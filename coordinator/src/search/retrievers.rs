//! Builds the vector retrievers of a query, and the fusion of their scores.
//!
//! The fused score is a weighted sum with one term, called a signal, for each vector field. Different models have
//! different score ranges, so each model has a *scale* of two scores: the typical score of an unrelated image, and the
//! lowest score that counts as a match. The model's scores are divided by the difference of the two, called the *span*.

use bytes::Bytes;
use omma_cluster::plan::{self, fusion};
use omma_cluster::schema::FieldView;
use omma_proto_internal::v1::retriever::Kind;
use omma_proto_internal::v1::{Fusion, GroupQuery, Retriever, ScoreScale, Signal};

use super::Plan;
use super::encode::{EncodedQuery, slowest_timings};

/// Builds the plan for semantic search. `encodings` holds the query as embedded by the model of each searched field,
/// and must not be empty.
///
/// If `with_regions` is set, the plan also searches regions: parts of the stored images that have their own embeddings.
pub(super) fn semantic_plan(encodings: &[EncodedQuery], with_regions: bool) -> Plan {
    let details = || encodings.iter().map(|encoding| &encoding.details);
    let mut unknown_words = details()
        .next()
        .map(|first| first.unknown_words.clone())
        .unwrap_or_default();
    // A word is unknown only if no model knows it.
    unknown_words.retain(|word| details().all(|details| details.unknown_words.contains(word)));
    let timings = slowest_timings(details());
    // The text encoder may turn color words, such as "red", into a filter. Images that match this filter rank higher.
    let color_filter = details().find_map(|details| details.color_condition.clone());

    let embeddings: Vec<_> = encodings
        .iter()
        .filter_map(|encoding| Some((encoding, encoding.embedding.as_ref()?)))
        .collect();
    // A query that consists only of colors has no embedding, so the color filter is its only retriever.
    if embeddings.is_empty()
        && let Some(colors) = &color_filter
    {
        let query = plan::single_retriever_query(plan::filter_retriever(colors.clone()), Plan::UNSET_LIMIT);
        let scale = encodings.iter().find_map(|encoding| encoding.scale);
        return Plan {
            query,
            scale,
            unknown_words,
            timings,
            ..Plan::default()
        };
    }

    let fields: Vec<_> = embeddings
        .iter()
        .map(|(encoding, _)| (encoding.weight, encoding.scale))
        .collect();
    let (weights, scale) = fusion_weights(&fields);
    let mut query = GroupQuery::default();
    let mut fusion = Fusion::default();
    for ((encoding, embedding), weight) in embeddings.into_iter().zip(weights) {
        let mut inputs = vec![fusion::whole_image_input(add_knn(
            &mut query,
            encoding.field,
            embedding,
        ))];
        if with_regions && let Some(regions) = encoding.field.regions_field() {
            inputs.push(fusion::region_input(add_knn(&mut query, regions, embedding)));
        }
        fusion.signals.push(Signal {
            weight,
            baseline: encoding.scale.map_or(0.0, |scale| scale.unrelated_score),
            inputs,
        });
    }
    if let Some(color_filter) = color_filter {
        let color_retriever_index = query.retrievers.len() as u32;
        query.retrievers.push(plan::filter_retriever(color_filter));
        // `Fusion` refers to the color condition by the index of its retriever.
        fusion.soft_constraint = Some(color_retriever_index);
    }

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

/// Adds a k-NN retriever for `field` unless the query already has one, and returns its position.
pub(super) fn add_knn(query: &mut GroupQuery, field: FieldView, embedding: &Bytes) -> usize {
    let is_for_field =
        |retriever: &Retriever| matches!(&retriever.kind, Some(Kind::Knn(knn)) if knn.field_id == field.id);
    query.retrievers.iter().position(is_for_field).unwrap_or_else(|| {
        query.retrievers.push(plan::knn_retriever(field.id, embedding.clone()));
        query.retrievers.len() - 1
    })
}

/// Returns the normalized weight of each field in the fused score, given its requested weight and its scale. Also
/// returns the scale of the fused score if every field has a scale.
fn fusion_weights(fields: &[(f32, Option<ScoreScale>)]) -> (Vec<f32>, Option<ScoreScale>) {
    let scales: Option<Vec<ScoreScale>> = fields.iter().map(|(_, scale)| *scale).collect();
    let span = |index: usize| {
        scales.as_ref().map_or(1.0, |scales| {
            scales[index].match_threshold - scales[index].unrelated_score
        })
    };
    let factors: Vec<_> = fields
        .iter()
        .enumerate()
        .map(|(index, (weight, _))| weight / span(index))
        .collect();
    let sum: f32 = factors.iter().sum();
    let weights: Vec<_> = factors.iter().map(|factor| factor / sum).collect();

    let weighted_mean = |scales: &[ScoreScale], component: fn(&ScoreScale) -> f32| {
        scales
            .iter()
            .zip(&weights)
            .map(|(scale, weight)| weight * component(scale))
            .sum()
    };
    let scale = scales.map(|scales| ScoreScale {
        unrelated_score: weighted_mean(&scales, |scale| scale.unrelated_score),
        match_threshold: weighted_mean(&scales, |scale| scale.match_threshold),
    });
    (weights, scale)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_weights_count_equally_whatever_the_range_of_the_scores() {
        let wide = ScoreScale {
            unrelated_score: 0.0,
            match_threshold: 0.75,
        };
        let narrow = ScoreScale {
            unrelated_score: 0.5,
            match_threshold: 0.75,
        };
        let (weights, scale) = fusion_weights(&[(1.0, Some(wide)), (1.0, Some(narrow))]);
        assert_eq!(
            weights
                .iter()
                .map(|weight| (weight * 100.0).round())
                .collect::<Vec<_>>(),
            [25.0, 75.0]
        );
        assert!((scale.unwrap().unrelated_score - 0.375).abs() < 1e-6);
        assert_eq!(
            fusion_weights(&[(1.0, Some(wide)), (1.0, None)]),
            (vec![0.5, 0.5], None)
        );
        assert_eq!(fusion_weights(&[(3.0, Some(narrow))]), (vec![1.0], Some(narrow)));
    }
}
