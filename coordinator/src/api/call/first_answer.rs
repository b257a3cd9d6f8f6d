//! Gives a repeated change the whole answer of its first try. That is looked up before anything is read or checked,
//! because the request may not be valid any more. The metadata group keeps the answers; those to writes of images are
//! in the shard groups.
//!
//! A try that ends between its effect and its answer leaves none. Then the handler runs again, and its command has no
//! second effect.

use std::time::Duration;

use bytes::Bytes;
use omma_common::error::{ApiError, Reason};
use omma_common::ids::METADATA_GROUP;
use omma_proto::internal::v1::metadata_command::Command;
use omma_proto::internal::v1::{GetMetadataRequest, MetadataRejection, RequestIdentity, SavedResponse};
use omma_proto::v1 as pb;
use prost::{Message, Name};

use super::propose::propose;
use super::request_id::identity;
use crate::cluster_map::send_to_leader;
use crate::context::Context;

/// Longest wait for an answer to be kept. It covers an election.
const KEEP_TIMEOUT: Duration = Duration::from_secs(5);

/// A request whose answer the metadata group keeps.
pub(crate) trait Change: Name {
    fn request_id(&self) -> &str;
}

macro_rules! changes {
    ($($request:ident)*) => {
        $(impl Change for pb::$request {
            fn request_id(&self) -> &str {
                &self.request_id
            }
        })*
    };
}

changes! {
    CreateCollectionRequest UpdateCollectionRequest DeleteCollectionRequest RestoreCollectionRequest SetAliasRequest
    DeleteAliasRequest AddFieldRequest DropFieldRequest LearnProjectionRequest DeleteModelRequest
    UpdateMatchingImagesRequest
    DeleteMatchingImagesRequest FindDuplicatesRequest DecideDuplicatesRequest PauseJobRequest ResumeJobRequest
    CancelJobRequest CreateSubscriptionRequest DeleteSubscriptionRequest PauseMovesRequest ResumeMovesRequest
    SetGroupCountRequest DrainNodeRequest UndrainNodeRequest RemoveNodeRequest
}

/// The answer that `request` has got before, or else that of `handler`. Errors are not kept.
pub(super) async fn or_else<Req: Change, Res: Message + Default, Fut>(
    context: Context,
    request: Req,
    handler: impl FnOnce(Context, Req) -> Fut,
) -> Result<Res, ApiError>
where
    Fut: Future<Output = Result<Res, ApiError>>,
{
    if request.request_id().is_empty() {
        return handler(context, request).await;
    }
    let identity = identity(&context, &request, request.request_id())?;
    let first = match Box::pin(recall(&context, &identity)).await? {
        Some(first) => first,
        None => {
            let own = handler(context.clone(), request).await?.encode_to_vec();
            Box::pin(keep(&context, &identity, own.into())).await
        }
    };
    Res::decode(first)
        .map_err(|error| ApiError::new(Reason::Internal, format!("the first answer is unreadable: {error}")))
}

async fn recall(context: &Context, request: &RequestIdentity) -> Result<Option<Bytes>, ApiError> {
    let answer_to = Some(request.clone());
    let only_answer = GetMetadataRequest {
        linearizable: true,
        known_version: u64::MAX,
        saved_response_for: answer_to,
        ..Default::default()
    };
    Ok(
        send_to_leader(context.cluster(), METADATA_GROUP, context.deadline, only_answer)
            .await?
            .response,
    )
}

/// Returns `response`, unless a concurrent try was quicker. It cannot fail, because the request has had its effect.
async fn keep(context: &Context, request: &RequestIdentity, response: Bytes) -> Bytes {
    let context = &context.with_deadline(context.deadline.within(KEEP_TIMEOUT.min(context.deadline.left() / 2)));
    let kept = SavedResponse {
        request: Some(request.clone()),
        response: response.clone(),
    };
    match propose(context, None, Command::SaveResponse(kept)).await {
        Ok(Err(MetadataRejection::StaleEpoch)) => recall(context, request).await.ok().flatten().unwrap_or(response),
        _ => response,
    }
}
