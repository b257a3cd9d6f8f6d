//! `omma cluster`: manages nodes, shard groups and rebalancing.
//!
//! Image IDs are hashed into 4,096 slots, and each slot belongs to one shard group (a Raft group). Rebalancing moves
//! replicas between nodes, and slots between shard groups.

mod recover;
mod replication;

use std::time::Duration;

use clap::Subcommand;
use omma_cli_common::text::{duration_from_proto, format_count, format_duration, format_thousands};
use omma_client::Omma;
use omma_client::proto::{GetClusterStatusResponse, Move, NodeState, SlotMove};
use omma_common::ids::METADATA_GROUP;
use omma_terminal::Context;
use omma_terminal::exit::CliError;
use omma_terminal::json;
use omma_terminal::output::print_note;
use omma_terminal::table::{Column, Table};
use serde_json::{Value, json};

use super::status::node_address;

/// Interval between two status requests while waiting.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Debug, Subcommand)]
pub(crate) enum ClusterCommand {
    /// Show the cluster's health, nodes and shard groups, like `omma status`
    Status,
    /// Move all replicas off a node, and wait until it is empty
    Drain {
        /// ID or address of the node.
        node: String,
        /// Return immediately. The cluster continues in the background.
        #[arg(long)]
        no_wait: bool,
    },
    /// Let a draining or drained node hold replicas again
    Undrain {
        /// ID or address of the node.
        node: String,
    },
    /// Permanently remove a node that is drained, or that is unreachable and has no replicas
    Remove {
        /// ID or address of the node.
        node: String,
    },
    /// Set the number of shard groups, and wait until the slots are evenly distributed
    Groups {
        /// Number of shard groups, from 1 to 4096. Increasing it moves slots to new groups. Decreasing it empties and
        /// removes the extra groups.
        #[arg(value_parser = clap::value_parser!(u32).range(1..=4096))]
        groups: u32,
        /// Return immediately. The cluster continues in the background.
        #[arg(long)]
        no_wait: bool,
    },
    /// Show or set the number of replicas of each shard group, and wait until all groups have that many
    Replication(replication::ReplicationArgs),
    /// Pause all moves of replicas and slots
    Pause,
    /// Resume moves of replicas and slots
    Resume,
    /// Show the replica moves and slot moves that are in progress
    Moves,
    /// Restore service after a majority of nodes is permanently lost
    ///
    /// Without --lost-nodes, this is a dry run that shows what survives. With it, the surviving replicas form new
    /// quorums. Acknowledged writes may be missing afterward, and the lost nodes can never rejoin with their data.
    Recover(recover::RecoverArgs),
}

pub(crate) async fn run(context: &Context, command: ClusterCommand) -> Result<(), CliError> {
    let omma = context.connect().await?;
    let output = context.output;
    match command {
        ClusterCommand::Status => super::status::print_status(context, &omma).await,
        ClusterCommand::Drain { node, no_wait } => {
            let id = omma.drain_node(&node).await?;
            if no_wait {
                let text = || format!("{node} is being drained; `omma cluster moves` shows the progress.");
                return output.print_result(|| node_json(id, NodeState::Draining), text);
            }
            poll_until_done(|| drain_progress(&omma, id)).await?;
            let text = || format!("{node} is drained and can be stopped.");
            output.print_result(|| node_json(id, NodeState::Drained), text)
        }
        ClusterCommand::Undrain { node } => {
            let id = omma.undrain_node(&node).await?;
            output.print_result(
                || node_json(id, NodeState::Active),
                || format!("{node} may hold replicas again."),
            )
        }
        ClusterCommand::Remove { node } => {
            drain_if_dead_and_empty(&omma, &node).await?;
            let id = omma.remove_node(&node).await?;
            let text = || format!("{node} was removed from the cluster.");
            output.print_result(|| json!({ "node_id": id.to_string(), "removed": true }), text)
        }
        ClusterCommand::Groups { groups, no_wait } => {
            omma.set_group_count(groups).await?;
            if !no_wait {
                poll_until_done(|| reshard_progress(&omma, groups)).await?;
            }
            let text = || {
                if no_wait {
                    "The number of groups is changing; `omma cluster moves` shows the progress.".to_owned()
                } else {
                    format!(
                        "The cluster has {}.",
                        format_count(groups.into(), "shard group", "shard groups")
                    )
                }
            };
            output.print_result(|| json!({ "groups": groups, "done": !no_wait }), text)
        }
        ClusterCommand::Replication(args) => replication::run(context, &omma, args).await,
        ClusterCommand::Recover(args) => recover::run(context, &omma, args).await,
        ClusterCommand::Pause => {
            omma.pause_moves().await?;
            output.print_result(
                || json!({ "paused": true }),
                || "Moves are paused until `omma cluster resume`.".into(),
            )
        }
        ClusterCommand::Resume => {
            omma.resume_moves().await?;
            output.print_result(|| json!({ "paused": false }), || "Moves are resumed.".into())
        }
        ClusterCommand::Moves => {
            let (moves, paused) = omma.list_replica_moves().await?;
            let slot_moves = omma.list_slot_moves().await?;
            let status = omma.status().await?;
            let render_json = || json!({ "paused": paused, "moves": moves, "slot_moves": slot_moves });
            let render_text = || {
                format!(
                    "{}\n{}",
                    replica_table(&moves, paused, &status),
                    slot_table(&slot_moves)
                )
            };
            output.print_result(render_json, render_text)
        }
    }
}

/// Drains an unreachable node whose replicas have already been rebuilt elsewhere. This moves no images, but ensures that
/// the node no longer votes in the metadata group.
async fn drain_if_dead_and_empty(omma: &Omma, name: &str) -> Result<(), CliError> {
    let status = omma.status().await?;
    let is_dead_and_empty = status
        .nodes
        .iter()
        .filter(|node| node.address == name || node.node_id.to_string() == name)
        .any(|node| node.state() == NodeState::Active && !node.reachable && node.replica_count == 0);
    if is_dead_and_empty {
        let id = omma.drain_node(name).await?;
        poll_until_done(|| drain_progress(omma, id)).await?;
    }
    Ok(())
}

fn node_json(id: u64, state: NodeState) -> Value {
    json!({ "node_id": id.to_string(), "state": json::enum_name(state) })
}

/// Polls `progress` until it returns `None`, and prints each change. Failed requests are retried, because the operation
/// continues in the cluster regardless.
pub(super) async fn poll_until_done(
    progress: impl AsyncFn() -> Result<Option<String>, CliError>,
) -> Result<(), CliError> {
    let mut last_printed = String::new();
    loop {
        match progress().await {
            Ok(None) => return Ok(()),
            Ok(Some(text)) if text == last_printed => {}
            Ok(Some(text)) => {
                print_note(&text);
                last_printed = text;
            }
            Err(CliError::Client(error)) => print_note(format!("omma: {error}; trying again")),
            Err(error) => return Err(error),
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Describes the progress of draining a node, or returns `None` once it is drained.
async fn drain_progress(omma: &Omma, node_id: u64) -> Result<Option<String>, CliError> {
    let status = omma.status().await?;
    let Some(node) = status.nodes.iter().find(|node| node.node_id == node_id) else {
        return Err(CliError::Failed(
            "the node was removed from the cluster while it was draining".into(),
        ));
    };
    match node.state() {
        NodeState::Draining => {}
        NodeState::Drained => return Ok(None),
        state => {
            let text = format!(
                "the node is not being drained any more: it is {}",
                json::enum_name(state)
            );
            return Err(CliError::Failed(text));
        }
    }

    let (moves, paused) = omma.list_replica_moves().await?;
    let moves = moves
        .iter()
        .filter(|replica_move| replica_move.from_node_id == node_id)
        .map(describe_replica_move);
    let summary = format!(
        "{} left",
        format_count(node.replica_count.into(), "replica", "replicas")
    );
    Ok(Some(progress_line(summary, moves, paused)))
}

/// Describes the progress of resharding to `groups` shard groups, or returns `None` once the slots are balanced and
/// all moves have finished.
async fn reshard_progress(omma: &Omma, groups: u32) -> Result<Option<String>, CliError> {
    let status = omma.status().await?;
    if status.target_group_count != groups {
        let current_target = status.target_group_count;
        return Err(CliError::Failed(format!(
            "another command has set the number of shard groups to {current_target}"
        )));
    }

    let slot_counts: Vec<u32> = status
        .groups
        .iter()
        .filter(|group| group.group_id != METADATA_GROUP)
        .map(|group| group.slot_count)
        .collect();
    let max_slots = slot_counts.iter().max().unwrap_or(&0);
    let min_slots = slot_counts.iter().min().unwrap_or(&0);
    let is_balanced = max_slots - min_slots <= 1;
    let moves = omma.list_slot_moves().await?;
    if slot_counts.len() == groups as usize && is_balanced && moves.is_empty() {
        return Ok(None);
    }

    let moves = moves.iter().map(|slot_move| {
        let label = format!("group {} to {}", slot_move.from_group_id, slot_move.to_group_id);
        describe_move(
            &label,
            &json::enum_name(slot_move.phase()),
            slot_move.done,
            slot_move.total,
            slot_move.remaining.as_ref(),
        )
    });

    let summary = format!(
        "{}, aiming for {groups}",
        format_count(slot_counts.len() as u64, "shard group", "shard groups")
    );
    Ok(Some(progress_line(summary, moves, status.moves_paused)))
}

fn progress_line(summary: String, moves: impl Iterator<Item = String>, paused: bool) -> String {
    let mut parts = vec![summary];
    parts.extend(moves);
    if paused {
        parts.push("moves are paused: run `omma cluster resume` to continue".to_owned());
    }
    parts.join("; ")
}

fn describe_replica_move(replica_move: &Move) -> String {
    describe_move(
        &format!("group {}", replica_move.group_id),
        &json::enum_name(replica_move.phase()),
        replica_move.done,
        replica_move.total,
        replica_move.remaining.as_ref(),
    )
}

/// Formats the progress of one move, such as "group 2: copying, 40 of 1,200 images, about 29.0 s left".
fn describe_move(label: &str, phase: &str, done: u64, total: u64, remaining: Option<&prost_types::Duration>) -> String {
    let mut text = format!("{label}: {phase}");
    if phase == "copying" {
        text.push_str(&format!(
            ", {} of {} images",
            format_thousands(done),
            format_thousands(total)
        ));
        if remaining.is_some() {
            text.push_str(&format!(", about {} left", format_optional_duration(remaining)));
        }
    }
    text
}

fn format_optional_duration(value: Option<&prost_types::Duration>) -> String {
    value.map_or_else(String::new, |value| format_duration(duration_from_proto(Some(value))))
}

fn slot_table(moves: &[SlotMove]) -> String {
    if moves.is_empty() {
        return "No slots are moving.".to_owned();
    }

    let mut table = Table::new(&[
        Column::left("from group"),
        Column::left("to"),
        Column::right("slots"),
        Column::left("phase"),
        Column::right("images"),
        Column::right("total"),
        Column::right("elapsed"),
        Column::right("eta"),
    ]);
    for slot_move in moves {
        table.add_row([
            slot_move.from_group_id.to_string(),
            slot_move.to_group_id.to_string(),
            format_thousands(slot_move.slot_count.into()),
            json::enum_name(slot_move.phase()),
            format_thousands(slot_move.done),
            format_thousands(slot_move.total),
            format_optional_duration(slot_move.elapsed.as_ref()),
            format_optional_duration(slot_move.remaining.as_ref()),
        ]);
    }
    table.render()
}

fn replica_table(moves: &[Move], paused: bool, status: &GetClusterStatusResponse) -> String {
    let mut table = Table::new(&[
        Column::left("group"),
        Column::left("from"),
        Column::left("to"),
        Column::left("reason"),
        Column::left("phase"),
        Column::right("images"),
        Column::right("total"),
        Column::right("elapsed"),
        Column::right("eta"),
    ]);
    // A move that adds or removes a replica has only one node.
    let address = |node_id| match node_id {
        0 => String::new(),
        _ => node_address(status, node_id),
    };
    for replica_move in moves {
        table.add_row([
            replica_move.group_id.to_string(),
            address(replica_move.from_node_id),
            address(replica_move.to_node_id),
            json::enum_name(replica_move.reason()),
            json::enum_name(replica_move.phase()),
            format_thousands(replica_move.done),
            format_thousands(replica_move.total),
            format_optional_duration(replica_move.elapsed.as_ref()),
            format_optional_duration(replica_move.remaining.as_ref()),
        ]);
    }

    let pause_note = if paused {
        "Moves are paused. Run `omma cluster resume` to continue.\n"
    } else {
        ""
    };
    if moves.is_empty() {
        format!("{pause_note}No replica is moving.")
    } else {
        format!("{pause_note}{}", table.render())
    }
}
