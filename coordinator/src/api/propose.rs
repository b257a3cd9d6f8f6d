//! Changes the metadata by commands to its leader.

use omma_common::error::{ApiError, Reason};
use omma_common::ids::METADATA_GROUP;
use omma_proto::internal::v1 as node;
use omma_proto::internal::v1::metadata_command::Command;
use omma_proto::internal::v1::metadata_outcome::Outcome;
use omma_proto::internal::v1::{MetadataCommand, MetadataRefusal, RememberRequest, RequestIdentity};
use omma_proto::v1 as pb;

use crate::context::Context;
use crate::router::call_leader;

/// A command that was executed, now or for an earlier call with the same request id.
#[derive(Debug)]
pub(super) struct Done {
    /// The collection that it changed, if any.
    pub(super) collection: pb::Collection,
    /// The command of the earlier call, if there was one.
    pub(super) first_command: Option<Command>,
    /// The job that it started or found; 0: none.
    pub(super) job_id: u64,
}

/// Replicates a command in the metadata group. Returns what it did, or why it had no effect. With `request`, it takes
/// effect once however often it is proposed.
pub(super) async fn propose(
    context: &Context,
    request: Option<&RequestIdentity>,
    command: Command,
) -> Result<Result<Done, MetadataRefusal>, ApiError> {
    let command = Some(MetadataCommand { command: Some(command), request: request.cloned() });
    let request = node::ProposeMetadataRequest { command };
    let answer = call_leader(context.cluster(), METADATA_GROUP, context.deadline, request).await?;
    let node::MetadataOutcome { outcome, first_command, job_id, .. } = answer.outcome.unwrap_or_default();
    match outcome {
        Some(Outcome::Done(collection)) => {
            Ok(Ok(Done { collection, job_id, first_command: first_command.and_then(|first| first.command) }))
        }
        Some(Outcome::Refusal(refusal)) => match MetadataRefusal::try_from(refusal).unwrap_or_default() {
            MetadataRefusal::RequestIdReused => {
                Err(ApiError::field("request_id", "was used for another request: give each request a new one"))
            }
            refusal => Ok(Err(refusal)),
        },
        None => Err(ApiError::new(Reason::Internal, "the metadata leader answered without an outcome")),
    }
}

/// Notes an operation that has many commands in the shard groups. Returns the earlier note of the same request, if
/// there is one.
pub(super) async fn note(
    context: &Context,
    request: &RequestIdentity,
    note: RememberRequest,
) -> Result<Option<RememberRequest>, ApiError> {
    match propose(context, Some(request), Command::RememberRequest(note)).await?.map(|done| done.first_command) {
        Ok(Some(Command::RememberRequest(first))) => Ok(Some(first)),
        Ok(_) => Ok(None),
        Err(refusal) => Err(other_refusal(refusal)),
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
    if refusal == MetadataRefusal::TooManyJobs {
        return ApiError::new(
            Reason::Overloaded,
            "too many jobs have not ended: wait for some, or cancel them (`omma jobs`)",
        );
    }
    if refusal == MetadataRefusal::NoCluster {
        return ApiError::new(Reason::ClusterForming, "the cluster is not formed yet");
    }
    let text = format!("the metadata leader refused the command for an unexpected reason: {refusal:?}");
    ApiError::new(Reason::Internal, text)
}
