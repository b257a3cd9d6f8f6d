//! Chooses the named vectors of a query, and joins what it asks of each into one query. Pure.
//!
//! The scores of two models have different ranges. So each is divided by the span of its scale, as in [`super::mixture`].

use omma_common::error::ApiError;
use omma_common::limits::MAX_VECTORS;
use omma_proto::internal::v1::{ScoreScale, VectorQuery};
use omma_proto::v1::weighted_target::Target;
use omma_proto::v1::{NamedVector, VectorState, WeightedVector};

use super::validate::{self, QueryTerm};
use crate::cluster_map::Collection;
use crate::scatter::merge::EncodedQuery;

const WEIGHTS: std::ops::RangeInclusive<f32> = 0.001..=100.0;

/// The vectors that a query compares, with their weights; at least one. `path` is the query's field.
pub(super) fn choose<'a>(
    path: &str,
    collection: &'a Collection,
    named: &[WeightedVector],
    parts: &[QueryTerm],
    takes_words: impl Fn(&NamedVector) -> bool,
) -> Result<Vec<(&'a NamedVector, f32)>, ApiError> {
    let can_encode = |vector: &NamedVector| {
        parts.iter().all(|part| match part.target {
            Target::Text(_) => !vector.model.is_empty() && takes_words(vector),
            // A part of a picture is looked for among regions, which a projection does not have.
            _ if part.crop.is_some() => !vector.model.is_empty(),
            Target::Picture(_) => !collection.source_of(vector).model.is_empty(),
            Target::Embedding(_) | Target::ImageId(_) => true,
        })
    };
    let (field, embedding) =
        (format!("{path}.vectors"), parts.iter().find(|part| matches!(part.target, Target::Embedding(_))));
    if named.is_empty() {
        let default = collection.vector(&field, &collection.entry.default_vector)?;
        if let Some(part) = embedding {
            let first = collection.first_vector(&part.field)?;
            let is_learned = collection.source_of(default).id == first.id && can_encode(default);
            return Ok(vec![(if is_learned { default } else { first }, 1.0)]);
        }
        let ready = collection.entry.vectors.iter().rev().filter(|v| v.state() == VectorState::Ready && !v.regions);
        // If none can, the default's error says why.
        return Ok(vec![(std::iter::once(default).chain(ready).find(|v| can_encode(v)).unwrap_or(default), 1.0)]);
    }
    let mut chosen = weighted(&field, collection, named)?;
    if embedding.is_some() && chosen.len() > 1 {
        return Err(ApiError::field(field, "must name one vector only: an embedding belongs to one vector space"));
    }
    if chosen.iter().any(|(vector, _)| can_encode(vector)) {
        chosen.retain(|(vector, _)| can_encode(vector));
    }
    Ok(chosen)
}

fn weighted<'a>(
    field: &str,
    collection: &'a Collection,
    named: &[WeightedVector],
) -> Result<Vec<(&'a NamedVector, f32)>, ApiError> {
    validate::count(field, named.len(), "vectors", MAX_VECTORS)?;
    let check = |(i, WeightedVector { name, weight }): (usize, &WeightedVector)| {
        let (name_field, weight) = (format!("{field}[{i}].name"), weight.unwrap_or(1.0));
        validate::collection_name(&name_field, name)?;
        if named[..i].iter().any(|earlier| earlier.name == *name) {
            return Err(ApiError::field(name_field, "is there twice"));
        }
        if !WEIGHTS.contains(&weight) {
            let problem = format!("is {weight}; {} to {} are allowed", WEIGHTS.start(), WEIGHTS.end());
            return Err(ApiError::field(format!("{field}[{i}].weight"), problem));
        }
        Ok((collection.whole_vector(&name_field, name)?, weight))
    };
    named.iter().enumerate().map(check).collect()
}

/// Joins queries of one vector each, by their weights. The result has a scale if all of them have one.
pub(super) fn join(mut queries: Vec<(EncodedQuery, f32)>) -> EncodedQuery {
    if queries.len() <= 1 {
        return queries.pop().unwrap_or_default().0;
    }
    let is_calibrated = queries.iter().all(|(query, _)| query.scale.is_some());
    let factor = |(query, weight): &(EncodedQuery, f32)| match query.scale.filter(|_| is_calibrated) {
        Some(scale) => weight / (scale.alike - scale.unrelated),
        None => *weight,
    };
    let (sum, mut whole, mut scale) =
        (queries.iter().map(factor).sum::<f32>(), EncodedQuery::default(), ScoreScale::default());
    for weighted in queries {
        let (share, query) = (factor(&weighted) / sum, weighted.0);
        let own = query.scale.unwrap_or_default();
        scale =
            ScoreScale { unrelated: scale.unrelated + share * own.unrelated, alike: scale.alike + share * own.alike };
        whole.vectors.extend(query.vectors.into_iter().map(|vector| VectorQuery { weight: share, ..vector }));
        whole.names.extend(query.names);
        // A word is unknown only if no model knows it.
        match whole.names.len() {
            1 => whole.unknown_words = query.unknown_words,
            _ => whole.unknown_words.retain(|word| query.unknown_words.contains(word)),
        }
        whole.preferred = whole.preferred.or(query.preferred);
        whole.without = query.without;
        whole.thumbnail = query.thumbnail;
        whole.timings = std::cmp::max_by_key(whole.timings, query.timings, |t| t.encode.map(|t| (t.seconds, t.nanos)));
    }
    EncodedQuery { scale: Some(scale).filter(|_| is_calibrated), ..whole }
}

#[cfg(test)]
mod tests {
    use omma_proto::v1::Embedding;

    use super::*;

    /// The default takes no words, and the newest one is still filling.
    fn chosen(named: &[&str], target: Target) -> Result<String, String> {
        let vector = |id, name: &str, model: &str, state: VectorState| NamedVector {
            id,
            name: name.into(),
            model: model.into(),
            state: state.into(),
            ..Default::default()
        };
        let mut collection = Collection::default();
        collection.entry.default_vector = "pictures".into();
        collection.entry.vectors = vec![
            vector(1, "own", "", VectorState::Ready),
            vector(2, "words", "a", VectorState::Ready),
            vector(3, "pictures", "b", VectorState::Ready),
            vector(4, "new", "c", VectorState::Filling),
        ];
        let named: Vec<_> = named.iter().map(|name| WeightedVector { name: (*name).into(), weight: None }).collect();
        let parts = [QueryTerm { field: "query".into(), weight: 1.0, target, crop: None }];
        let chosen =
            choose("query", &collection, &named, &parts, |vector| vector.name != "pictures").map_err(|e| e.message)?;
        Ok(chosen.iter().map(|(vector, _)| vector.name.as_str()).collect::<Vec<_>>().join(" "))
    }

    #[test]
    fn each_target_goes_to_the_vectors_that_can_take_it() {
        let (text, picture) = (|| Target::Text("cat".into()), || Target::Picture(Default::default()));
        let embedding = || Target::Embedding(Embedding::default());
        assert_eq!(chosen(&[], picture()).unwrap(), "pictures");
        assert_eq!(chosen(&[], text()).unwrap(), "words");
        assert_eq!(chosen(&[], embedding()).unwrap(), "own");
        assert_eq!(chosen(&["own", "pictures", "new"], picture()).unwrap(), "pictures new");
        assert_eq!(chosen(&["own", "pictures", "new"], text()).unwrap(), "new");
        assert_eq!(chosen(&["own", "new"], Target::ImageId("a".into())).unwrap(), "own new");
        assert!(chosen(&["own", "new"], embedding()).unwrap_err().contains("one vector only"));
        assert!(chosen(&["new", "new"], text()).unwrap_err().contains("twice"));
        assert!(chosen(&["old"], text()).unwrap_err().contains("own, words, pictures, new"));
    }

    #[test]
    fn equal_weights_count_equally_whatever_the_range_of_the_scores() {
        let query = |scale| (EncodedQuery { vectors: vec![VectorQuery::default()], scale, ..Default::default() }, 1.0);
        let (wide, narrow) = (ScoreScale { unrelated: 0.0, alike: 0.75 }, ScoreScale { unrelated: 0.5, alike: 0.75 });
        let weights = |query: &EncodedQuery| {
            query.vectors.iter().map(|vector| (vector.weight * 100.0).round()).collect::<Vec<_>>()
        };
        let joined = join(vec![query(Some(wide)), query(Some(narrow))]);
        assert_eq!(weights(&joined), [25.0, 75.0]);
        assert!((joined.scale.unwrap().unrelated - 0.375).abs() < 1e-6);
        let plain = join(vec![query(Some(wide)), query(None)]);
        assert_eq!((weights(&plain), plain.scale), (vec![50.0, 50.0], None));
    }
}
