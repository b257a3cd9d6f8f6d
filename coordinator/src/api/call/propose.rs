//! Changes the metadata by commands to its leader.

use omma_common::error::{ApiError, Reason};
use omma_common::ids::METADATA_GROUP;
use omma_proto::internal::v1::metadata_command::Command;
use omma_proto::internal::v1::metadata_outcome::Outcome;
use omma_proto::internal::v1::{self as node, MetadataCommand, MetadataRejection, RememberRequest, RequestIdentity};
use omma_proto::v1 as pb;

use super::model_files;
use super::rejections::{other_rejection, refused};
use crate::cluster_map::send_to_leader;
use crate::context::Context;

/// A command that was executed, now or for an earlier call with the same request id.
#[derive(Debug)]
pub(crate) struct Done {
    /// The collection that it changed, if any.
    pub(crate) collection: pb::Collection,
    /// The command of the earlier call, if there was one.
    pub(crate) first_command: Option<Command>,
    /// The job that it started or found; 0: none.
    pub(crate) job_id: u64,
}

/// Replicates a command in the metadata group. Returns what it did, or why it had no effect. With `request`, it takes
/// effect once however often it is proposed. Fails with `QUOTA_EXCEEDED` if a tenant would have too much.
pub(crate) async fn propose(
    context: &Context,
    request: Option<&RequestIdentity>,
    mut command: Command,
) -> Result<Result<Done, MetadataRejection>, ApiError> {
    let projections = model_files::take_projections(&mut command);
    if projections.is_empty() {
        return send(context, request, command, false).await;
    }
    // Weights are only stored for a command that will be accepted, which another one of the same client could still
    // change.
    let _turn = context
        .coordinator
        .limiters
        .transfers
        .acquire(context.client.0, 1)
        .await;
    match send(context, request, command.clone(), true).await? {
        Ok(Done {
            first_command: None, ..
        }) => {}
        refused_or_repeated => return Ok(refused_or_repeated),
    }
    for projection in &projections {
        Box::pin(model_files::store(context, projection)).await?;
    }
    send(context, request, command, false).await
}

async fn send(
    context: &Context,
    request: Option<&RequestIdentity>,
    command: Command,
    dry_run: bool,
) -> Result<Result<Done, MetadataRejection>, ApiError> {
    let quotas = node::Quotas {
        ignore_tenant_limits: context.caller.is_cluster_admin(),
        caller_collections: context.caller.named_collections(),
        ..node::Quotas::from(context.coordinator.limits.quotas)
    };
    let command = Some(MetadataCommand {
        command: Some(command),
        request: request.cloned(),
    });
    let request = node::ProposeMetadataRequest {
        command,
        quotas: Some(quotas),
        client: context.client.0,
        dry_run,
    };
    let response = send_to_leader(context.cluster(), METADATA_GROUP, context.deadline, request).await?;
    let node::MetadataOutcome {
        outcome,
        first_command,
        job_id,
        ..
    } = response.outcome.unwrap_or_default();
    match outcome {
        Some(Outcome::Done(collection)) => Ok(Ok(Done {
            collection,
            job_id,
            first_command: first_command.and_then(|first| first.command),
        })),
        Some(Outcome::Rejection(rejection)) => match MetadataRejection::try_from(rejection).unwrap_or_default() {
            MetadataRejection::RequestIdReused => Err(ApiError::field(
                "request_id",
                "was used for another request: give each request a new one",
            )),
            rejection => Ok(Err(rejection)),
        },
        None => Err(ApiError::new(
            Reason::Internal,
            "the metadata leader answered without an outcome",
        )),
    }
}

/// Notes an operation that has many commands in the shard groups. Returns the earlier note of the same request, if
/// there is one.
pub(crate) async fn note(
    context: &Context,
    request: &RequestIdentity,
    note: RememberRequest,
) -> Result<Option<RememberRequest>, ApiError> {
    match propose(context, Some(request), Command::RememberRequest(note))
        .await?
        .map(|done| done.first_command)
    {
        Ok(Some(Command::RememberRequest(first))) => Ok(Some(first)),
        Ok(_) => Ok(None),
        Err(rejection) => Err(other_rejection(rejection)),
    }
}

/// Call this after a change: requests through this coordinator see it from now on, others with their next poll.
pub(crate) async fn refresh_map(context: &Context) {
    if let Err(error) = context.cluster().fresh_map(context.deadline).await {
        tracing::debug!(%error, "a change of the metadata is not in the cache yet");
    }
}

/// Proposes a change of the collection `name`.
pub(crate) async fn change(
    context: &Context,
    identity: &node::RequestIdentity,
    name: &str,
    command: Command,
) -> Result<Done, ApiError> {
    let response = propose(context, Some(identity), command).await?;
    refresh_map(context).await;
    let is_alias = context.cluster().map().await?.aliases.contains_key(name);
    response.map_err(|rejection| {
        refused(
            if is_alias {
                MetadataRejection::IsAlias
            } else {
                rejection
            },
            name,
        )
    })
}
