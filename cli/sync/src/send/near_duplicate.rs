//! Distinguishes an edited version of an image from an unrelated image.

use bytes::Bytes;
use omma_client::proto::{Collection, Hit, Query};
use omma_client::{ClientError, Omma, SearchOptions, query};
use omma_common::schema::Schema;

use crate::error::is_unavailable;

/// The minimum similarity score between an image and a version that was recompressed, brightened or slightly cropped.
const MIN_SCORE: f32 = 0.85;
/// The minimum relevance, which is the score calibrated per model to the range 0 to 1. With the built-in model, it
/// corresponds to [`MIN_SCORE`].
///
/// Both thresholds must be met. Some models give high scores to all images, and others give a relevance near 1 to
/// different photos of the same object.
const MIN_RELEVANCE: f32 = 0.967;
/// The number of search hits in which to look for the old version.
const SEARCH_LIMIT: u32 = 100;

/// Returns whether `content` is a near-duplicate of the image stored under `id`.
pub(super) async fn is_near_duplicate(
    omma: &Omma,
    collection: &str,
    id: &str,
    content: Bytes,
) -> Result<bool, ClientError> {
    // Search a single embedding field, with a weight of 1.
    let weighted_field = most_complete_field(&omma.get_collection(collection).await?).map(|name| (name, 1.0));
    let query = Query {
        // Compare whole images only, and ignore the embeddings of their cropped regions.
        without_regions: true,
        ..query::with_fields(query::image(content, SEARCH_LIMIT), weighted_field)
    };
    match omma.search(collection, query, &SearchOptions::default()).await {
        Ok(response) => Ok(response.hits.iter().any(|hit| hit.id == id && is_edited_version(hit))),
        Err(error) if is_unavailable(&error) => Err(error),
        // The image is damaged, or the API key has no permission to search.
        Err(_) => Ok(false),
    }
}

/// Among the vector fields that the server computes with a model, returns the one that covers the most images. The
/// collection's default field wins a tie. The default field is not always suitable: it may still be backfilling, or it
/// may hold client-supplied embeddings, in which case the server has no model to embed the query image.
fn most_complete_field(collection: &Collection) -> Option<String> {
    let model_fields = Schema::from(collection)
        .user_fields()
        .filter(|field| field.is_vector() && field.has_model());
    model_fields
        .max_by_key(|field| (field.image_count(), field.name == collection.default_field))
        .map(|field| field.name.clone())
}

fn is_edited_version(hit: &Hit) -> bool {
    hit.score >= MIN_SCORE && hit.relevance.is_none_or(|relevance| relevance >= MIN_RELEVANCE)
}

#[cfg(test)]
mod tests {
    use omma_client::proto::{Field, FieldKind};

    use super::*;

    #[test]
    fn uses_the_field_that_covers_the_most_images() {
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
        for (default, expected) in [("a", "a"), ("own", "b"), ("slow", "b")] {
            let fields = fields.to_vec();
            let default_field = default.into();
            assert_eq!(
                most_complete_field(&Collection {
                    fields,
                    default_field,
                    ..Collection::default()
                })
                .unwrap(),
                expected
            );
        }
    }

    #[test]
    fn edited_version_needs_high_score_and_relevance() {
        let is_edited_version = |score, relevance| {
            is_edited_version(&Hit {
                score,
                relevance,
                ..Hit::default()
            })
        };
        assert!(
            is_edited_version(0.92, Some(0.97))
                && !is_edited_version(0.87, Some(0.94))
                && !is_edited_version(0.8, Some(0.98))
        );
        assert!(is_edited_version(0.87, None) && !is_edited_version(0.8, None));
    }
}
