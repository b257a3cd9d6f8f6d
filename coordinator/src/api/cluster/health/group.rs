//! The health of one Raft group.

use std::collections::{BTreeMap, BTreeSet};

use omma_common::ids::{GroupId, METADATA_GROUP, NodeId};
use omma_nodes::cluster_map::ClusterMap;
use omma_proto::v1::{HealthState, SyncState};
use omma_proto_internal::v1::ReplicaState;

use crate::api::cluster::status::{NodeStatuses, sync_state};

/// A voter is lagging if it has applied this many fewer log entries than its leader. Some lag is normal during writes.
const MAX_LAG_ENTRIES: u64 = 1000;

/// What is wrong with a group, the most serious fault first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum GroupFault {
    NoQuorum { online: usize, total: usize },
    NoLeader,
    Diverged,
    MissingVoters { online: usize, total: usize },
    Lagging,
}

impl GroupFault {
    /// Describes the fault and its effect. `groups` names the groups that have it.
    pub(super) fn describe(self, groups: &str) -> String {
        match self {
            Self::NoQuorum { online, total } => format!(
                "No quorum in {groups}: {online} of {total} voters online. Restart the missing nodes. If their disks are \
                 lost, `omma cluster recover` shows what can be recovered."
            ),
            Self::NoLeader => {
                format!("No reachable leader in {groups}. If this persists, check the network between the nodes.")
            }
            Self::Diverged => {
                format!("Replicas have diverged in {groups}. Do not remove a node until you know which one is corrupt.")
            }
            Self::MissingVoters { online, total } => {
                format!("Reduced redundancy in {groups}: {online} of {total} voters online.")
            }
            Self::Lagging => format!("A replica is far behind its leader in {groups}."),
        }
    }
}

/// The voters of a group, and its most serious fault.
pub(crate) struct GroupHealth {
    pub(super) id: GroupId,
    pub(super) voters: Vec<NodeId>,
    pub(super) fault: Option<GroupFault>,
}

impl GroupHealth {
    pub(crate) fn new(map: &ClusterMap, responses: &NodeStatuses, id: GroupId) -> Self {
        let mut reports = BTreeMap::new();
        for (node_id, response) in responses {
            if let Some(report) = response.replicas.iter().find(|report| report.group_id == id) {
                reports.insert(*node_id, report);
            }
        }

        // The map does not say who votes in the metadata group, and is updated only after a replica has moved.
        let newest_report = reports
            .values()
            .filter(|report| !report.voter_node_ids.is_empty())
            .max_by_key(|report| (report.is_active_leader, applied_index(report)));
        let voters = newest_report
            .map_or(map.replicas(id), |report| &report.voter_node_ids)
            .to_vec();

        let online_voters: Vec<_> = voters.iter().filter_map(|voter| reports.get(voter).copied()).collect();
        // After a recovery from quorum loss, a shard group has fewer voters than the map assigns to it.
        let assigned_count = map.groups.get(&id).map_or(0, |group| group.replicas.len());
        let assigned_count = assigned_count.min(map.replication_factor as usize);
        let fault = find_fault(&online_voters, voters.len(), assigned_count);
        Self { id, voters, fault }
    }

    pub(crate) fn state(&self) -> HealthState {
        match self.fault {
            None => HealthState::Healthy,
            Some(GroupFault::NoQuorum { .. } | GroupFault::NoLeader) => HealthState::Unavailable,
            Some(_) => HealthState::Degraded,
        }
    }

    /// Returns the named zones without which a replicated group has no majority.
    pub(super) fn critical_zones<'a>(&self, map: &'a ClusterMap) -> BTreeSet<&'a str> {
        let voter_count = self.voters.len();
        let mut voter_counts_by_zone: BTreeMap<&str, usize> = BTreeMap::new();
        for node in self.voters.iter().filter_map(|id| map.nodes.get(id)) {
            *voter_counts_by_zone.entry(node.zone.as_str()).or_default() += 1;
        }

        voter_counts_by_zone
            .into_iter()
            .filter(|&(zone, count)| voter_count > 1 && !zone.is_empty() && 2 * count >= voter_count)
            .map(|(zone, _)| zone)
            .collect()
    }
}

/// Returns the most serious fault of a group that has `total` voters, and should have at least `assigned_count`.
fn find_fault(online_voters: &[&ReplicaState], total: usize, assigned_count: usize) -> Option<GroupFault> {
    let online = online_voters.len();
    // An active leader proves that there is a quorum, even if this coordinator cannot reach its followers.
    let Some(leader) = online_voters.iter().find(|report| report.is_active_leader) else {
        return Some(if 2 * online > total {
            GroupFault::NoLeader
        } else {
            GroupFault::NoQuorum { online, total }
        });
    };

    let statuses: Vec<_> = online_voters
        .iter()
        .filter_map(|report| report.status.clone())
        .collect();
    let min_applied_index = applied_index(leader).saturating_sub(MAX_LAG_ENTRIES);
    let total = total.max(assigned_count);
    // A metadata replica does not read its digest and its applied index atomically, so one mismatch proves nothing.
    if leader.group_id != METADATA_GROUP && sync_state(&statuses) == SyncState::Diverged {
        Some(GroupFault::Diverged)
    } else if online < total {
        Some(GroupFault::MissingVoters { online, total })
    } else if statuses.iter().any(|status| status.applied_index < min_applied_index) {
        Some(GroupFault::Lagging)
    } else {
        None
    }
}

fn applied_index(report: &ReplicaState) -> u64 {
    report.status.as_ref().map_or(0, |status| status.applied_index)
}
