//! Looks up kept copies in one shard group.
//!
//! A duplicate that a user has hidden refers to its *kept copy*, the image that is shown instead. The reference is a
//! *content key*, a 64-bit hash of the kept copy's content. A read hides the duplicate only if the same read can find
//! the kept copy. [`omma_cluster::duplicates::hidden`] combines the responses of all shard groups.

use std::collections::BTreeSet;

use omma_cluster::duplicates::namespaces::is_namespaced_key;
use omma_cluster::duplicates::state::{self, CONTENT_KEY_ATTRIBUTE, GROUP_ATTRIBUTE, KEPT_COPY_ATTRIBUTE};
use omma_cluster::schema::built_in::DUPLICATES;
use omma_cluster::slot::slot_set;
use omma_cluster::uid::HasUid;
use omma_common::file_attributes::MISSING_FLAG;
use omma_common::filter::{all_of, equals, exists};
use omma_common::ids::FieldId;
use omma_engine::StateError;
use omma_engine::images::{Expiry, FilterEvaluator, ImageState, ReadSnapshot, count_images_with_field};
use omma_index::attributes::{AttributeIndex, Selection};
use omma_proto::attributes::boolean;
use omma_proto_internal::v1::{
    ContentKeys, GetKeptCopiesRequest, GetKeptCopiesResponse, GroupRequestHeader, KeywordQuery,
};

/// The lowest keyword score that counts as a match: a little less than half of the query. A hidden image is shown if it
/// matches a query word that its kept copy lacks, and one word of a long sentence should not be enough for that.
const MIN_KEYWORD_SCORE: f32 = 0.15;

/// The members of duplicate groups that satisfy a request.
struct MatchingDuplicates {
    /// The images that are marked as hidden.
    hidden: Selection,
    /// The images that can be shown in place of hidden images.
    kept: Selection,
}

/// Returns the content keys that this shard group's hidden images refer to, and the content keys of its kept copies.
///
/// The first entry of the response's `selections` covers all images that satisfy the request's filter. For a keyword
/// search, one more entry follows for each query term, and covers only the images that match that term.
///
/// # Errors
/// Fails if the group does not serve all requested slots (hash partitions of the image IDs), if the collection is
/// dropped, or if the store cannot be read.
pub(crate) fn find(
    state: &ImageState,
    header: &GroupRequestHeader,
    request: &GetKeptCopiesRequest,
) -> Result<GetKeptCopiesResponse, StateError> {
    let expiry = Expiry::from_header(header);
    let slots = slot_set(&request.slots);
    let (snapshot, (members, mut selections)) = state.snapshot_and_select(header.uid(), Some(&slots), |evaluator| {
        let members = MatchingDuplicates::select(evaluator, request, expiry.as_ref());
        let mut selections = vec![members.content_keys(evaluator.index)];
        if let Some(keywords) = &request.keywords {
            selections.extend(members.content_keys_by_term(evaluator.index, keywords));
        }
        (members, selections)
    })?;

    // A vector search can find a kept copy only if it has a value in one of the searched fields.
    if !all_images_have_one_of(&snapshot, &request.field_ids) {
        selections[0].kept = content_keys_of_images_with_a_value(&snapshot, &members.kept, &request.field_ids)?;
    }
    // A group from before the collection had namespaces may hide one owner's image in favor of another's.
    if header.namespaced {
        for keys in &mut selections {
            keys.kept.retain(|key| is_namespaced_key(*key));
        }
    }
    Ok(GetKeptCopiesResponse { selections })
}

impl MatchingDuplicates {
    fn select(evaluator: FilterEvaluator, request: &GetKeptCopiesRequest, expiry: Option<&Expiry>) -> Self {
        let filter = all_of(request.filter.iter().cloned().chain([exists(GROUP_ATTRIBUTE)]));
        let mut members = evaluator.select(&filter, expiry);
        if let Some(excluded_keywords) = &request.excluded_keywords {
            members.remove_all(&evaluator.index.select_any_term(excluded_keywords, Some(&members)));
        }
        if let Some(required_keywords) = &request.required_keywords {
            members = evaluator.index.select_all_terms(required_keywords, Some(&members));
        }
        let hidden = evaluator.select_within(&exists(KEPT_COPY_ATTRIBUTE), Some(&members));

        let mut kept = members;
        kept.remove_all(&hidden);
        kept.remove_all(&evaluator.select_within(&equals(MISSING_FLAG, boolean(true)), Some(&kept)));
        Self { hidden, kept }
    }

    /// Returns the content keys that the hidden members refer to, and the content keys of the kept members.
    fn content_keys(&self, index: &AttributeIndex) -> ContentKeys {
        ContentKeys {
            referenced: index.distinct_integers(KEPT_COPY_ATTRIBUTE, &self.hidden),
            kept: index.distinct_integers(CONTENT_KEY_ATTRIBUTE, &self.kept),
        }
    }

    /// For each term of a query, returns the content keys of the members that match the term. A hidden image counts
    /// only if it also matches the query as a whole.
    fn content_keys_by_term(&self, index: &AttributeIndex, query: &KeywordQuery) -> Vec<ContentKeys> {
        let hidden = index
            .keyword_scores(query, Some(&self.hidden))
            .select(MIN_KEYWORD_SCORE..);

        let mut candidates = self.kept.clone();
        candidates.insert_all(&hidden);

        let mut selections = Vec::new();
        for (term, images_with_term) in query.terms.iter().zip(index.select_each_term(query, Some(&candidates))) {
            // An optional term only rewards word order, which is no reason to show a hidden image.
            if term.is_optional {
                selections.push(ContentKeys::default());
                continue;
            }
            let members = Self {
                hidden: hidden.intersection(&images_with_term),
                kept: self.kept.intersection(&images_with_term),
            };
            selections.push(members.content_keys(index));
        }
        selections
    }
}

/// Whether `fields` is empty, or includes a field for which every image has a value.
fn all_images_have_one_of(snapshot: &ReadSnapshot, fields: &[FieldId]) -> bool {
    let collection = snapshot.collection();
    let is_complete = |field: &FieldId| count_images_with_field(collection, *field) >= collection.image_count;
    fields.is_empty() || fields.iter().any(is_complete)
}

/// Returns the sorted content keys of the `images` that have a value in at least one of the `fields`.
fn content_keys_of_images_with_a_value(
    snapshot: &ReadSnapshot,
    images: &Selection,
    fields: &[FieldId],
) -> Result<Vec<i64>, StateError> {
    let mut keys = BTreeSet::new();
    for doc in images.keys() {
        if snapshot.values(doc, fields)?.is_empty() {
            continue;
        }
        if let Some(membership) = state::read(&snapshot.values(doc, &[DUPLICATES])?).membership {
            keys.insert(membership.content_key);
        }
    }
    Ok(keys.into_iter().collect())
}
