//! Injects scheduled faults into a cluster, and heals them.

use std::time::Duration;

use anyhow::Result;
use futures::future::try_join_all;
use tokio::time::{Instant, sleep_until, timeout};

use super::schedule::{Event, Fault, Victim};
use crate::cluster::Cluster;
use crate::network::{Link, Party};

/// The timeout for finding a leader. After a longer wait, leadership may have moved to another node.
const FIND_LEADER_TIMEOUT: Duration = Duration::from_secs(1);

/// Starts and ends each fault at its scheduled time. Returns the names of the faults.
pub async fn run_faults(cluster: &Cluster, events: &[Event]) -> Result<Vec<&'static str>> {
    let started_at = Instant::now();
    let faults = events.iter().map(|event| async move {
        sleep_until(started_at + event.at).await;
        let fault = resolve_target(cluster, event.fault).await;
        start_fault(cluster, fault)?;
        sleep_until(started_at + event.at + event.duration).await;
        end_fault(cluster, fault)?;
        anyhow::Ok(event.fault.name())
    });
    try_join_all(faults).await
}

/// Ends all faults.
pub fn end_all(cluster: &Cluster) -> Result<()> {
    cluster.network()?.heal();
    for node in 0..cluster.nodes() {
        revive(cluster, node)?;
    }
    Ok(())
}

/// Resolves a fault that targets a group's leader to the node that currently leads the group.
async fn resolve_target(cluster: &Cluster, fault: Fault) -> Fault {
    let resolve = |victim| async move {
        let Victim::LeaderOf(group) = victim else { return victim };
        Victim::Node(leader(cluster, group).await.unwrap_or(group as usize % cluster.nodes()))
    };
    match fault {
        Fault::Kill(victim) => Fault::Kill(resolve(victim).await),
        Fault::Pause(victim) => Fault::Pause(resolve(victim).await),
        Fault::Stop(victim) => Fault::Stop(resolve(victim).await),
        Fault::Split(victim) => Fault::Split(resolve(victim).await),
        Fault::Isolate(victim) => Fault::Isolate(resolve(victim).await),
        Fault::Slow(victim, delay) => Fault::Slow(resolve(victim).await, delay),
        Fault::KillAll | Fault::OneWay(..) | Fault::Unreachable(..) => fault,
    }
}

async fn leader(cluster: &Cluster, group_id: u32) -> Option<usize> {
    let status = timeout(FIND_LEADER_TIMEOUT, cluster.status()).await.ok()?.ok()?;
    let leader = status
        .groups
        .iter()
        .find(|group| group.group_id == group_id)?
        .leader_node_id;
    cluster.node_by_id(&status, leader).ok()
}

fn node_index(victim: Victim, cluster: &Cluster) -> usize {
    match victim {
        Victim::Node(node) => node,
        Victim::LeaderOf(group) => group as usize % cluster.nodes(),
    }
}

/// Returns the links that a fault changes, and their new state.
fn links(cluster: &Cluster, fault: Fault) -> (Vec<(Party, Party)>, Link) {
    let both_directions = |a: Party, b: Party| [(a, b), (b, a)];
    let peers = |node: usize| {
        let others = (0..cluster.nodes()).filter(move |other| *other != node);
        others.flat_map(move |other| both_directions(Party::Shard(node), Party::Shard(other)))
    };
    let coordinators = |node: usize| {
        (0..cluster.coordinators()).flat_map(move |i| both_directions(Party::Shard(node), Party::Coordinator(i)))
    };
    match fault {
        Fault::OneWay(from, to) => (vec![(Party::Shard(from), Party::Shard(to))], Link::Cut),
        Fault::Split(victim) => (peers(node_index(victim, cluster)).collect(), Link::Cut),
        Fault::Isolate(victim) => {
            let node = node_index(victim, cluster);
            (peers(node).chain(coordinators(node)).collect(), Link::Cut)
        }
        Fault::Unreachable(node, i) => (
            both_directions(Party::Shard(node), Party::Coordinator(i)).to_vec(),
            Link::Cut,
        ),
        Fault::Slow(victim, delay) => {
            let node = node_index(victim, cluster);
            (peers(node).chain(coordinators(node)).collect(), Link::Slow(delay))
        }
        Fault::Kill(_) | Fault::KillAll | Fault::Pause(_) | Fault::Stop(_) => (Vec::new(), Link::Open),
    }
}

fn start_fault(cluster: &Cluster, fault: Fault) -> Result<()> {
    let (links, state) = links(cluster, fault);
    let network = cluster.network()?;
    for (from, to) in links {
        network.set(from, to, state);
    }

    match fault {
        Fault::Kill(victim) => cluster.kill(node_index(victim, cluster))?,
        // Signaling a node that is already down fails, which is harmless.
        Fault::Pause(victim) => drop(cluster.pause(node_index(victim, cluster))),
        Fault::Stop(victim) => drop(cluster.shard_process(node_index(victim, cluster))?.signal("TERM")),
        Fault::KillAll => {
            // Pause all nodes first, so that none observes the failure of another.
            for node in 0..cluster.nodes() {
                let _ = cluster.pause(node);
            }
            for node in 0..cluster.nodes() {
                cluster.kill(node)?;
            }
        }
        _ => {}
    }
    Ok(())
}

fn end_fault(cluster: &Cluster, fault: Fault) -> Result<()> {
    let network = cluster.network()?;
    let (links, _) = links(cluster, fault);
    for (from, to) in links {
        network.set(from, to, Link::Open);
    }

    match fault {
        Fault::Stop(victim) => {
            let node = node_index(victim, cluster);
            cluster.kill(node)?;
            cluster.restart(node)
        }
        Fault::Kill(victim) | Fault::Pause(victim) => revive(cluster, node_index(victim, cluster)),
        Fault::KillAll => (0..cluster.nodes()).try_for_each(|node| revive(cluster, node)),
        _ => Ok(()),
    }
}

/// Starts a dead node, or resumes a paused one.
fn revive(cluster: &Cluster, node: usize) -> Result<()> {
    match cluster.shard_process(node)?.pid() {
        Some(_) => cluster.resume(node),
        None => cluster.restart(node),
    }
}
