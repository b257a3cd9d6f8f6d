//! Reports the state of this node's replicas, and collects such reports from other nodes.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use omma_common::deadline::Deadline;
use omma_common::ids::{GroupId, METADATA_GROUP, NodeId};
use omma_metadata::feature_level::MAX_FEATURE_LEVEL;
use omma_proto::v1::NodeState;
use omma_proto_internal::v1::{Metadata, Node as Peer, ObserveNodeRequest, ObserveNodeResponse, ObservedReplica};
use omma_raft::LogIndex;
use omma_raft::group::{Barrier, Replica, Role};
use omma_server::rpc::PeerDialer;
use omma_server::threads::blocking;
use tokio::time::{Instant, timeout};

use super::{Cluster, peers};

/// The timeout for a leader to confirm its leadership. With a valid lease, the check is immediate.
const LEASE_CHECK_TIMEOUT: Duration = Duration::from_millis(300);
/// In [`Cluster::wait_applied`], a node that takes longer than this to respond is considered unreachable.
const REPORT_TIMEOUT: Duration = Duration::from_millis(250);
/// How long to wait for lagging replicas. It is short, because the wait is a step of resharding, during which writes to
/// the moving hash slots may be blocked.
const CATCH_UP_TIMEOUT: Duration = Duration::from_millis(500);
/// The interval at which lagging replicas are polled. It is shorter than the leader's heartbeat interval.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);

impl Cluster {
    /// Returns the state of this node and its replicas, for the placement planner.
    pub(crate) async fn observe(&self) -> ObserveNodeResponse {
        let shard_replicas = self.replicas.shard_replicas();
        let metadata_replica = self.replicas.metadata();
        let reports = std::iter::once(&metadata_replica)
            .chain(shard_replicas.iter().map(|replica| &replica.raft))
            .map(observe_replica);
        let mut replicas = join_all(reports).await;

        // A leader rejects new images when its indexing backlog reaches `--max-unindexed`. Only a replica that is well
        // below that limit should become the leader.
        let max_unindexed = self.config.flags.max_unindexed as u64 / 2;
        let states: Vec<_> = shard_replicas.iter().map(|replica| replica.state.clone()).collect();
        let stats = blocking(move || states.iter().map(|state| state.stats()).collect::<Vec<_>>()).await;

        // A leader computes the embeddings of new images, so it must run the same default model as the cluster.
        let can_encode = self.model_mismatch().is_none();
        // The first report is for the Raft group of the cluster metadata. That group stores no images, so it has no
        // indexing backlog to check. The remaining reports are for the shard groups, in the same order as `stats`.
        replicas[0].may_lead = can_encode;
        for (replica, stats) in replicas.iter_mut().skip(1).zip(stats) {
            replica.applied_index = stats.applied_index.0;
            replica.may_lead = can_encode && stats.unindexed_count <= max_unindexed;
            replica.image_count = stats.image_count;
        }

        let node_id = self.node_id;
        let group_ids_on_disk = self.replicas.storage.inventory.groups();
        let disk_space_level = self.config.disk_space.level().into();
        ObserveNodeResponse {
            node_id,
            replicas,
            group_ids_on_disk,
            disk_space_level,
            feature_level: MAX_FEATURE_LEVEL,
        }
    }

    /// Requests a report from each of `nodes`. Omits nodes that do not respond in time, or that have an unexpected ID.
    pub(crate) async fn observe_nodes(
        &self,
        nodes: Vec<&Peer>,
        time_limit: Duration,
    ) -> BTreeMap<NodeId, ObserveNodeResponse> {
        let current_nodes = nodes.into_iter().filter(|node| node.state() != NodeState::Replaced);
        let reports = current_nodes.map(|node| async move {
            // Bypass the network for this node: the request could time out even though the node is up.
            if node.node_id == self.node_id {
                return Some((node.node_id, self.observe().await));
            }
            Some((
                node.node_id,
                timeout(time_limit, fetch_report(&self.dialer, node)).await.ok()??,
            ))
        });
        join_all(reports).await.into_iter().flatten().collect()
    }

    /// Waits until all reachable replicas of `group` have applied `index`, for about [`CATCH_UP_TIMEOUT`] at most.
    ///
    /// Followers learn that an entry is committed from the leader's next message. If the leader fails before sending
    /// it, they reject reads that depend on the entry until a new leader is elected.
    pub(super) async fn wait_applied(&self, metadata: &Metadata, group: GroupId, index: LogIndex) {
        let deadline = Instant::now() + CATCH_UP_TIMEOUT;
        loop {
            let reports = self
                .observe_nodes(nodes_with_replica(metadata, group), REPORT_TIMEOUT)
                .await;
            if all_applied(&reports, group, index) || Instant::now() > deadline {
                return;
            }
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }
}

/// Returns the report of `peer`, or `None` if the peer is unreachable or has an unexpected ID.
pub(super) async fn fetch_report(dialer: &PeerDialer, peer: &Peer) -> Option<ObserveNodeResponse> {
    let report = peers::observe_node(dialer, &peer.address, ObserveNodeRequest {}).await;
    report.ok().filter(|report| report.node_id == peer.node_id)
}

/// Returns the nodes that have a replica of `group`.
fn nodes_with_replica(metadata: &Metadata, group: GroupId) -> Vec<&Peer> {
    let placement = metadata.groups.iter().find(|entry| entry.group_id == group);
    let has_replica =
        |id: NodeId| group == METADATA_GROUP || placement.is_some_and(|entry| entry.replicas.contains(&id));
    metadata.nodes.iter().filter(|node| has_replica(node.node_id)).collect()
}

fn all_applied(reports: &BTreeMap<NodeId, ObserveNodeResponse>, group: GroupId, index: LogIndex) -> bool {
    let replicas = reports.values().flat_map(|report| &report.replicas);
    replicas
        .filter(|replica| replica.group_id == group)
        .all(|replica| LogIndex(replica.applied_index) >= index)
}

/// Returns a replica's Raft state. For shard groups, the caller adds the statistics of the images.
pub(super) async fn observe_replica(replica: &Replica) -> ObservedReplica {
    let has_confirmed_leadership = replica.status().role == Role::Leader
        && replica
            .read_barrier(Barrier::Linearizable, Deadline::after(LEASE_CHECK_TIMEOUT))
            .await
            .is_ok();
    // Read the state after the barrier, so that a deposed leader is not reported as the leader.
    let state = replica.status();
    ObservedReplica {
        group_id: state.group,
        term: state.term,
        is_leader: has_confirmed_leadership && state.role == Role::Leader,
        membership_log_index: state.membership_log_index.0,
        is_membership_committed: state.is_membership_committed,
        joint: state.is_joint_consensus,
        voter_ids: state.voters,
        learner_ids: state.learners,
        committed_index: state.commit_index.0,
        applied_index: state.applied_index.0,
        may_lead: true,
        image_count: 0,
    }
}

#[cfg(test)]
mod tests {
    use omma_proto_internal::v1::Group;

    use super::*;

    #[test]
    fn only_replicas_of_the_group_count() {
        let replica = |group_id, applied_index| ObservedReplica {
            group_id,
            applied_index,
            ..Default::default()
        };
        let report = |replicas| ObserveNodeResponse {
            replicas,
            ..Default::default()
        };
        let nodes = [
            (1, report(vec![replica(0, 9), replica(1, 4)])),
            (2, report(vec![replica(0, 7), replica(2, 8)])),
        ];
        let nodes = BTreeMap::from(nodes);
        assert!(all_applied(&nodes, 0, LogIndex(7)) && !all_applied(&nodes, 0, LogIndex(8)));
        assert!(all_applied(&nodes, 2, LogIndex(8)) && all_applied(&nodes, 3, LogIndex(8)));
    }

    #[test]
    fn every_node_holds_the_metadata() {
        let peers = (1..=3)
            .map(|node_id| Peer {
                node_id,
                ..Peer::default()
            })
            .collect();
        let group = Group {
            group_id: 1,
            replicas: vec![1, 3],
            ..Group::default()
        };
        let metadata = Metadata {
            nodes: peers,
            groups: vec![group],
            ..Metadata::default()
        };
        let ids = |group| {
            nodes_with_replica(&metadata, group)
                .iter()
                .map(|node| node.node_id)
                .collect::<Vec<_>>()
        };
        assert_eq!(
            (ids(METADATA_GROUP), ids(1), ids(2)),
            (vec![1, 2, 3], vec![1, 3], vec![])
        );
    }
}
