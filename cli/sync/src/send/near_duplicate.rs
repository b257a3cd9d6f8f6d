//! Tells a new version of a picture from another picture.

use bytes::Bytes;
use omma_client::proto::{Collection, Hit, Query};
use omma_client::{ClientError, Omma, SearchOptions, query};
use omma_common::schema::Schema;

use crate::error::is_unavailable;

/// Least score of a picture that was recompressed, brightened, or cropped a little. Relevance alone cannot tell: for a model
/// whose scores spread widely, it is near 1 for other pictures of the same things, too.
const MIN_SCORE: f32 = 0.85;
/// The relevance of that score with the built-in model. It raises the limit for models whose scores are all high.
const MIN_RELEVANCE: f32 = 0.967;
/// Hits among which the old version is looked for.
const HITS: u32 = 100;

/// Whether a picture looks like the one that the collection has under this id.
pub(super) async fn is_near_duplicate(
    omma: &Omma,
    collection: &str,
    id: &str,
    picture: Bytes,
) -> Result<bool, ClientError> {
    let vector = surest_model(&omma.get_collection(collection).await?).map(|name| (name, 1.0));
    let query = Query {
        without_regions: true,
        ..query::using(query::picture(picture, HITS), vector)
    };
    match omma.search(collection, query, &SearchOptions::default()).await {
        Ok(answer) => Ok(answer.hits.iter().any(|hit| hit.id == id && is_version(hit))),
        Err(error) if is_unavailable(&error) => Err(error),
        // The picture is damaged, or the key does not permit searches.
        Err(_) => Ok(false),
    }
}

/// The field of the model that has seen most images; of several, the default. The default may have no model, or may not
/// have seen the old version yet.
fn surest_model(collection: &Collection) -> Option<String> {
    let with_models = Schema::from(collection)
        .added()
        .filter(|field| field.is_vector() && field.has_model());
    with_models
        .max_by_key(|field| (field.image_count(), field.name == collection.default_field))
        .map(|field| field.name.clone())
}

fn is_version(hit: &Hit) -> bool {
    hit.score >= MIN_SCORE && hit.relevance.is_none_or(|relevance| relevance >= MIN_RELEVANCE)
}

#[cfg(test)]
mod tests {
    use omma_client::proto::{Field, FieldKind};

    use super::*;

    #[test]
    fn versions_are_compared_by_a_model_that_has_seen_them() {
        let fields = [
            ("own", "supplied", 9),
            ("a", "model", 9),
            ("b", "model", 9),
            ("slow", "model", 8),
        ]
        .map(|(name, source, n)| Field {
            name: name.into(),
            source: source.into(),
            kind: FieldKind::Vector.into(),
            image_count: Some(n),
            ..Field::default()
        });
        for (default, surest) in [("a", "a"), ("own", "b"), ("slow", "b")] {
            let fields = fields.to_vec();
            let default_field = default.into();
            assert_eq!(
                surest_model(&Collection {
                    fields,
                    default_field,
                    ..Collection::default()
                })
                .unwrap(),
                surest
            );
        }
    }

    #[test]
    fn a_version_needs_a_high_score_and_any_relevance_must_agree() {
        let is_version = |score, relevance| {
            is_version(&Hit {
                score,
                relevance,
                ..Hit::default()
            })
        };
        assert!(is_version(0.92, Some(0.97)) && !is_version(0.87, Some(0.94)) && !is_version(0.8, Some(0.98)));
        assert!(is_version(0.87, None) && !is_version(0.8, None));
    }
}
