//! `omma cluster …`: nodes, shard groups and moves.

use std::time::Duration;

use clap::Subcommand;
use omma_client::Omma;
use omma_client::proto::{GetClusterStatusResponse, Move, NodeState, SlotMove};
use serde_json::{Value, json};

use super::Context;
use super::status::address;
use crate::exit::CliError;
use crate::json;
use crate::output::note;
use crate::table::Table;
use crate::text::{count, duration, proto_duration, thousands};

/// Interval between two status requests while waiting.
const POLL: Duration = Duration::from_millis(500);

#[derive(Debug, Subcommand)]
pub(crate) enum ClusterCommand {
    /// Move all replicas off a node, and wait until it holds none
    Drain {
        /// Id or address of the node.
        node: String,
        /// Return at once; the cluster continues in the background.
        #[arg(long)]
        no_wait: bool,
    },
    /// Let a draining or drained node hold replicas again
    Undrain {
        /// Id or address of the node.
        node: String,
    },
    /// Remove a drained node from the cluster for good
    Remove {
        /// Id or address of the node.
        node: String,
    },
    /// Set the number of shard groups, and wait until all have equal shares of the slots
    Groups {
        /// Number of shard groups, 1 to 4096. With more groups, slots move to the new ones. With fewer, the surplus
        /// ones are emptied and removed.
        #[arg(value_parser = clap::value_parser!(u32).range(1..=4096))]
        groups: u32,
        /// Return at once; the cluster continues in the background.
        #[arg(long)]
        no_wait: bool,
    },
    /// Pause all moves of replicas and slots
    Pause,
    /// Resume moves of replicas and slots
    Resume,
    /// Show replicas that move between nodes, and slots that move between groups
    Moves,
}

pub(crate) async fn run(context: &Context, command: ClusterCommand) -> Result<(), CliError> {
    let omma = context.connect().await?;
    let output = context.output;
    match command {
        ClusterCommand::Drain { node, no_wait } => {
            let id = omma.drain_node(&node).await?;
            if no_wait {
                let text = || format!("{node} is being drained; `omma cluster moves` shows the progress.");
                return output.result(|| node_json(id, NodeState::Draining), text);
            }
            wait(|| draining(&omma, id)).await?;
            let text = || format!("{node} holds nothing any more; it can be stopped.");
            output.result(|| node_json(id, NodeState::Drained), text)
        }
        ClusterCommand::Undrain { node } => {
            let id = omma.undrain_node(&node).await?;
            output.result(
                || node_json(id, NodeState::Active),
                || format!("{node} may hold replicas again."),
            )
        }
        ClusterCommand::Remove { node } => {
            let id = omma.remove_node(&node).await?;
            let text = || format!("{node} was removed from the cluster.");
            output.result(|| json!({ "node_id": id.to_string(), "removed": true }), text)
        }
        ClusterCommand::Groups { groups, no_wait } => {
            omma.set_group_count(groups).await?;
            if !no_wait {
                wait(|| regrouping(&omma, groups)).await?;
            }
            let text = || match no_wait {
                true => "The number of groups is changing; `omma cluster moves` shows the progress.".to_owned(),
                false => format!(
                    "The cluster has {}.",
                    count(groups.into(), "shard group", "shard groups")
                ),
            };
            output.result(|| json!({ "groups": groups, "done": !no_wait }), text)
        }
        ClusterCommand::Pause => {
            omma.pause_moves().await?;
            output.result(
                || json!({ "paused": true }),
                || "Moves are paused until `omma cluster resume`.".into(),
            )
        }
        ClusterCommand::Resume => {
            omma.resume_moves().await?;
            output.result(|| json!({ "paused": false }), || "Moves are resumed.".into())
        }
        ClusterCommand::Moves => {
            let (moves, paused) = omma.moves().await?;
            let slot_moves = omma.slot_moves().await?;
            let status = omma.status().await?;
            let all = || json!({ "paused": paused, "moves": moves, "slot_moves": slot_moves });
            let human = || {
                format!(
                    "{}\n{}",
                    replica_table(&moves, paused, &status),
                    slot_table(&slot_moves)
                )
            };
            output.result(all, human)
        }
    }
}

fn node_json(id: u64, state: NodeState) -> Value {
    json!({ "node_id": id.to_string(), "state": json::name(state) })
}

/// Waits until `progress` returns nothing more, and prints it when it changes. A failed request does not matter: the
/// cluster continues meanwhile.
async fn wait(progress: impl AsyncFn() -> Result<Option<String>, CliError>) -> Result<(), CliError> {
    let mut last = String::new();
    loop {
        match progress().await {
            Ok(None) => return Ok(()),
            Ok(Some(text)) if text == last => {}
            Ok(Some(text)) => {
                note(&text);
                last = text;
            }
            Err(CliError::Client(error)) => note(format!("omma: {error}; trying again")),
            Err(error) => return Err(error),
        }
        tokio::time::sleep(POLL).await;
    }
}

/// Progress of draining a node, until it holds nothing any more.
async fn draining(omma: &Omma, node_id: u64) -> Result<Option<String>, CliError> {
    let status = omma.status().await?;
    let Some(node) = status.nodes.iter().find(|n| n.node_id == node_id) else {
        return Err(CliError::Failed(
            "the node was removed from the cluster meanwhile".into(),
        ));
    };
    match node.state() {
        NodeState::Draining => {}
        NodeState::Drained => return Ok(None),
        state => {
            let text = format!("the node is not being drained any more: it is {}", json::name(state));
            return Err(CliError::Failed(text));
        }
    }
    let (moves, paused) = omma.moves().await?;
    let moves = moves.iter().filter(|m| m.from_node_id == node_id).map(|m| {
        let group = format!("group {}", m.group_id);
        progress(&group, &json::name(m.phase()), m.done, m.total, m.remaining.as_ref())
    });
    let left = format!("{} left", count(node.replica_count.into(), "replica", "replicas"));
    Ok(Some(progress_line(left, moves, paused)))
}

/// Progress of a change to `groups` groups, until these have equal shares of the slots, and no slots move.
async fn regrouping(omma: &Omma, groups: u32) -> Result<Option<String>, CliError> {
    let status = omma.status().await?;
    if status.target_group_count != groups {
        let other = status.target_group_count;
        return Err(CliError::Failed(format!(
            "another command has set the number of shard groups to {other}"
        )));
    }
    let slots: Vec<u32> = status
        .groups
        .iter()
        .filter(|g| g.group_id != 0)
        .map(|g| g.slot_count)
        .collect();
    let even = slots.iter().max().unwrap_or(&0) - slots.iter().min().unwrap_or(&0) <= 1;
    let moves = omma.slot_moves().await?;
    if slots.len() == groups as usize && even && moves.is_empty() {
        return Ok(None);
    }
    let moves = moves.iter().map(|m| {
        let groups = format!("group {} to {}", m.from_group_id, m.to_group_id);
        progress(&groups, &json::name(m.phase()), m.done, m.total, m.remaining.as_ref())
    });
    let there_are = format!(
        "{} of {groups}",
        count(slots.len() as u64, "shard group", "shard groups")
    );
    Ok(Some(progress_line(there_are, moves, status.moves_paused)))
}

fn progress_line(first: String, moves: impl Iterator<Item = String>, paused: bool) -> String {
    let paused = paused.then(|| "moves are paused: `omma cluster resume` resumes them".to_owned());
    [first]
        .into_iter()
        .chain(moves)
        .chain(paused)
        .collect::<Vec<_>>()
        .join("; ")
}

/// "group 2: copying, 40 of 1,200 images, about 29.0 s left"
fn progress(what: &str, phase: &str, done: u64, total: u64, remaining: Option<&prost_types::Duration>) -> String {
    let mut text = format!("{what}: {phase}");
    if phase == "copying" {
        text.push_str(&format!(", {} of {} images", thousands(done), thousands(total)));
        if remaining.is_some() {
            text.push_str(&format!(", about {} left", time(remaining)));
        }
    }
    text
}

fn time(d: Option<&prost_types::Duration>) -> String {
    d.map_or_else(String::new, |d| duration(proto_duration(Some(d))))
}

fn slot_table(moves: &[SlotMove]) -> String {
    if moves.is_empty() {
        return "No slots are moving.".to_owned();
    }
    let mut table = Table::new(&["from group", "to", ">slots", "phase", ">images", ">of", ">for", ">left"]);
    for m in moves {
        table.row([
            m.from_group_id.to_string(),
            m.to_group_id.to_string(),
            thousands(m.slot_count.into()),
            json::name(m.phase()),
            thousands(m.done),
            thousands(m.total),
            time(m.elapsed.as_ref()),
            time(m.remaining.as_ref()),
        ]);
    }
    table.render()
}

fn replica_table(moves: &[Move], paused: bool, status: &GetClusterStatusResponse) -> String {
    let mut table = Table::new(&[
        "group", "from", "to", "reason", "phase", ">images", ">of", ">for", ">left",
    ]);
    for m in moves {
        table.row([
            m.group_id.to_string(),
            address(status, m.from_node_id),
            address(status, m.to_node_id),
            json::name(m.reason()),
            json::name(m.phase()),
            thousands(m.done),
            thousands(m.total),
            time(m.elapsed.as_ref()),
            time(m.remaining.as_ref()),
        ]);
    }
    let state = if paused {
        "Moves are paused: `omma cluster resume` resumes them.\n"
    } else {
        ""
    };
    match moves.is_empty() {
        true => format!("{state}No replica is moving."),
        false => format!("{state}{}", table.render()),
    }
}
