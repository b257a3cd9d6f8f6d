//! Chooses the fields that a query compares. Pure.

use std::ops::RangeInclusive;

use omma_common::error::ApiError;
use omma_common::limits::MAX_VECTOR_FIELDS;
use omma_common::schema::FieldView;
use omma_proto::v1::WeightedField;
use omma_proto::v1::weighted_target::Target;

use crate::cluster_map::Collection;
use crate::validate::{self, QueryTerm};

const WEIGHTS: RangeInclusive<f32> = 0.001..=100.0;

/// The fields with their weights; at least one. They are in the order of the schema, so that the order in which a query
/// has `named` them changes nothing. `path` is the query's place in the request.
pub(super) fn choose<'a>(
    path: &str,
    collection: &'a Collection,
    named: &[WeightedField],
    terms: &[QueryTerm],
    takes_words: impl Fn(FieldView) -> bool,
) -> Result<Vec<(FieldView<'a>, f32)>, ApiError> {
    let can_encode = |field: FieldView| {
        terms.iter().all(|term| match term.target {
            Target::Text(_) => field.has_model() && takes_words(field),
            // A part of a picture is looked for among regions, which a projection does not have.
            _ if term.crop.is_some() => field.has_model(),
            Target::Image(_) => field.base().has_model(),
            Target::Embedding(_) | Target::ImageId(_) => true,
        })
    };
    let path = format!("{path}.fields");
    let embedding = terms.iter().find(|term| matches!(term.target, Target::Embedding(_)));
    if named.is_empty() {
        let default = collection.default_field(&path)?;
        if let Some(term) = embedding {
            let own = collection.embedding_field(&term.path)?;
            return Ok(vec![(
                if default.base().id == own.id && can_encode(default) {
                    default
                } else {
                    own
                },
                1.0,
            )]);
        }
        let ready = collection
            .schema()
            .added()
            .rev()
            .filter(|field| field.is_vector() && field.is_ready());
        // If none can, the default's error says why.
        return Ok(vec![(
            std::iter::once(default)
                .chain(ready)
                .find(|field| can_encode(*field))
                .unwrap_or(default),
            1.0,
        )]);
    }
    let mut chosen = weighted(&path, collection, named)?;
    if embedding.is_some() && chosen.iter().any(|(field, _)| field.base().id != chosen[0].0.base().id) {
        return Err(ApiError::field(
            path,
            "must name one field only: an embedding belongs to one vector space",
        ));
    }
    let can_any = |fields: &[(FieldView, f32)]| fields.iter().any(|(field, _)| can_encode(*field));
    if !can_any(&chosen) {
        // What a projection cannot take goes to its input. If that cannot either, its error says why.
        chosen.iter_mut().for_each(|(field, _)| *field = field.base());
    }
    if can_any(&chosen) {
        chosen.retain(|(field, _)| can_encode(*field));
    }
    chosen.sort_by_key(|(field, _)| field.id);
    chosen.dedup_by_key(|(field, _)| field.id);
    Ok(chosen)
}

fn weighted<'a>(
    path: &str,
    collection: &'a Collection,
    named: &[WeightedField],
) -> Result<Vec<(FieldView<'a>, f32)>, ApiError> {
    validate::count(path, named.len(), "fields", MAX_VECTOR_FIELDS)?;
    let check = |(i, WeightedField { name, weight }): (usize, &WeightedField)| {
        let name_path = format!("{path}[{i}].name");
        let weight = weight.unwrap_or(1.0);
        validate::collection_name(&name_path, name)?;
        if named[..i].iter().any(|earlier| earlier.name == *name) {
            return Err(ApiError::field(name_path, "is there twice"));
        }
        if !WEIGHTS.contains(&weight) {
            let problem = format!("is {weight}; {} to {} are allowed", WEIGHTS.start(), WEIGHTS.end());
            return Err(ApiError::field(format!("{path}[{i}].weight"), problem));
        }
        Ok((collection.vector(&name_path, name)?, weight))
    };
    named.iter().enumerate().map(check).collect()
}

#[cfg(test)]
mod tests {
    use omma_common::schema::source;
    use omma_proto::v1::{Embedding, Field, FieldKind, FieldState};

    use super::*;

    /// The default takes no words, and the newest one is still being backfilled.
    fn chosen(named: &[&str], target: Target) -> Result<String, String> {
        let field = |id, name: &str, source: &str, state: FieldState| Field {
            id,
            name: name.into(),
            source: source.into(),
            kind: FieldKind::Vector.into(),
            state: state.into(),
            ..Default::default()
        };
        let mut collection = Collection::default();
        (collection.entry.default_field, collection.entry.embedding_field) = ("pictures".into(), "own".into());
        collection.entry.fields = vec![
            field(16, "own", source::SUPPLIED, FieldState::Ready),
            field(17, "words", source::MODEL, FieldState::Ready),
            field(18, "pictures", source::MODEL, FieldState::Ready),
            field(19, "new", source::MODEL, FieldState::Backfilling),
        ];
        let named: Vec<_> = named
            .iter()
            .map(|name| WeightedField {
                name: (*name).into(),
                weight: None,
            })
            .collect();
        let terms = [QueryTerm {
            path: "query".into(),
            weight: 1.0,
            target,
            crop: None,
        }];
        let chosen =
            choose("query", &collection, &named, &terms, |field| field.name != "pictures").map_err(|e| e.message)?;
        Ok(chosen
            .iter()
            .map(|(field, _)| field.name.as_str())
            .collect::<Vec<_>>()
            .join(" "))
    }

    #[test]
    fn each_target_goes_to_the_fields_that_can_take_it() {
        let text = || Target::Text("cat".into());
        let picture = || Target::Image(Default::default());
        let embedding = || Target::Embedding(Embedding::default());
        assert_eq!(chosen(&[], picture()).unwrap(), "pictures");
        assert_eq!(chosen(&[], text()).unwrap(), "words");
        assert_eq!(chosen(&[], embedding()).unwrap(), "own");
        assert_eq!(chosen(&["own", "pictures", "new"], picture()).unwrap(), "pictures new");
        assert_eq!(chosen(&["own", "pictures", "new"], text()).unwrap(), "new");
        assert_eq!(chosen(&["new", "own"], Target::ImageId("a".into())).unwrap(), "own new");
        assert!(
            chosen(&["own", "new"], embedding())
                .unwrap_err()
                .contains("one field only")
        );
        assert!(chosen(&["new", "new"], text()).unwrap_err().contains("twice"));
        assert!(
            chosen(&["old"], text())
                .unwrap_err()
                .contains("own, words, pictures, new")
        );
    }
}
