//! Changes the metadata by commands to its leader.

use omma_common::error::{ApiError, Reason};
use omma_common::ids::METADATA_GROUP;
use omma_proto::internal::v1 as node;
use omma_proto::internal::v1::metadata_command::Command;
use omma_proto::internal::v1::metadata_outcome::Outcome;
use omma_proto::internal::v1::{MetadataCommand, MetadataRefusal};
use omma_proto::v1 as pb;

use crate::context::Context;
use crate::router::call_leader;

/// Replicates a command in the metadata group. Returns the collection that it changed, if any, or why it had no effect.
pub(super) async fn propose(
    context: &Context,
    command: Command,
) -> Result<Result<pb::Collection, MetadataRefusal>, ApiError> {
    let request = node::ProposeMetadataRequest { command: Some(MetadataCommand { command: Some(command) }) };
    let answer = call_leader(context.cluster(), METADATA_GROUP, context.deadline, request).await?;
    match answer.outcome.and_then(|o| o.outcome) {
        Some(Outcome::Done(collection)) => Ok(Ok(collection)),
        Some(Outcome::Refusal(refusal)) => Ok(Err(MetadataRefusal::try_from(refusal).unwrap_or_default())),
        None => Err(ApiError::new(Reason::Internal, "the metadata leader answered without an outcome")),
    }
}

/// Call this after a change: requests through this coordinator see it from now on, others with their next poll.
pub(super) async fn refresh_map(context: &Context) {
    if let Err(error) = context.cluster().fresh_map(context.deadline).await {
        tracing::debug!(%error, "a change of the metadata is not in the cache yet");
    }
}

/// The error for a refusal that is not about what the client named.
pub(super) fn other_refusal(refusal: MetadataRefusal) -> ApiError {
    if refusal == MetadataRefusal::NoCluster {
        return ApiError::new(Reason::ClusterForming, "the cluster is not formed yet");
    }
    let text = format!("the metadata leader refused the command for an unexpected reason: {refusal:?}");
    ApiError::new(Reason::Internal, text)
}
