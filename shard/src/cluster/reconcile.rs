//! Reconciles this node with the cluster map: starts assigned replicas, rebuilds damaged ones, removes unassigned ones,
//! and updates the addresses of peers.
//!
//! The cluster map is the part of the replicated [`Metadata`] that lists the nodes that should host each Raft group.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::{StreamExt, stream};
use omma_common::cpu::core_count;
use omma_common::ids::{GroupId, NodeId};
use omma_engine::StateError;
use omma_proto_internal::v1::{Group, Metadata, ObservedReplica};
use omma_raft::group::Role;

use super::placement::OFFLINE_TIMEOUT;
use super::{Cluster, replica_safety};
use crate::error::NodeError;
use crate::metrics::REPLICAS_REBUILT;

/// The time after which failed steps are retried, even if the metadata has not changed.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// A new Raft group is normally initialized by the first node in its replica list. If that has not happened after this
/// delay, any node in the list may initialize the group.
const FALLBACK_INIT_DELAY: Duration = Duration::from_secs(5);

/// Returns how many replicas may start concurrently. This is half the number of cores, because each starting replica
/// uses two threads to load its saved indexes.
pub(crate) fn max_concurrent_starts() -> usize {
    core_count().div_ceil(2)
}

/// Reconciles this node after every metadata change. Never returns.
pub(crate) async fn run(cluster: &Cluster) {
    let mut changes = cluster.metadata.watch();
    // When this node first saw that each group is assigned to it. `FALLBACK_INIT_DELAY` counts from that time.
    let mut first_seen_times: HashMap<GroupId, Instant> = HashMap::new();
    let mut previous_metadata = Arc::<Metadata>::default();
    let mut logged_conflicts = Vec::new();
    loop {
        let metadata = changes.borrow_and_update().clone();
        update_addresses(cluster, &previous_metadata, &metadata);
        log_flag_conflicts(cluster, &mut logged_conflicts);
        previous_metadata = metadata.clone();
        cluster.config.images.recall_targets.update_from_metadata(&metadata);
        discard_damaged_replicas(cluster, &metadata).await;

        let assigned_groups = metadata.groups.iter().filter(|group| cluster.should_hold(group));
        let starts = assigned_groups.map(|group| {
            let first_seen_at = *first_seen_times.entry(group.group_id).or_insert_with(Instant::now);
            ensure_running(cluster, &metadata, group, first_seen_at)
        });
        let starts: Vec<_> = starts.collect();
        let start_guard = cluster.replicas.start_lock.lock().await;
        stream::iter(starts)
            .for_each_concurrent(max_concurrent_starts(), |start| start)
            .await;
        drop(start_guard);

        remove_unassigned_replicas(cluster, &metadata).await;
        let _ = tokio::time::timeout(RETRY_INTERVAL, changes.changed()).await;
    }
}

/// Updates the address book with the entries that have changed from `previous` to `current`.
fn update_addresses(cluster: &Cluster, previous: &Metadata, current: &Metadata) {
    for gone in previous
        .read_replicas
        .iter()
        .filter(|peer| !current.read_replicas.contains(peer))
    {
        cluster.addresses.remove(gone.node_id);
    }
    // An unchanged entry must not overwrite a new address that its node has been unable to register.
    let changed_nodes = current.nodes.iter().filter(|peer| !previous.nodes.contains(peer));
    for peer in changed_nodes.chain(&current.read_replicas) {
        cluster.addresses.set(peer.node_id, peer.address.clone());
    }
}

/// Logs each flag that has begun to disagree with the cluster. `logged` holds the conflicts of the previous call.
fn log_flag_conflicts(cluster: &Cluster, logged: &mut Vec<String>) {
    let conflicts = cluster.flag_conflicts();
    for conflict in conflicts.iter().filter(|conflict| !logged.contains(conflict)) {
        tracing::warn!(conflict, "a flag of this node disagrees with the cluster");
    }
    *logged = conflicts;
}

/// Ensures that this node's replica of `group` is running. Errors are only logged. If the replica's data is corrupt, it
/// is marked as damaged, so that [`discard_damaged_replicas`] has it rebuilt.
async fn ensure_running(cluster: &Cluster, metadata: &Metadata, group: &Group, first_seen_at: Instant) {
    if let Err(error) = start_and_initialize(cluster, metadata, group, first_seen_at).await {
        if let NodeError::State(damage @ StateError::Damaged(_)) = &error {
            cluster
                .replicas
                .storage
                .raft_groups
                .record_damage(group.group_id, damage.to_string());
        }
        tracing::error!(group = group.group_id, %error, "cannot start a replica; trying again");
    }
}

async fn start_and_initialize(
    cluster: &Cluster,
    metadata: &Metadata,
    group: &Group,
    first_seen_at: Instant,
) -> Result<(), NodeError> {
    let replica = cluster.replicas.start(group.group_id).await?;

    // A group whose replicas have moved is already initialized. New members receive its state from the leader.
    let is_founding_member = group.finished_moves == 0 && group.replicas.contains(&cluster.node_id);
    let may_initialize =
        group.replicas.first() == Some(&cluster.node_id) || first_seen_at.elapsed() > FALLBACK_INIT_DELAY;
    if is_founding_member && may_initialize && !replica.raft.is_initialized().await? {
        // All nodes that initialize a group must use the same member list, so it depends only on the initial placement.
        let address = |id: &NodeId| {
            metadata
                .nodes
                .iter()
                .find(|node| node.node_id == *id)
                .map(|node| node.address.clone())
        };
        let members = group.replicas.iter().map(|id| (*id, address(id).unwrap_or_default()));
        replica.raft.initialize(&members.collect::<Vec<_>>()).await?;
    }
    Ok(())
}

/// Discards this node's damaged replicas, so that each is rebuilt from its group's leader on another node. Must not run
/// while replicas are being started.
async fn discard_damaged_replicas(cluster: &Cluster, metadata: &Metadata) {
    let raft_groups = &cluster.replicas.storage.raft_groups;
    let damaged_groups = raft_groups.damaged_groups();
    if damaged_groups.is_empty() {
        return;
    }

    // A replica is only discarded while another node leads its group, so a damaged leader must step down first.
    for group in damaged_groups.keys() {
        if let Some(replica) = cluster.replicas.get(*group)
            && replica.raft.status().role == Role::Leader
        {
            replica.raft.hand_over_leadership().await;
        }
    }

    let recoverable_groups =
        replica_safety::groups_led_elsewhere(&cluster.dialer, &metadata.nodes, Some(cluster.node_id)).await;
    for (group, damage) in damaged_groups {
        // A replica that has lost its Raft vote could vote twice in one term if it were rebuilt.
        if !recoverable_groups.contains(&group) || damage.vote_lost {
            continue;
        }
        if let Err(error) = cluster.replicas.discard(group).await {
            tracing::error!(group, %error, "cannot discard a damaged replica; trying again");
            continue;
        }

        raft_groups.clear_damage(group);
        REPLICAS_REBUILT.inc();
        tracing::error!(
            group,
            damage.reason,
            "the damaged replica is discarded and rebuilt from the leader"
        );
    }
}

/// Removes each replica that the cluster map does not assign to this node, once the group's leader confirms that this
/// node is not a member. A removal that fails is retried by the next call.
async fn remove_unassigned_replicas(cluster: &Cluster, metadata: &Metadata) {
    let replicas = &cluster.replicas;
    for group_id in replicas.storage.inventory.groups() {
        // Even the dry run of a recovery starts unassigned replicas, which must not happen during their removal.
        let _start_guard = replicas.start_lock.lock().await;
        let group = metadata.groups.iter().find(|group| group.group_id == group_id);
        match group {
            // A group that was retired by resharding needs no replicas, regardless of its last membership.
            None if metadata.retired_group_ids.contains(&group_id) => replicas.stop(group_id).await,
            None => continue,
            Some(group) if cluster.should_hold(group) => continue,
            // An earlier call began this removal, so finish it without asking the leader again.
            Some(_) if replicas.storage.inventory.is_being_removed(group_id) => {}
            Some(group) => {
                if !has_left_group(cluster, metadata, group).await {
                    continue;
                }
                replicas.stop(group_id).await;
                // Check again, because the group may have added this node before the replica stopped.
                if !has_left_group(cluster, metadata, group).await {
                    continue;
                }
            }
        }

        match replicas.remove(group_id).await {
            Ok(true) => tracing::info!(group = group_id, retired = group.is_none(), "removed a replica"),
            // The replica's state is still in use, so its data cannot be removed yet.
            Ok(false) => {}
            Err(error) => tracing::error!(group = group_id, %error, "cannot remove an unassigned replica"),
        }
    }
}

/// Returns whether the leader of `group` confirms that this node is not a member.
async fn has_left_group(cluster: &Cluster, metadata: &Metadata, group: &Group) -> bool {
    let members = metadata
        .nodes
        .iter()
        .filter(|node| group.replicas.contains(&node.node_id))
        .collect();
    let reports = cluster.observe_nodes(members, OFFLINE_TIMEOUT).await;
    reports
        .values()
        .flat_map(|report| &report.replicas)
        .find(|replica| replica.group_id == group.group_id && replica.is_leader)
        .is_some_and(|leader| is_confirmed_non_member(leader, cluster.node_id))
}

/// Returns whether the leader's membership is committed, is not a joint configuration, and excludes `node`.
fn is_confirmed_non_member(leader: &ObservedReplica, node: NodeId) -> bool {
    leader.is_membership_committed
        && !leader.joint
        && !leader.voter_ids.contains(&node)
        && !leader.learner_ids.contains(&node)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_committed_non_joint_membership_confirms_that_a_node_has_left() {
        let members = |voter_ids: &[u64], learner_ids: &[u64]| ObservedReplica {
            is_membership_committed: true,
            voter_ids: voter_ids.to_vec(),
            learner_ids: learner_ids.to_vec(),
            ..ObservedReplica::default()
        };
        assert!(is_confirmed_non_member(&members(&[1, 2], &[3]), 4));
        assert!(
            !is_confirmed_non_member(&members(&[1, 2], &[3]), 3)
                && !is_confirmed_non_member(&members(&[1, 2], &[3]), 1)
        );
        assert!(!is_confirmed_non_member(
            &ObservedReplica {
                is_membership_committed: false,
                ..members(&[1], &[])
            },
            4
        ));
        assert!(!is_confirmed_non_member(
            &ObservedReplica {
                joint: true,
                ..members(&[1], &[])
            },
            4
        ));
    }
}
