//! What authorization and the logs need to know about the response message of each public RPC.

use omma_proto::v1 as pb;
use prost::Message;

use crate::access::{Effect, redact_collection, redact_search};

/// The response message of a public RPC.
pub(crate) trait PublicResponse: Encode + Send + 'static {
    /// Returns what a write has done, if the audit log reports it.
    fn effect(&self) -> Option<Effect<'_>>;

    /// Removes information about the whole collection, for a caller that is confined to a namespace.
    fn redact(&mut self);

    /// Returns the duration of each stage of a search, for the slow-query log.
    fn timings(&self) -> Option<pb::SearchTimings> {
        None
    }
}

impl<R: PublicResponse> From<R> for Box<dyn PublicResponse> {
    fn from(response: R) -> Self {
        Box::new(response)
    }
}

/// Protobuf encoding that can be called on a trait object, unlike [`Message::encode`].
pub(crate) trait Encode {
    fn encoded_size(&self) -> usize;
    fn to_bytes(&self) -> Vec<u8>;
}

impl<M: Message> Encode for M {
    fn encoded_size(&self) -> usize {
        self.encoded_len()
    }

    fn to_bytes(&self) -> Vec<u8> {
        self.encode_to_vec()
    }
}

impl PublicResponse for pb::SearchResponse {
    fn effect(&self) -> Option<Effect<'_>> {
        None
    }

    fn redact(&mut self) {
        redact_search(self);
    }

    fn timings(&self) -> Option<pb::SearchTimings> {
        self.timings
    }
}

impl PublicResponse for pb::BatchSearchResponse {
    fn effect(&self) -> Option<Effect<'_>> {
        None
    }

    fn redact(&mut self) {
        for response in self.results.iter_mut().flat_map(|result| &mut result.response) {
            redact_search(response);
        }
    }
}

impl PublicResponse for pb::GetCollectionResponse {
    fn effect(&self) -> Option<Effect<'_>> {
        None
    }

    fn redact(&mut self) {
        self.collection.iter_mut().for_each(redact_collection);
    }
}

impl PublicResponse for pb::ListCollectionsResponse {
    fn effect(&self) -> Option<Effect<'_>> {
        None
    }

    fn redact(&mut self) {
        self.collections.iter_mut().for_each(redact_collection);
    }
}

/// Implements [`PublicResponse`] for responses that have nothing to redact, or that no caller with a namespace gets.
macro_rules! unredacted_responses {
    ($($response:ident => |$message:pat_param| $effect:expr,)*) => {
        $(impl PublicResponse for pb::$response {
            fn effect(&self) -> Option<Effect<'_>> {
                let $message = self;
                $effect
            }

            fn redact(&mut self) {}
        })*
    };
    ($($response:ident)*) => {
        unredacted_responses! { $($response => |_| None,)* }
    };
}

unredacted_responses! {
    UpsertImagesResponse => |response| Some(Effect::ImagesWritten(&response.results)),
    IngestImagesResponse => |response| Some(Effect::ImagesWritten(&response.results)),
    UpdateAttributesResponse => |response| Some(Effect::ImagesWritten(&response.results)),
    DeleteImagesResponse => |response| Some(Effect::ImagesDeleted(response.deleted_count as usize)),
    DeleteMatchingImagesResponse => |response| Some(Effect::JobStarted(response.job.as_ref()?.job_id)),
    UpdateMatchingImagesResponse => |response| Some(Effect::JobStarted(response.job.as_ref()?.job_id)),
    FindDuplicatesResponse => |response| Some(Effect::JobStarted(response.job.as_ref()?.job_id)),
    AddFieldResponse => |response| Some(Effect::JobStarted(response.job_id)),
    // Without a retention period, a deletion is permanent even if the request did not ask for that.
    DeleteCollectionResponse => |response| Some(Effect::CollectionDeleted { purge: response.purge_time.is_none() }),
}

// Reads
unredacted_responses! {
    BeginBackupResponse ReadBackupResponse GetClusterStatusResponse ListMovesResponse GetErasureResponse
    ListDeletedCollectionsResponse GetFieldWeightsResponse GetAliasResponse ListAliasesResponse ListDuplicatesResponse
    SearchDuplicatesResponse CompareCollectionsResponse GetImageResponse BatchGetImagesResponse ListImagesResponse
    CountImagesResponse ListJobsResponse GetJobResponse ListSkippedImagesResponse ListModelsResponse RecommendResponse
    EmbedResponse ListSubscriptionsResponse ListEventsResponse
}

// Writes of which the audit log only reports the request
unredacted_responses! {
    RestoreCollectionResponse RestoreImagesResponse FinishRestoreResponse DrainNodeResponse UndrainNodeResponse
    RemoveNodeResponse PauseMovesResponse ResumeMovesResponse SetGroupCountResponse RecoverClusterResponse
    SetReplicationFactorResponse
    EraseDeletedDataResponse CreateCollectionResponse UndeleteCollectionResponse PurgeCollectionResponse
    UpdateCollectionResponse DropFieldResponse LearnProjectionResponse SetAliasResponse DeleteAliasResponse
    DecideDuplicatesResponse PauseJobResponse ResumeJobResponse CancelJobResponse UploadModelFileResponse
    LoadModelResponse DeleteModelResponse CreateSubscriptionResponse DeleteSubscriptionResponse
}
