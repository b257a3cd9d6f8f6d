//! The details of a write in the audit log: what it asks to change, and what it has changed.

use omma_common::error::Reason;
use omma_common::limits::{MAX_ID_BYTES, MAX_IDS};
use omma_nodes::error::item_error_reason;
use omma_proto::v1 as pb;

use super::may_have_taken_effect;
use crate::log_format::{format_bounded, format_filter};

/// What a write asks to change.
pub(crate) enum Change<'a> {
    /// The images with these IDs.
    Images(Vec<&'a String>),
    /// The images that match a filter.
    MatchingImages(Option<&'a pb::Filter>),
    /// The alias, field, model, node or subscription of this name, or the new name of an undeleted collection.
    Resource(&'a str),
    /// The state of the job with this ID.
    Job(u64),
    /// The deletion of a collection, which is permanent with `purge`.
    CollectionDeletion { purge: bool },
    /// The IDs of the nodes that a recovery from quorum loss declares lost.
    LostNodes(&'a [u64]),
}

/// What a write has done, according to its response.
pub(crate) enum Effect<'a> {
    /// The result for each image.
    ImagesWritten(&'a [pb::WriteResult]),
    /// The number of deleted images.
    ImagesDeleted(usize),
    /// The ID of the started job, or 0 if none was needed.
    JobStarted(u64),
    /// A collection was deleted, permanently with `purge`.
    CollectionDeleted { purge: bool },
}

/// The optional fields of an audit entry. Their size is bounded even if the request is invalid.
#[derive(Debug, Default)]
pub(super) struct Details {
    /// The IDs in the request, without those that the response has rejected.
    pub(super) ids: Vec<String>,
    /// The number of images in the request.
    pub(super) image_count: Option<usize>,
    /// The number of images that were created, updated or deleted.
    pub(super) changed_count: Option<usize>,
    pub(super) failed_count: Option<usize>,
    /// Whether some images may have changed, even though the request has failed.
    pub(super) is_partially_applied: bool,
    pub(super) filter: Option<String>,
    pub(super) job_id: Option<u64>,
    /// The alias, field, model, node or subscription in the request, or the new name of an undeleted collection.
    pub(super) resource: Option<String>,
    /// The nodes that a recovery from quorum loss declares lost. A dry run has none.
    pub(super) lost_nodes: Option<String>,
    /// For the deletion of a collection, whether it is permanent.
    pub(super) purge: Option<bool>,
}

impl Details {
    pub(super) fn from_change(change: Change<'_>) -> Self {
        let mut details = Self::default();
        match change {
            Change::Images(ids) => {
                details.image_count = Some(ids.len());
                details.ids = ids.iter().take(MAX_IDS).map(|id| truncate(id)).collect();
            }
            Change::MatchingImages(filter) => details.filter = filter.map(format_filter),
            Change::Resource(name) => details.resource = (!name.is_empty()).then(|| truncate(name)),
            Change::Job(job_id) => details.job_id = Some(job_id),
            Change::CollectionDeletion { purge } => details.purge = Some(purge),
            Change::LostNodes([]) => {}
            Change::LostNodes(ids) => details.lost_nodes = Some(format_bounded(|out| write!(out, "{ids:?}"))),
        }
        details
    }

    /// Adds the counts and the job of a response. Returns a reason if the response says that every image has failed.
    pub(super) fn record_effect(&mut self, effect: Effect<'_>) -> Option<Reason> {
        match effect {
            Effect::ImagesWritten(results) => return self.record_results(results),
            Effect::ImagesDeleted(count) => self.changed_count = Some(count),
            Effect::JobStarted(job_id) => self.job_id = (job_id != 0).then_some(job_id),
            Effect::CollectionDeleted { purge } => self.purge = Some(purge),
        }
        None
    }

    fn record_results(&mut self, results: &[pb::WriteResult]) -> Option<Reason> {
        let mut failures = Vec::new();
        self.ids.clear();
        for result in results {
            let failure = result
                .error
                .as_ref()
                .map(|error| item_error_reason(error).unwrap_or(Reason::OutcomeUnknown));
            if failure.is_none_or(may_have_taken_effect) {
                self.ids.push(truncate(&result.id));
            }
            if let Some(reason) = failure {
                failures.push(reason);
            }
        }

        let is_changed =
            |result: &&pb::WriteResult| matches!(result.effect(), pb::WriteEffect::Created | pb::WriteEffect::Updated);
        self.changed_count = Some(results.iter().filter(is_changed).count());
        self.failed_count = (!failures.is_empty()).then_some(failures.len());
        if failures.len() < results.len() {
            return None;
        }
        // Prefer an unknown outcome, which is never rate-limited.
        failures.into_iter().max_by_key(|reason| may_have_taken_effect(*reason))
    }
}

fn truncate(name: &str) -> String {
    name[..name.floor_char_boundary(MAX_ID_BYTES)].to_owned()
}

#[cfg(test)]
mod tests {
    use omma_common::error::ApiError;

    use super::*;

    #[test]
    fn an_oversized_request_is_counted_but_not_copied() {
        let ids = vec!["€".repeat(MAX_ID_BYTES); MAX_IDS + 1];
        let details = Details::from_change(Change::Images(ids.iter().collect()));
        assert_eq!((details.image_count, details.ids.len()), (Some(MAX_IDS + 1), MAX_IDS));
        assert!(details.ids.iter().all(|id| id.len() <= MAX_ID_BYTES));
    }

    #[test]
    fn only_images_that_may_have_been_written_are_listed() {
        let failed = |id: &str, reason| pb::WriteResult {
            id: id.into(),
            error: Some(ApiError::new(reason, "").to_rpc_status()),
            ..Default::default()
        };
        let results = [
            pb::WriteResult {
                id: "new".into(),
                effect: pb::WriteEffect::Created.into(),
                ..Default::default()
            },
            failed("unknown", Reason::OutcomeUnknown),
            failed("invalid", Reason::InvalidArgument),
        ];
        let mut details = Details::default();
        assert_eq!(details.record_results(&results), None);
        assert_eq!(details.ids, ["new", "unknown"]);
        assert_eq!((details.changed_count, details.failed_count), (Some(1), Some(2)));
        assert_eq!(details.record_results(&results[1..]), Some(Reason::OutcomeUnknown));
        assert_eq!(details.record_results(&results[2..]), Some(Reason::InvalidArgument));
    }
}
