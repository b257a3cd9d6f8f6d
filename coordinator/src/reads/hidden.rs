//! Looks up the kept copies of images that are marked as hidden. See [`omma_common::duplicates::hidden`].

use omma_common::duplicates::hidden::{HiddenCondition, Orphans, hidden_conditions};
use omma_common::duplicates::state::HIDDEN;
use omma_common::error::ApiError;
use omma_common::filter::exists;
use omma_common::limits::MAX_JOB_FILTER_BYTES;
use omma_proto::internal::v1::{GetKeptCopiesRequest, ListGroupRequest};
use omma_proto::v1::Filter;
use prost::Message;

use super::list;
use crate::router::GroupReader;

/// Rewrites the filter of a read, so that its conditions on the hidden mark match only images that have a kept copy.
///
/// # Errors
/// Fails if a shard group does not respond.
pub(crate) async fn resolve(reader: GroupReader<'_>, mut filter: Option<Filter>) -> Result<Option<Filter>, ApiError> {
    if let Some(filter) = &mut filter {
        restrict(reader, hidden_conditions(filter)).await?;
    }
    Ok(filter)
}

/// Rewrites the filter of an update or a deletion like [`resolve`], but accepts a kept copy anywhere in the collection. So
/// `not hidden and x` never changes an image that is hidden from an unfiltered list.
///
/// # Errors
/// Fails if a shard group does not respond, or if the result is too large for the cluster metadata, which stores it.
pub(crate) async fn resolve_for_job(
    reader: GroupReader<'_>,
    filter: Option<Filter>,
) -> Result<Option<Filter>, ApiError> {
    let Some(mut filter) = filter else {
        return Ok(None);
    };
    let mut conditions = hidden_conditions(&mut filter);
    for condition in &mut conditions {
        condition.scope = None;
    }
    restrict(reader, conditions).await?;

    if filter.encoded_len() > 2 * MAX_JOB_FILTER_BYTES {
        let problem =
            "refers to hidden images, and too many of them have lost their kept copy: find duplicates again first";
        return Err(ApiError::field("filter", problem));
    }
    Ok(Some(filter))
}

async fn restrict(reader: GroupReader<'_>, conditions: Vec<HiddenCondition<'_>>) -> Result<(), ApiError> {
    // The web UI always sends such a condition, and most collections hide nothing.
    if conditions.is_empty() || !Box::pin(has_marked_images(reader)).await? {
        return Ok(());
    }

    for HiddenCondition { condition, scope, .. } in conditions {
        let orphans = Box::pin(find_orphans(reader, scope)).await?;
        reader.context.memory.reserve(orphans.filter_bytes())?;
        orphans.restrict(condition);
    }
    Ok(())
}

async fn has_marked_images(reader: GroupReader<'_>) -> Result<bool, ApiError> {
    let request = ListGroupRequest {
        filter: Some(exists(HIDDEN)),
        count: 1,
        ..Default::default()
    };
    let (images, _) = list::read(reader, &request).await?;
    Ok(!images.is_empty())
}

async fn find_orphans(reader: GroupReader<'_>, filter: Option<Filter>) -> Result<Orphans, ApiError> {
    let request = GetKeptCopiesRequest {
        filter,
        ..Default::default()
    };
    let responses = reader.all_or_fail(&request).await?;
    reader
        .context
        .compute(move || Orphans::from_responses(&responses))
        .await
}
