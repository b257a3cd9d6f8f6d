//! What admission, authorization and the logs need to know about the request message of each public RPC.

mod queries;
mod writes;

use omma_common::error::ApiError;
use omma_proto::v1 as pb;
use omma_validate::Limits;

use super::query_summary::QuerySummary;
use crate::access::{Change, Namespace, SMALL_REQUEST_COST};

/// The request message of a public RPC. Its methods run before validation, so the request may be invalid and huge.
pub(crate) trait PublicRequest: Send + Sync + 'static {
    /// Estimates the CPU cost of serving the request, as a multiple of the cost of a small request.
    fn cost(&self) -> usize;

    /// Returns what the logs say about the request.
    fn describe(&self) -> Description<'_>;

    /// Checks the number of items in a batch, before the request waits for anything. Decoded items take far more memory
    /// than their encoding, and an oversized batch would hold that memory while it waits.
    fn check_batch_size(&self, _limits: &Limits) -> Result<(), ApiError> {
        Ok(())
    }

    /// Checks that a write neither affects nor reveals images outside `namespace`. The result never depends on stored
    /// images. Writes are denied by default.
    fn check_write_in(&self, namespace: &Namespace) -> Result<(), ApiError> {
        Err(namespace.unsupported_write())
    }
}

/// What the logs say about a request, in addition to its RPC, caller and collection.
pub(crate) enum Description<'a> {
    /// A read of images, which the slow-query log reports if it takes too long.
    Query(QuerySummary),
    /// A write, with the details for the audit log.
    Write(Change<'a>),
    /// Nothing. Backups and long polls, for example, are expected to take a while.
    None,
}

impl<'a> Description<'a> {
    pub(super) fn into_query(self) -> Option<QuerySummary> {
        match self {
            Self::Query(summary) => Some(summary),
            Self::Write(_) | Self::None => None,
        }
    }

    pub(crate) fn into_change(self) -> Option<Change<'a>> {
        match self {
            Self::Write(change) => Some(change),
            Self::Query(_) | Self::None => None,
        }
    }
}

/// Implements [`PublicRequest`] for small requests whose details are not logged.
macro_rules! small_requests_without_details {
    ($($request:ident)*) => {
        $(impl PublicRequest for pb::$request {
            fn cost(&self) -> usize {
                SMALL_REQUEST_COST
            }

            fn describe(&self) -> Description<'_> {
                Description::None
            }
        })*
    };
}

// Reads
small_requests_without_details! {
    BeginBackupRequest ReadBackupRequest GetClusterStatusRequest ListMovesRequest GetErasureRequest
    GetCollectionRequest ListCollectionsRequest ListDeletedCollectionsRequest GetFieldWeightsRequest GetAliasRequest
    ListAliasesRequest ListDuplicatesRequest CompareCollectionsRequest ListJobsRequest GetJobRequest
    ListSkippedImagesRequest ListModelsRequest ListSubscriptionsRequest ListEventsRequest
}

// Writes
small_requests_without_details! {
    RestoreCollectionRequest FinishRestoreRequest PauseMovesRequest ResumeMovesRequest SetGroupCountRequest
    SetReplicationFactorRequest
    EraseDeletedDataRequest CreateCollectionRequest UpdateCollectionRequest PurgeCollectionRequest AddFieldRequest
    LearnProjectionRequest DeleteAliasRequest FindDuplicatesRequest UploadModelFileRequest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_and_long_polls_are_not_queries() {
        assert!(pb::UpsertImagesRequest::default().describe().into_query().is_none());
        assert!(pb::ListEventsRequest::default().describe().into_query().is_none());
    }

    #[test]
    fn an_unknown_write_is_denied() {
        let request = pb::DeleteMatchingImagesRequest::default();
        assert!(request.check_write_in(&Namespace::parse("a").unwrap()).is_err());
    }
}
