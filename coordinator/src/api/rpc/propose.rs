//! Proposes commands to the metadata group, the Raft group that stores the cluster metadata.

use omma_common::error::{ApiError, Reason};
use omma_common::ids::METADATA_GROUP;
use omma_nodes::cluster_map::send_to_leader;
use omma_proto::v1 as pb;
use omma_proto_internal::v1::metadata_command::Command;
use omma_proto_internal::v1::metadata_outcome::Outcome;
use omma_proto_internal::v1::{self as node, IdempotencyKey, MetadataCommand, MetadataRejection, RememberRequest};

use super::model_files;
use super::rejections::{collection_error, generic_rejection_error};
use crate::context::Context;

/// The result of a command that was applied, either now or by an earlier attempt with the same request ID.
#[derive(Debug)]
pub(crate) struct AppliedCommand {
    /// The collection that the command changed, if any.
    pub(crate) collection: pb::Collection,
    /// The command of the earlier attempt, if this was a retry.
    pub(crate) original_command: Option<Command>,
    /// The ID of the job that the command started or found running, or 0 if the command involves no job.
    pub(crate) job_id: u64,
}

/// Whether the metadata leader applies a command, or only checks that it would succeed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Mode {
    Apply,
    DryRun,
}

/// Proposes a command to the metadata group, and returns its result or its rejection. `idempotency_key` identifies the
/// client's request across retries. If it is set, the command is applied at most once.
///
/// # Errors
/// Fails if the metadata leader is unavailable, or with `QUOTA_EXCEEDED` if the command would exceed a quota.
pub(crate) async fn propose(
    context: &Context,
    idempotency_key: Option<&IdempotencyKey>,
    mut command: Command,
) -> Result<Result<AppliedCommand, MetadataRejection>, ApiError> {
    let all_weights = model_files::take_weights(&mut command);
    if all_weights.is_empty() {
        return send(context, idempotency_key, command, Mode::Apply).await;
    }

    // The command adds fields with weight matrices, which are uploaded to the shard nodes instead of being written to
    // the Raft log. Before the upload, a dry run checks that the weights fit into the quota. The permit keeps other
    // requests of this client from using up that quota between the dry run and the real proposal.
    let _permit = context
        .coordinator
        .limiters
        .acquire_transfer_permit(context.client)
        .await;
    match send(context, idempotency_key, command.clone(), Mode::DryRun).await? {
        // The command is valid, and no earlier attempt has applied it, so continue with the upload.
        Ok(AppliedCommand {
            original_command: None, ..
        }) => {}
        rejection_or_replay => return Ok(rejection_or_replay),
    }

    for weights in &all_weights {
        Box::pin(model_files::upload_weights(context, weights)).await?;
    }
    send(context, idempotency_key, command, Mode::Apply).await
}

async fn send(
    context: &Context,
    idempotency_key: Option<&IdempotencyKey>,
    command: Command,
    mode: Mode,
) -> Result<Result<AppliedCommand, MetadataRejection>, ApiError> {
    let quotas = node::Quotas {
        ignore_tenant_limits: context.caller.is_cluster_admin(),
        caller_collections: context.caller.named_collections(),
        ..node::Quotas::from(context.coordinator.limits.quotas)
    };
    let command = Some(MetadataCommand {
        command: Some(command),
        request: idempotency_key.cloned(),
    });
    let request = node::ProposeMetadataRequest {
        command,
        quotas: Some(quotas),
        client: context.client.0,
        dry_run: mode == Mode::DryRun,
    };
    let response = send_to_leader(context.cluster(), METADATA_GROUP, context.deadline, request).await?;

    let node::MetadataOutcome {
        outcome,
        first_command,
        job_id,
        ..
    } = response.outcome.unwrap_or_default();
    match outcome {
        Some(Outcome::Done(collection)) => Ok(Ok(AppliedCommand {
            collection,
            job_id,
            original_command: first_command.and_then(|first_attempt| first_attempt.command),
        })),
        Some(Outcome::Rejection(rejection)) => match MetadataRejection::try_from(rejection).unwrap_or_default() {
            MetadataRejection::RequestIdReused => Err(ApiError::invalid_field(
                "request_id",
                "was used for another request: give each request a new one",
            )),
            rejection => Ok(Err(rejection)),
        },
        None => Err(ApiError::new(
            Reason::Internal,
            "the metadata leader's response has no outcome",
        )),
    }
}

/// Records which collection a request's name or alias resolved to, so that a retry can use the same collection even if
/// the alias has changed. If this is a retry, returns the record of the first attempt.
pub(crate) async fn remember_request(
    context: &Context,
    idempotency_key: &IdempotencyKey,
    record: RememberRequest,
) -> Result<Option<RememberRequest>, ApiError> {
    let outcome = propose(context, Some(idempotency_key), Command::RememberRequest(record)).await?;
    match outcome.map(|applied_command| applied_command.original_command) {
        Ok(Some(Command::RememberRequest(first_attempt))) => Ok(Some(first_attempt)),
        Ok(_) => Ok(None),
        Err(rejection) => Err(generic_rejection_error(rejection)),
    }
}

/// Refreshes the cluster map, this coordinator's cached copy of the metadata, so that it shows a change immediately.
/// Other coordinators see the change with their next poll.
pub(crate) async fn refresh_cluster_map(context: &Context) {
    if let Err(error) = context.cluster().fresh_map(context.deadline).await {
        tracing::debug!(%error, "cannot refresh the cluster map after a metadata change");
    }
}

/// Proposes a change to the collection `name`, refreshes the cluster map, and converts a rejection into an error.
pub(crate) async fn change_collection(
    context: &Context,
    idempotency_key: &node::IdempotencyKey,
    name: &str,
    command: Command,
) -> Result<AppliedCommand, ApiError> {
    let response = propose(context, Some(idempotency_key), command).await?;
    refresh_cluster_map(context).await;

    // A collection cannot be changed through an alias. If `name` is an alias, report that as the cause of a rejection.
    let is_alias = context.cluster().map().await?.aliases.contains_key(name);
    response.map_err(|rejection| {
        let rejection = if is_alias {
            MetadataRejection::IsAlias
        } else {
            rejection
        };
        collection_error(rejection, name)
    })
}
