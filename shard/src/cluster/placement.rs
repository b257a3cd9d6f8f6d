//! Moves replicas between nodes. The metadata leader repeatedly observes all nodes, gets the next steps from the
//! planner, and executes them.
//!
//! The controller keeps no essential state in memory. A new leader continues from the replicated metadata, and only
//! restarts the timers that detect offline nodes.
//!
//! The *metadata group* is the Raft group that stores the cluster's nodes, collections and replica placement. Its
//! leader is the *metadata leader*. A *round* is one iteration of the control loop: observe, plan and execute.

mod read_replica_polls;

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime};

use futures::StreamExt;
use omma_common::ids::{GroupId, NodeId};
use omma_metadata::groups::target_group_count;
use omma_metadata::planner::{ClusterView, GroupView, Health, NodeView, Step, plan};
use omma_metadata::read_replicas;
use omma_proto_internal::v1::change_members_request::Change;
use omma_proto_internal::v1::{Group, Metadata, ObserveNodeResponse, ObservedReplica};
use omma_raft::LogIndex;
use omma_raft::group::MAX_CAUGHT_UP_LAG;
use tokio::time::Instant;

use self::read_replica_polls::ReadReplicaPolls;
use super::read_replica::is_voting_node;
use super::{Cluster, peers};

/// The delay between rounds while there is nothing to do.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);
/// The delay between rounds while replicas are moving between nodes, or hash slots between shard groups.
const MOVING_INTERVAL: Duration = Duration::from_millis(300);
/// The delay after a round in which a step succeeded.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(100);
/// A node that has not responded for this long is considered offline.
pub(super) const OFFLINE_TIMEOUT: Duration = Duration::from_secs(4);
/// A read replica that has not responded for this long is removed, unless `--replace-after` is shorter.
const READ_REPLICA_TIMEOUT: Duration = Duration::from_secs(30);
/// Leadership is only transferred away from a replica that has been the leader for this long.
const MIN_LEADER_TENURE: Duration = Duration::from_secs(5);
/// The minimum time between two leadership transfers.
const TRANSFER_INTERVAL: Duration = Duration::from_secs(2);
/// The maximum number of concurrent membership changes.
const MAX_CONCURRENT_CHANGES: usize = 8;

/// Runs the placement controller whenever this node leads the metadata group. Never returns.
pub(crate) async fn run(cluster: &Cluster) {
    loop {
        let mut controller = PlacementController::new();
        while cluster.is_metadata_leader().await {
            let wait = controller.run_round(cluster).await;
            tokio::time::sleep(wait).await;
        }
        tokio::time::sleep(IDLE_INTERVAL).await;
    }
}

/// The state of the placement controller during one period of leadership.
struct PlacementController {
    started_at: Instant,
    /// The time when the nodes were last observed.
    observed_at: Instant,
    /// The latest report of each node, with the time when it was received.
    last_reports: BTreeMap<NodeId, (Instant, ObserveNodeResponse)>,
    /// The leader of each group, with the time when it was first seen as the leader.
    leaders: BTreeMap<GroupId, (NodeId, Instant)>,
    /// The time of the last leadership transfer.
    last_transfer_at: Instant,
    read_replica_polls: ReadReplicaPolls,
}

impl PlacementController {
    fn new() -> Self {
        let now = Instant::now();
        Self {
            started_at: now,
            observed_at: now,
            last_reports: BTreeMap::new(),
            leaders: BTreeMap::new(),
            last_transfer_at: now,
            read_replica_polls: ReadReplicaPolls::default(),
        }
    }

    /// Observes all nodes and runs the planned steps. Returns how long to wait.
    async fn run_round(&mut self, cluster: &Cluster) -> Duration {
        let metadata = cluster.metadata.current();
        self.compensate_for_pause(self.observed_at.elapsed());
        let (mut reports, read_replica_reports) = tokio::join!(
            cluster.observe_nodes(metadata.nodes.iter().collect(), OFFLINE_TIMEOUT),
            self.read_replica_polls
                .collect(&cluster.dialer, &metadata.read_replicas),
        );
        self.record_reports(&metadata, reports.clone().into_iter().chain(read_replica_reports));

        // A new leader gives all nodes time to respond before it plans anything.
        if self.started_at.elapsed() < OFFLINE_TIMEOUT && reports.len() < metadata.nodes.len() {
            return PROGRESS_INTERVAL;
        }

        let nodes = self.build_node_views(&metadata, cluster.config.flags.replace_after);
        // The report of a read replica may have arrived in an earlier round.
        for (id, (_, report)) in &self.last_reports {
            if read_replicas::is_listed(&metadata, *id) && nodes.get(id).is_some_and(|node| node.health == Health::Up) {
                reports.insert(*id, report.clone());
            }
        }
        let groups = self.build_group_views(&reports);
        let may_transfer_leadership = self.last_transfer_at.elapsed() > TRANSFER_INTERVAL;
        let steps = plan(&ClusterView {
            metadata: &metadata,
            nodes: &nodes,
            groups: &groups,
            may_transfer_leadership,
        });

        let is_transfer = |step: &Step| match step {
            Step::ChangeMembers(request) => matches!(request.change, Some(Change::TransferTo(_))),
            _ => false,
        };
        if steps.iter().any(is_transfer) {
            self.last_transfer_at = Instant::now();
        }

        let has_new_replica =
            |group: &Group| group.r#move.is_some() || group.read_replicas.len() < metadata.read_replicas.len();
        let is_moving = metadata.groups.iter().any(has_new_replica)
            || !metadata.slot_moves.is_empty()
            || target_group_count(&metadata) != metadata.groups.len();
        if run_steps(cluster, &metadata, &groups, steps).await {
            PROGRESS_INTERVAL
        } else if is_moving {
            MOVING_INTERVAL
        } else {
            IDLE_INTERVAL
        }
    }

    /// Stores the reports of one round, and forgets the nodes that have left.
    fn record_reports(&mut self, metadata: &Metadata, reports: impl Iterator<Item = (NodeId, ObserveNodeResponse)>) {
        let now = Instant::now();
        self.observed_at = now;
        self.last_reports
            .extend(reports.map(|(id, report)| (id, (now, report))));

        // The silence of a read replica counts from when it has joined.
        for node in &metadata.read_replicas {
            self.last_reports
                .entry(node.node_id)
                .or_insert_with(|| (now, Default::default()));
        }
        self.last_reports
            .retain(|id, _| is_voting_node(metadata, *id) || read_replicas::is_listed(metadata, *id));
    }

    /// Extends the timers of all nodes after a long gap between two rounds. This process may have been suspended or
    /// starved of CPU time, which must not make the other nodes look offline.
    fn compensate_for_pause(&mut self, since_last_round: Duration) {
        // A gap of up to two idle intervals is normal. Only the time beyond that counts as a pause.
        let pause = since_last_round.saturating_sub(IDLE_INTERVAL * 2);
        for (received_at, _) in self.last_reports.values_mut() {
            *received_at += pause;
        }
        self.started_at += pause;
    }

    /// Builds the planner's view of each node. After `replace_after` seconds without a response, a node counts as lost,
    /// and its replicas are rebuilt elsewhere. A value of 0 disables this, except for read replicas.
    fn build_node_views(&self, metadata: &Metadata, replace_after: u64) -> BTreeMap<NodeId, NodeView> {
        let lost_after = match replace_after {
            0 => Duration::MAX,
            seconds => Duration::from_secs(seconds).max(OFFLINE_TIMEOUT),
        };
        let view = |id: NodeId, lost_after: Duration| {
            // A node that has never responded counts as silent since this controller started.
            let (received_at, report) = self
                .last_reports
                .get(&id)
                .cloned()
                .unwrap_or((self.started_at, Default::default()));
            let health = match received_at.elapsed() {
                silence if silence > lost_after => Health::Lost,
                silence if silence > OFFLINE_TIMEOUT => Health::Offline,
                _ => Health::Up,
            };
            let disk_space = report.disk_space_level();
            let feature_level = report.feature_level;
            let groups_on_disk = report.group_ids_on_disk.into_iter().collect();
            (
                id,
                NodeView {
                    health,
                    groups_on_disk,
                    disk_space,
                    feature_level,
                },
            )
        };
        let nodes = metadata.nodes.iter().map(|node| view(node.node_id, lost_after));
        let removed_after = lost_after.min(READ_REPLICA_TIMEOUT);
        let read_replicas = metadata
            .read_replicas
            .iter()
            .map(|node| view(node.node_id, removed_after));
        nodes.chain(read_replicas).collect()
    }

    /// Builds the planner's view of each group whose leader has responded.
    fn build_group_views(&mut self, reports: &BTreeMap<NodeId, ObserveNodeResponse>) -> BTreeMap<GroupId, GroupView> {
        let replicas = reports
            .iter()
            .flat_map(|(id, report)| report.replicas.iter().map(move |replica| (*id, replica)));
        let mut leaders: Vec<(NodeId, &ObservedReplica)> = replicas.filter(|(_, replica)| replica.is_leader).collect();
        // If two replicas claim to lead a group, the one with the higher term sorts last, and overwrites the other in
        // the map.
        leaders.sort_by_key(|(_, replica)| replica.term);
        let leaders: BTreeMap<GroupId, _> = leaders
            .into_iter()
            .map(|(node_id, replica)| (replica.group_id, (node_id, replica)))
            .collect();

        let now = Instant::now();
        let view = |(group, (leader, replica)): (GroupId, (NodeId, &ObservedReplica))| {
            let (known_leader, leader_since) = self.leaders.entry(group).or_insert((leader, now));
            if *known_leader != leader {
                *known_leader = leader;
                *leader_since = now;
            }

            let replica_on = |id: &NodeId| reports.get(id)?.replicas.iter().find(|member| member.group_id == group);
            let is_caught_up = |id: &NodeId| {
                replica_on(id).is_some_and(|member| member.applied_index + MAX_CAUGHT_UP_LAG >= replica.committed_index)
            };
            let members = replica.voter_ids.iter().chain(&replica.learner_ids);
            let caught_up_members: BTreeSet<NodeId> = members.copied().filter(is_caught_up).collect();
            let mut eligible_leaders = caught_up_members.clone();
            eligible_leaders.retain(|id| replica_on(id).is_some_and(|member| member.may_lead));
            let is_ready = |id: &NodeId| {
                let applied_index = replica_on(id).map_or(0, |member| member.applied_index);
                eligible_leaders.contains(id) && applied_index >= replica.membership_log_index
            };
            let view = GroupView {
                leader,
                has_stable_leader: leader_since.elapsed() >= MIN_LEADER_TENURE,
                membership_log_index: LogIndex(replica.membership_log_index),
                is_membership_committed: replica.is_membership_committed,
                is_joint_consensus: replica.joint,
                voters: replica.voter_ids.iter().copied().collect(),
                learners: replica.learner_ids.iter().copied().collect(),
                ready_learners: replica.learner_ids.iter().copied().filter(is_ready).collect(),
                eligible_leaders,
                caught_up_members,
                image_count: replica.image_count,
            };
            (group, view)
        };
        leaders.into_iter().map(view).collect()
    }
}

/// Executes the steps, and returns whether any of them succeeded.
async fn run_steps(
    cluster: &Cluster,
    metadata: &Metadata,
    groups: &BTreeMap<GroupId, GroupView>,
    steps: Vec<Step>,
) -> bool {
    // The epoch is the version of the placement. A command is rejected unless it names the current epoch, and each
    // accepted command increments the epoch. A step is either such a command to the metadata group, or a Raft
    // membership change, which is sent to the leader of the affected group.
    let mut epoch = metadata.epoch;
    let mut made_progress = false;
    let mut changes = Vec::new();
    for step in steps {
        if let Some(command) = step.to_command(epoch, Some(SystemTime::now().into())) {
            match cluster.propose_command(command).await {
                Ok(()) => {
                    tracing::info!(?step, "placement");
                    epoch += 1;
                    made_progress = true;
                }
                Err(reason) => tracing::info!(?step, %reason, "a placement step failed; will retry"),
            }
        } else if let Step::ChangeMembers(change) = &step
            && let Some(group) = groups.get(&change.group_id)
            && let Some(leader) = metadata.nodes.iter().find(|node| node.node_id == group.leader)
        {
            let change = change.clone();
            changes.push(async move {
                let result = peers::change_members(&cluster.dialer, &leader.address, change).await;
                match &result {
                    Ok(_) => tracing::info!(?step, "placement"),
                    Err(status) => tracing::info!(
                        ?step,
                        reason = status.message(),
                        "a membership change failed; will retry"
                    ),
                }
                result.is_ok()
            });
        }
    }

    let successes: Vec<bool> = futures::stream::iter(changes)
        .buffer_unordered(MAX_CONCURRENT_CHANGES)
        .collect()
        .await;
    made_progress || successes.contains(&true)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_paused_leader_does_not_count_nodes_as_offline() {
        let mut controller = PlacementController::new();
        let received_at = controller.started_at;
        controller
            .last_reports
            .insert(1, (received_at, ObserveNodeResponse::default()));
        controller.compensate_for_pause(IDLE_INTERVAL);
        assert_eq!(controller.last_reports[&1].0, received_at, "the usual interval");
        controller.compensate_for_pause(Duration::from_secs(30));
        assert_eq!(controller.last_reports[&1].0 - received_at, Duration::from_secs(28));
    }
}
