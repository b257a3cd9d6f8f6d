//! What nodes report about their replicas, and waits until replicas have applied an entry.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use omma_common::deadline::Deadline;
use omma_common::ids::{GroupId, METADATA_GROUP, NodeId};
use omma_common::tls::Dialer;
use omma_proto::internal::v1::{Metadata, Node as Peer, ObserveNodeRequest, ObserveNodeResponse, ObservedReplica};
use omma_proto::v1::NodeState;
use tokio::time::{Instant, timeout};

use super::{Node, blocking, peers};
use crate::group::{Barrier, Replica, Role};
use crate::metadata::feature_level::NEWEST;

/// Time limit for a leader to confirm that it still leads. With a valid lease it knows at once.
const LEASE_CHECK: Duration = Duration::from_millis(300);
/// While this node waits for replicas, a node that takes longer to answer counts as unreachable.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(250);
/// Time limit for replicas that lag. Writes to moving slots may wait in the meantime.
const TIME_LIMIT: Duration = Duration::from_millis(500);
/// Interval between checks. A leader's messages are less frequent.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);

impl Node {
    pub(crate) async fn observe(&self) -> ObserveNodeResponse {
        let shards = self.local_replicas();
        let reports = std::iter::once(&self.metadata_replica)
            .chain(shards.iter().map(|s| &s.replica))
            .map(observe_replica);
        let mut replicas = join_all(reports).await;
        // A leader refuses images once it has twice as many unindexed ones.
        let max_unindexed = self.config.flags.max_unindexed as u64 / 2;
        let states: Vec<_> = shards.iter().map(|s| s.state.clone()).collect();
        let stats = blocking(move || states.iter().map(|s| s.stats()).collect::<Vec<_>>()).await;
        // A leader encodes the pictures of its group.
        let can_encode = self.model_mismatch().is_none();
        // The metadata have no graph, so their replica tells the planner whether the model alone is right.
        replicas
            .iter_mut()
            .take(1)
            .for_each(|metadata| metadata.may_lead = can_encode);
        for (replica, stats) in replicas.iter_mut().skip(1).zip(stats) {
            replica.applied_index = stats.applied;
            replica.may_lead = can_encode && stats.unindexed <= max_unindexed;
            replica.image_count = stats.images;
        }
        let node_id = self.node_id;
        let group_ids_on_disk = self.local_replicas.groups();
        let disk_space_level = self.config.disk_space.assess().into();
        ObserveNodeResponse {
            node_id,
            replicas,
            group_ids_on_disk,
            disk_space_level,
            feature_level: NEWEST,
        }
    }

    /// The reports of those `nodes` that answer within `limit`, and with the expected id.
    pub(crate) async fn observe_nodes(
        &self,
        nodes: Vec<&Peer>,
        limit: Duration,
    ) -> BTreeMap<NodeId, ObserveNodeResponse> {
        let present = nodes.into_iter().filter(|n| n.state() != NodeState::Replaced);
        let reports = present.map(|n| async move {
            // A call could time out, although this node is up.
            if n.node_id == self.node_id {
                return Some((n.node_id, self.observe().await));
            }
            Some((n.node_id, timeout(limit, report_of(&self.dialer, n)).await.ok()??))
        });
        join_all(reports).await.into_iter().flatten().collect()
    }

    /// Returns when all replicas of `group` that answer have applied `index`, or after about [`TIME_LIMIT`]. Followers learn
    /// from the leader's next message that an entry is committed. If the leader dies before that, they refuse reads that need
    /// the entry until a new leader is elected.
    pub(super) async fn wait_applied(&self, metadata: &Metadata, group: GroupId, index: u64) {
        let until = Instant::now() + TIME_LIMIT;
        loop {
            let reports = self
                .observe_nodes(nodes_with_replica(metadata, group), ANSWER_TIMEOUT)
                .await;
            if all_applied(&reports, group, index) || Instant::now() > until {
                return;
            }
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }
}

/// The report of `peer`, if it answers with the expected id.
pub(super) async fn report_of(dialer: &Dialer, peer: &Peer) -> Option<ObserveNodeResponse> {
    let report = peers::observe_node(dialer, &peer.address, ObserveNodeRequest {}).await;
    report.ok().filter(|report| report.node_id == peer.node_id)
}

/// The nodes with a replica of `group`.
fn nodes_with_replica(metadata: &Metadata, group: GroupId) -> Vec<&Peer> {
    let placed = metadata.groups.iter().find(|g| g.group_id == group);
    let holds = |id: NodeId| group == METADATA_GROUP || placed.is_some_and(|g| g.replicas.contains(&id));
    metadata.nodes.iter().filter(|n| holds(n.node_id)).collect()
}

fn all_applied(reports: &BTreeMap<NodeId, ObserveNodeResponse>, group: GroupId, index: u64) -> bool {
    let replicas = reports.values().flat_map(|report| &report.replicas);
    replicas
        .filter(|r| r.group_id == group)
        .all(|r| r.applied_index >= index)
}

/// How a replica sees its group. For the metadata group, this is the whole report.
async fn observe_replica(replica: &Replica) -> ObservedReplica {
    let leads = replica.status().role == Role::Leader
        && replica
            .read_barrier(Barrier::Linearizable, Deadline::after(LEASE_CHECK))
            .await
            .is_ok();
    // Read after the barrier, so that a deposed leader does not report as one.
    let state = replica.status();
    ObservedReplica {
        group_id: state.group,
        term: state.term,
        leads: leads && state.role == Role::Leader,
        members_index: state.members_index,
        members_committed: state.members_committed,
        joint: state.joint,
        voter_ids: state.voters,
        learner_ids: state.learners,
        committed_index: state.committed,
        applied_index: state.applied,
        may_lead: true,
        image_count: 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use omma_proto::internal::v1::Group;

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
        assert!(all_applied(&nodes, 0, 7) && !all_applied(&nodes, 0, 8));
        assert!(all_applied(&nodes, 2, 8) && all_applied(&nodes, 3, 8));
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
                .map(|n| n.node_id)
                .collect::<Vec<_>>()
        };
        assert_eq!(
            (ids(METADATA_GROUP), ids(1), ids(2)),
            (vec![1, 2, 3], vec![1, 3], vec![])
        );
    }
}
