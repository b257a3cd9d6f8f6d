//! Decides from a cluster's status whether it is ready, and whether its replicas are equal.

use omma_proto::v1::{GetClusterStatusResponse, GroupStatus, SyncState};

/// The expected size of a cluster.
#[derive(Debug, Clone, Copy)]
pub struct Shape {
    /// Number of shard nodes.
    pub nodes: usize,
    /// Number of shard groups, without the metadata group.
    pub groups: usize,
    /// Replicas of each shard group.
    pub replication: usize,
}

fn shard_groups(status: &GetClusterStatusResponse) -> impl Iterator<Item = &GroupStatus> {
    status.groups.iter().filter(|group| group.group_id != 0)
}

/// Returns why the cluster is not ready, or `None` if all groups exist and have leaders.
pub fn not_ready(status: &GetClusterStatusResponse, shape: Shape) -> Option<String> {
    let groups = shard_groups(status).count();
    if groups != shape.groups {
        return Some(format!("{groups} of {} shard groups", shape.groups));
    }
    let leaderless = status.groups.iter().find(|group| group.leader_node_id == 0)?;
    Some(format!("group {} has no leader", leaderless.group_id))
}

/// Describes a replica that is unreachable or lags by more than `max_lag` entries, if any. Ignores digests.
pub fn not_caught_up(status: &GetClusterStatusResponse, shape: Shape, max_lag: u64) -> Option<String> {
    not_ready(status, shape).or_else(|| {
        status.groups.iter().find_map(|group| {
            let unreachable = group.replicas.iter().find(|replica| !replica.reachable);
            let applied = || group.replicas.iter().map(|replica| replica.applied_index);
            let lag = applied().max().unwrap_or(0) - applied().min().unwrap_or(0);
            match unreachable {
                Some(replica) => Some(format!(
                    "group {}: replica on node {:x} is not reachable",
                    group.group_id, replica.node_id
                )),
                None => (lag > max_lag).then(|| format!("group {}: a replica is {lag} entries behind", group.group_id)),
            }
        })
    })
}

/// Returns why the cluster has not converged, or `None` if all replicas of each group are reachable and have the same
/// applied index and digest.
pub fn not_converged(status: &GetClusterStatusResponse, shape: Shape) -> Option<String> {
    not_ready(status, shape)
        .or_else(|| {
            let reachable = status.nodes.iter().filter(|n| n.reachable).count();
            (reachable != shape.nodes).then(|| format!("{reachable} of {} nodes reachable", shape.nodes))
        })
        .or_else(|| status.groups.iter().find_map(|group| group_not_converged(group, shape)))
}

fn group_not_converged(group: &GroupStatus, shape: Shape) -> Option<String> {
    let id = group.group_id;
    let expected = if id == 0 {
        group.replicas.len().max(1)
    } else {
        shape.replication
    };
    if group.replicas.len() != expected {
        return Some(format!(
            "group {id} has {} of {expected} replicas",
            group.replicas.len()
        ));
    }
    if let Some(replica) = group.replicas.iter().find(|replica| !replica.reachable) {
        return Some(format!(
            "group {id}: replica on node {:x} is not reachable",
            replica.node_id
        ));
    }

    let first = group.replicas.first()?;
    for replica in &group.replicas {
        if replica.applied_index != first.applied_index {
            return Some(format!(
                "group {id}: applied {} and {}",
                replica.applied_index, first.applied_index
            ));
        }
        if (&replica.digest, replica.image_count) != (&first.digest, first.image_count) {
            return Some(format!(
                "group {id}: DIGESTS DIFFER at applied index {}: {} and {} images",
                replica.applied_index, replica.image_count, first.image_count
            ));
        }
    }
    (group.sync_state() != SyncState::InSync).then(|| format!("group {id}: sync state is {:?}", group.sync_state()))
}

/// Returns the total number of images, according to each shard group's first replica.
pub fn image_count(status: &GetClusterStatusResponse) -> u64 {
    shard_groups(status)
        .filter_map(|group| group.replicas.first())
        .map(|replica| replica.image_count)
        .sum()
}

/// Returns the ID and digest of each shard group, according to its first replica.
pub fn digests(status: &GetClusterStatusResponse) -> Vec<(u32, Vec<u8>)> {
    shard_groups(status)
        .filter_map(|group| Some((group.group_id, group.replicas.first()?.digest.clone())))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use omma_proto::v1::{NodeStatus, ReplicaStatus};

    const SHAPE: Shape = Shape {
        nodes: 2,
        groups: 1,
        replication: 2,
    };

    fn converged_status() -> GetClusterStatusResponse {
        let replica = |node_id| ReplicaStatus {
            node_id,
            reachable: true,
            applied_index: 9,
            image_count: 4,
            digest: vec![1, 2],
            ..Default::default()
        };
        let group = |group_id| GroupStatus {
            group_id,
            leader_node_id: 7,
            replicas: vec![replica(7), replica(8)],
            sync_state: SyncState::InSync.into(),
            ..Default::default()
        };
        let node = NodeStatus {
            reachable: true,
            ..Default::default()
        };
        GetClusterStatusResponse {
            nodes: vec![node.clone(), node],
            groups: vec![group(0), group(1)],
            ..Default::default()
        }
    }

    #[test]
    fn equal_replicas_have_converged() {
        assert_eq!(not_converged(&converged_status(), SHAPE), None);
        assert_eq!(image_count(&converged_status()), 4);
        assert_eq!(digests(&converged_status()), [(1, vec![1, 2])]);
    }

    #[test]
    fn caught_up_requires_reachable_replicas_with_bounded_lag() {
        let mut status = converged_status();
        status.groups[1].replicas[0].applied_index = 12;
        assert_eq!(not_caught_up(&status, SHAPE, 3), None);
        assert!(not_caught_up(&status, SHAPE, 2).is_some());
        status.groups[0].replicas[0].reachable = false;
        assert!(not_caught_up(&status, SHAPE, 3).is_some());
    }

    #[test]
    fn any_difference_prevents_convergence() {
        let changes: [fn(&mut GetClusterStatusResponse); 8] = [
            |status| status.groups[1].leader_node_id = 0,
            |status| status.groups[1].replicas[1].reachable = false,
            |status| status.groups[1].replicas[1].applied_index = 8,
            |status| status.groups[1].replicas[0].digest = vec![3],
            |status| status.groups[1].replicas[0].image_count = 5,
            |status| status.nodes[1].reachable = false,
            |status| drop(status.groups[1].replicas.pop()),
            |status| status.groups[1].sync_state = SyncState::CatchingUp.into(),
        ];

        for (i, change) in changes.iter().enumerate() {
            let mut status = converged_status();
            change(&mut status);
            assert!(not_converged(&status, SHAPE).is_some(), "change {i}");
        }
        let empty = GetClusterStatusResponse::default();
        assert!(not_ready(&empty, SHAPE).is_some());
    }
}
