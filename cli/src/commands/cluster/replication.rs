//! `omma cluster replication`: shows or changes the number of replicas of each shard group.

use omma_cli_common::text::format_count;
use omma_client::Omma;
use omma_client::proto::{GetClusterStatusResponse, MoveReason};
use omma_common::ids::METADATA_GROUP;
use omma_terminal::Context;
use omma_terminal::exit::CliError;
use serde_json::json;

use super::{describe_replica_move, poll_until_done, progress_line};

#[derive(Debug, clap::Args)]
pub(crate) struct ReplicationArgs {
    /// Number of replicas of each shard group, at most the number of shard nodes. 3 survives the loss of one node, and
    /// 5 the loss of two. Read replicas do not count.
    #[arg(value_parser = clap::value_parser!(u32).range(1..))]
    replicas: Option<u32>,
    /// Return immediately. The cluster continues in the background.
    #[arg(long, requires = "replicas")]
    no_wait: bool,
}

pub(super) async fn run(context: &Context, omma: &Omma, args: ReplicationArgs) -> Result<(), CliError> {
    if let Some(factor) = args.replicas {
        omma.set_replication_factor(factor).await?;
        if !args.no_wait {
            poll_until_done(|| wait_progress(omma, factor)).await?;
        }
    }

    let status = omma.status().await?;
    let factor = status.replication_factor;
    if factor == 0 {
        let message = "the coordinator is too old to report the replication factor: upgrade it";
        return Err(CliError::Failed(message.into()));
    }
    let progress = describe_progress(&status);
    let text = || match &progress {
        Some(progress) => format!("The replication factor is changing: {progress}. `omma cluster moves` shows more."),
        None => format!("Each shard group has {}.", format_replicas(factor)),
    };
    let json = || json!({ "replication_factor": factor, "done": progress.is_none() });
    context.output.print_result(json, text)
}

/// Describes the progress toward `factor` replicas, or returns `None` once it is reached.
async fn wait_progress(omma: &Omma, factor: u32) -> Result<Option<String>, CliError> {
    let status = omma.status().await?;
    if status.replication_factor != factor {
        let current = status.replication_factor;
        let message = format!("another command has set the replication factor to {current}");
        return Err(CliError::Failed(message));
    }
    let Some(summary) = describe_progress(&status) else {
        return Ok(None);
    };

    let (mut moves, paused) = omma.list_replica_moves().await?;
    moves.retain(|replica_move| replica_move.reason() == MoveReason::Replication);
    let moves = moves.iter().map(describe_replica_move);
    Ok(Some(progress_line(summary, moves, paused)))
}

/// Says how many shard groups have reached the replication factor, or returns `None` if all have.
fn describe_progress(status: &GetClusterStatusResponse) -> Option<String> {
    let factor = status.replication_factor;
    let groups = status.groups.iter().filter(|group| group.group_id != METADATA_GROUP);
    let total = groups.clone().count();
    let done = groups.filter(|group| group.replicas.len() == factor as usize).count();
    (done < total).then(|| format!("{done} of {total} shard groups have {}", format_replicas(factor)))
}

fn format_replicas(count: u32) -> String {
    format_count(count.into(), "replica", "replicas")
}
