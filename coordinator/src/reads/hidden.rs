//! Resolves filter conditions on hidden duplicates.
//!
//! When duplicates are hidden, one image (the kept copy) stays visible, and the others are marked as hidden. A marked
//! image whose kept copy no longer exists is an orphan, and must be visible again. The kept copy can be in any shard
//! group, so the coordinator has to find the orphans. See [`omma_cluster::duplicates::hidden`].

use omma_cluster::duplicates::hidden::{OrphanedKeys, hidden_conditions, mentions_hidden};
use omma_cluster::duplicates::state::{CONTENT_KEY_ATTRIBUTE, HIDDEN_ATTRIBUTE, KEPT_COPY_ATTRIBUTE};
use omma_cluster::file_parts::without_condition;
use omma_common::error::ApiError;
use omma_common::filter::{all_of, any_of, exists, is_in};
use omma_common::limits::MAX_FILTER_VALUES;
use omma_proto::attributes::integer;
use omma_proto::v1::Filter;
use omma_proto::v1::filter::Condition;
use omma_proto_internal::v1::{GetKeptCopiesRequest, ListGroupRequest};

use crate::router::GroupReader;

/// Rewrites the filter of a read, so that its conditions on the hidden mark match only images that have a kept copy.
///
/// `requirements` holds the other restrictions of the read, such as an ID prefix or the keywords of a search. If a kept
/// copy does not meet these restrictions, its duplicates are treated as visible. Hiding them too would leave no copy of
/// the image in the results.
///
/// # Errors
/// Fails if a shard group does not respond, unless the request accepts partial results.
pub(crate) async fn rewrite_filter(
    reader: GroupReader<'_>,
    filter: Option<Filter>,
    requirements: &GetKeptCopiesRequest,
) -> Result<Option<Filter>, ApiError> {
    let Some(mut filter) = filter else {
        return Ok(None);
    };
    // Fast path: the web UI always excludes hidden images, but most collections have none.
    if !mentions_hidden(&filter) || !Box::pin(has_marked_images(reader)).await? {
        return Ok(Some(filter));
    }

    let mut other_conditions = Vec::from_iter(requirements.filter.clone());
    if let Some(Condition::AllOf(list)) = &filter.condition {
        other_conditions.extend(list.filters.iter().filter(|part| !mentions_hidden(part)).cloned());
    }
    for occurrence in hidden_conditions(&mut filter) {
        let mut request = GetKeptCopiesRequest::default();
        if occurrence.is_negated {
            // The condition is "not hidden". It may only exclude a duplicate if the read can return the kept copy, so
            // the kept copy must satisfy both `requirements` and the rest of the filter (`kept_copy_filter`).
            request.clone_from(requirements);
            let conditions: Vec<Filter> = request
                .filter
                .take()
                .into_iter()
                // A file is hidden as a whole, so any of its frames or pages can be the kept copy.
                .chain(occurrence.kept_copy_filter.map(without_condition))
                .collect();
            request.filter = (!conditions.is_empty()).then(|| all_of(conditions));
        }
        if request.filter.is_none() && !other_conditions.is_empty() {
            let candidates = without_condition(all_of(other_conditions.clone()));
            request.filter = Box::pin(related_copies(reader, candidates)).await?;
        }

        let missing_kept_copies = Box::pin(find_missing_kept_copies(reader, &request)).await?;
        reader.context.memory.reserve(missing_kept_copies.filter_bytes())?;
        missing_kept_copies.exclude_orphans_from(occurrence.condition);
    }
    Ok(Some(filter))
}

async fn has_marked_images(reader: GroupReader<'_>) -> Result<bool, ApiError> {
    let request = ListGroupRequest {
        filter: Some(exists(HIDDEN_ATTRIBUTE)),
        count: 1,
        ..Default::default()
    };
    let pages = reader.scatter_auxiliary(&request).await?;
    Ok(pages.iter().any(|page| !page.images.is_empty()))
}

/// Returns a filter for the marked images among `candidates` and their kept copies, which can be anywhere, so that a
/// small read need not examine all duplicates. Returns `None` if they are too many.
async fn related_copies(reader: GroupReader<'_>, candidates: Filter) -> Result<Option<Filter>, ApiError> {
    let request = GetKeptCopiesRequest {
        filter: Some(all_of([candidates, exists(HIDDEN_ATTRIBUTE)])),
        ..Default::default()
    };
    let responses = reader.scatter_auxiliary(&request).await?;
    let selections = responses.iter().flat_map(|response| &response.selections);
    let keys = selections.flat_map(|keys| &keys.referenced).copied().map(integer);
    let has_key = |attribute| is_in(attribute, keys.clone());
    let are_few = keys.clone().nth(MAX_FILTER_VALUES).is_none();
    Ok(are_few.then(|| any_of([KEPT_COPY_ATTRIBUTE, CONTENT_KEY_ATTRIBUTE].map(has_key))))
}

/// Finds the kept copies that marked images refer to, but that do not exist or do not satisfy `request`. Each kept copy
/// is identified by a key, which is a hash of its content.
async fn find_missing_kept_copies(
    reader: GroupReader<'_>,
    request: &GetKeptCopiesRequest,
) -> Result<OrphanedKeys, ApiError> {
    let responses = reader.scatter_auxiliary(request).await?;
    reader
        .context
        .run_blocking(move || OrphanedKeys::from_responses(&responses))
        .await
}
