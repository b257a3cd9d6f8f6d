//! Extracts what a write changes from its request and response messages.

use std::any::Any;

use omma_common::error::Reason;
use omma_common::limits::{MAX_ID_BYTES, MAX_IDS};
use omma_proto::v1 as pb;

use super::may_have_taken_effect;
use crate::error::item_error_reason;
use crate::log_format::{format_bounded, format_filter};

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
    pub(super) fn from_request(request: &dyn Any) -> Self {
        let ids = image_ids(request);
        Self {
            image_count: ids.as_ref().map(Vec::len),
            ids: ids.iter().flatten().take(MAX_IDS).map(|id| truncate(id)).collect(),
            filter: filter(request).map(format_filter),
            job_id: requested_job(request),
            resource: resource(request)
                .filter(|name| !name.is_empty())
                .map(|name| truncate(name)),
            purge: request
                .downcast_ref::<pb::DeleteCollectionRequest>()
                .map(|deletion| deletion.purge),
            lost_nodes: lost_nodes(request),
            ..Self::default()
        }
    }

    /// Adds the counts and the job of a response. Returns a reason if the response says that every image has failed.
    pub(super) fn record_response(&mut self, response: &dyn Any) -> Option<Reason> {
        self.job_id = self.job_id.or_else(|| started_job(response));
        if let Some(deletion) = response.downcast_ref::<pb::DeleteImagesResponse>() {
            self.changed_count = Some(deletion.deleted_count as usize);
        }
        if let Some(deletion) = response.downcast_ref::<pb::DeleteCollectionResponse>() {
            // Without a retention period, a deletion is permanent even if the request did not ask for that.
            self.purge = Some(deletion.purge_time.is_none());
        }
        self.record_results(write_results(response)?)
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

/// Matches a `&dyn Any` against message types. Evaluates to `Some` value of the matching arm, or to `None`.
macro_rules! match_message {
    ($message:ident { $($type:ident => $value:expr,)+ }) => {
        $(if let Some($message) = $message.downcast_ref::<pb::$type>() { Some($value) } else)+ { None }
    };
}

fn image_ids(request: &dyn Any) -> Option<Vec<&String>> {
    match_message!(request {
        UpsertImagesRequest => request.images.iter().map(|image| &image.id).collect(),
        IngestImagesRequest => request.images.iter().map(|image| &image.id).collect(),
        RestoreImagesRequest => request.images.iter().map(|image| &image.id).collect(),
        UpdateAttributesRequest => request.updates.iter().map(|update| &update.id).collect(),
        DeleteImagesRequest => request.ids.iter().collect(),
        DecideDuplicatesRequest => [&request.hide, &request.keep, &request.unhide, &request.reset]
            .into_iter()
            .chain(request.not_duplicates.iter().map(|list| &list.ids))
            .flatten()
            .collect(),
    })
}

fn filter(request: &dyn Any) -> Option<&pb::Filter> {
    match_message!(request {
        DeleteMatchingImagesRequest => request.filter.as_ref()?,
        UpdateMatchingImagesRequest => request.filter.as_ref()?,
    })
}

fn resource(request: &dyn Any) -> Option<&String> {
    match_message!(request {
        SetAliasRequest => &request.alias,
        UndeleteCollectionRequest => &request.new_name,
        DropFieldRequest => &request.field,
        LoadModelRequest => &request.model,
        DeleteModelRequest => &request.model,
        DrainNodeRequest => &request.node,
        UndrainNodeRequest => &request.node,
        RemoveNodeRequest => &request.node,
        CreateSubscriptionRequest => &request.subscription,
        DeleteSubscriptionRequest => &request.subscription,
    })
}

fn lost_nodes(request: &dyn Any) -> Option<String> {
    let ids = &request.downcast_ref::<pb::RecoverClusterRequest>()?.lost_node_ids;
    (!ids.is_empty()).then(|| format_bounded(|out| write!(out, "{ids:?}")))
}

fn requested_job(request: &dyn Any) -> Option<u64> {
    match_message!(request {
        PauseJobRequest => request.job_id,
        ResumeJobRequest => request.job_id,
        CancelJobRequest => request.job_id,
    })
}

fn started_job(response: &dyn Any) -> Option<u64> {
    let job_id = match_message!(response {
        DeleteMatchingImagesResponse => response.job.as_ref()?.job_id,
        UpdateMatchingImagesResponse => response.job.as_ref()?.job_id,
        FindDuplicatesResponse => response.job.as_ref()?.job_id,
        AddFieldResponse => response.job_id,
    });
    job_id.filter(|id| *id != 0)
}

fn write_results(response: &dyn Any) -> Option<&[pb::WriteResult]> {
    match_message!(response {
        UpsertImagesResponse => response.results.as_slice(),
        IngestImagesResponse => response.results.as_slice(),
        UpdateAttributesResponse => response.results.as_slice(),
    })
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
        let request = pb::DeleteImagesRequest {
            ids: vec!["€".repeat(MAX_ID_BYTES); MAX_IDS + 1],
            ..Default::default()
        };
        let details = Details::from_request(&request);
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
