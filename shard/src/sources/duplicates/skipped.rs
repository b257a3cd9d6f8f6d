//! Recognizes the images that duplicate detection could not fully check.
//!
//! Most images have no duplicates and get no value from the job, so a missing value proves nothing. The job instead
//! marks each image that it must retry with [`SKIP_REASON_ATTRIBUTE`]. An image without a thumbnail also counts as
//! skipped, because duplicates are verified by comparing thumbnails.

use omma_cluster::duplicates::state::SKIP_REASON_ATTRIBUTE;
use omma_cluster::schema::built_in::THUMBNAIL;
use omma_cluster::slot::SlotSet;
use omma_cluster::uid::CollectionUid;
use omma_common::filter::{all_of, equals, exists, not};
use omma_engine::StateError;
use omma_engine::images::{ImageState, SkipCriteria};
use omma_proto::attributes::integer;
use omma_proto::v1::{Filter, SkipReason};

/// Matches the images that the next job must retry.
pub(crate) fn retry_mark() -> Filter {
    exists(SKIP_REASON_ATTRIBUTE)
}

pub(crate) fn criteria() -> SkipCriteria {
    SkipCriteria {
        missing_field: THUMBNAIL,
        mark: Some(retry_mark()),
    }
}

/// Counts the skipped images in `slots`.
///
/// During resharding the group also holds images of other slots. If `exact` is set, a slow scan excludes these images.
/// Otherwise the count may include them.
pub(crate) fn count(
    state: &ImageState,
    collection_uid: CollectionUid,
    slots: &SlotSet,
    exact: bool,
) -> Result<u64, StateError> {
    // Images without a thumbnail are counted separately below, so this filter must not count them again.
    let skipped_with_thumbnail = all_of([
        retry_mark(),
        not(equals(SKIP_REASON_ATTRIBUTE, integer(SkipReason::NoThumbnail as i64))),
    ]);
    let (snapshot, marked_count) = state.snapshot_and_select(collection_uid, Some(slots), |evaluator| {
        evaluator.select(&skipped_with_thumbnail, None).len()
    })?;
    Ok(snapshot.count_missing(THUMBNAIL, slots, exact)? + marked_count as u64)
}
