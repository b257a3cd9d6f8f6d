//! Makes metadata changes idempotent: a retry with the same request ID gets the response of the first attempt.
//!
//! The metadata group, the Raft group that stores the cluster metadata, saves these responses. (Responses to image
//! writes are saved by the shard groups instead.) The saved response is looked up before any validation, because the
//! first attempt may have made the request invalid, for example by deleting its collection.
//!
//! If an attempt fails after it has been applied but before its response is saved, the retry runs the handler again.
//! The metadata group then recognizes the command, and does not apply it twice.

use std::time::Duration;

use bytes::Bytes;
use omma_common::error::{ApiError, Reason};
use omma_common::ids::METADATA_GROUP;
use omma_nodes::cluster_map::send_to_leader;
use omma_proto::v1 as pb;
use omma_proto_internal::v1::metadata_command::Command;
use omma_proto_internal::v1::{GetMetadataRequest, IdempotencyKey, MetadataRejection, SavedResponse};
use prost::{DecodeError, Message, Name};

use super::call::{Call, ResponseFuture};
use super::propose::propose;
use super::request::PublicRequest;
use super::request_id::{fingerprint, key_for_fingerprint};
use super::response::PublicResponse;
use crate::access::Scope;
use crate::context::Context;

/// How long to wait for a response to be saved. This is long enough for a leader election.
const SAVE_TIMEOUT: Duration = Duration::from_secs(5);

/// A request whose response the metadata group saves for retries.
pub(crate) trait IdempotentRequest: Name {
    fn request_id(&self) -> &str;
}

macro_rules! impl_idempotent_request {
    ($($request:ident)*) => {
        $(impl IdempotentRequest for pb::$request {
            fn request_id(&self) -> &str {
                &self.request_id
            }
        })*
    };
}

impl_idempotent_request! {
    CreateCollectionRequest UpdateCollectionRequest DeleteCollectionRequest RestoreCollectionRequest SetAliasRequest
    DeleteAliasRequest AddFieldRequest DropFieldRequest LearnProjectionRequest DeleteModelRequest
    UndeleteCollectionRequest PurgeCollectionRequest UpdateMatchingImagesRequest
    DeleteMatchingImagesRequest FindDuplicatesRequest DecideDuplicatesRequest PauseJobRequest ResumeJobRequest
    CancelJobRequest CreateSubscriptionRequest DeleteSubscriptionRequest PauseMovesRequest ResumeMovesRequest
    SetGroupCountRequest DrainNodeRequest UndrainNodeRequest RemoveNodeRequest EraseDeletedDataRequest
    FinishRestoreRequest SetReplicationFactorRequest
}

/// Turns `request` into a call with `bind`. If the request has an ID, the call returns the saved response, or otherwise
/// runs the handler and saves its response. Errors are not saved.
pub(super) fn bind_idempotent<Req: IdempotentRequest, Res: PublicResponse + Message + Default>(
    request: Req,
    bind: impl FnOnce(Req) -> Box<dyn Call>,
) -> Box<dyn Call> {
    if request.request_id().is_empty() {
        return bind(request);
    }
    Box::new(IdempotentCall {
        request_id: request.request_id().to_owned(),
        fingerprint: fingerprint(&request),
        decode_response: |bytes| Ok(Box::new(Res::decode(bytes)?)),
        call: bind(request),
    })
}

struct IdempotentCall {
    request_id: String,
    fingerprint: Bytes,
    decode_response: fn(Bytes) -> Result<Box<dyn PublicResponse>, DecodeError>,
    call: Box<dyn Call>,
}

impl Call for IdempotentCall {
    fn request(&self) -> &dyn PublicRequest {
        self.call.request()
    }

    fn request_bytes(&self) -> usize {
        self.call.request_bytes()
    }

    fn scope(&self) -> Scope<'_> {
        self.call.scope()
    }

    fn run(self: Box<Self>, context: Context) -> ResponseFuture {
        Box::pin(self.replay_or_run(context))
    }
}

impl IdempotentCall {
    async fn replay_or_run(self, context: Context) -> Result<Box<dyn PublicResponse>, ApiError> {
        let idempotency_key = key_for_fingerprint(&context, &self.request_id, self.fingerprint)?;
        let response_bytes = match Box::pin(load_response(&context, &idempotency_key)).await? {
            Some(response_bytes) => response_bytes,
            None => {
                let response_bytes = self.call.run(context.clone()).await?.to_bytes();
                Box::pin(save_response(&context, &idempotency_key, response_bytes.into())).await
            }
        };
        (self.decode_response)(response_bytes)
            .map_err(|error| ApiError::new(Reason::Internal, format!("cannot decode the saved response: {error}")))
    }
}

async fn load_response(context: &Context, idempotency_key: &IdempotencyKey) -> Result<Option<Bytes>, ApiError> {
    let request = GetMetadataRequest {
        linearizable: true,
        // The leader only sends the metadata if it is newer than `known_version`. Only the saved response is needed.
        known_version: u64::MAX,
        saved_response_for: Some(idempotency_key.clone()),
        ..Default::default()
    };
    let response = send_to_leader(context.cluster(), METADATA_GROUP, context.deadline, request).await?;
    Ok(response.saved_response)
}

/// Saves and returns `response`, or returns the response that a concurrent attempt saved first. Errors are ignored,
/// because the request has already been applied.
async fn save_response(context: &Context, idempotency_key: &IdempotencyKey, response: Bytes) -> Bytes {
    let context = &context.with_deadline(
        context
            .deadline
            .capped_at(SAVE_TIMEOUT.min(context.deadline.remaining() / 2)),
    );
    let saved_response = SavedResponse {
        request: Some(idempotency_key.clone()),
        response: response.clone(),
    };
    match propose(
        context,
        /* idempotency_key */ None,
        Command::SaveResponse(saved_response),
    )
    .await
    {
        // For this command, `StaleEpoch` is not about an epoch: it means that another attempt saved its response first.
        Ok(Err(MetadataRejection::StaleEpoch)) => load_response(context, idempotency_key)
            .await
            .ok()
            .flatten()
            .unwrap_or(response),
        _ => response,
    }
}
