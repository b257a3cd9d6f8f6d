//! Moves replicas. The metadata leader repeatedly observes all nodes, asks the planner for the next steps, and runs them.
//!
//! Nothing important is kept in memory. A new leader starts from the same replicated state, and measures again how long
//! nodes have been silent.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime};

use futures::StreamExt;
use omma_common::deadline::Deadline;
use omma_common::error::{ApiError, Reason};
use omma_common::ids::{GroupId, NodeId};
use omma_proto::internal::v1::change_members_request::Change;
use omma_proto::internal::v1::metadata_command::Command;
use omma_proto::internal::v1::metadata_outcome::Outcome;
use omma_proto::internal::v1::{
    Metadata, MetadataCommand, MetadataOutcome, MetadataRejection, ObserveNodeResponse, ObservedReplica,
};
use prost::Message;
use tokio::time::Instant;

use super::{Node, peers};
use crate::group::Proposed;
use crate::group::{Barrier, CAUGHT_UP_LAG, Role};
use crate::metadata::groups::target_group_count;
use crate::metadata::planner::{ClusterView, GroupView, Health, NodeView, Step, plan};

/// Wait between rounds while there is nothing to do.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);
/// Wait between rounds while replicas or slots move.
const MOVING_INTERVAL: Duration = Duration::from_millis(300);
/// Wait after a round with a successful step.
const BUSY_INTERVAL: Duration = Duration::from_millis(100);
/// A node that has not answered for this long is away.
pub(super) const AWAY_AFTER: Duration = Duration::from_secs(4);
/// Leadership moves only from a replica that has led for this long.
const STABLE_AFTER: Duration = Duration::from_secs(5);
/// Shortest time between two transfers of leadership.
const TRANSFER_INTERVAL: Duration = Duration::from_secs(2);
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(2);
/// Most changes of members at the same time.
const MAX_CONCURRENT_CHANGES: usize = 8;

/// Runs as long as the node.
pub(super) async fn drive(node: &Node) {
    loop {
        let mut driver = Driver::new();
        while leads(node).await {
            let wait = driver.round(node).await;
            tokio::time::sleep(wait).await;
        }
        tokio::time::sleep(IDLE_INTERVAL).await;
    }
}

/// Whether this node certainly leads the metadata group.
pub(super) async fn leads(node: &Node) -> bool {
    let replica = &node.metadata_replica;
    replica.status().role == Role::Leader
        && replica
            .read_barrier(Barrier::Linearizable, Deadline::after(PROPOSAL_TIMEOUT))
            .await
            .is_ok()
}

/// What a metadata leader knows while it leads.
struct Driver {
    started: Instant,
    /// When it last observed the nodes.
    observed_at: Instant,
    /// Each node's last report, and when it came.
    heard: BTreeMap<NodeId, (Instant, ObserveNodeResponse)>,
    /// The leader of each group, and since when it leads.
    leaders: BTreeMap<GroupId, (NodeId, Instant)>,
    /// When it last transferred leadership.
    transferred_at: Instant,
}

impl Driver {
    fn new() -> Self {
        let now = Instant::now();
        Self {
            started: now,
            observed_at: now,
            heard: BTreeMap::new(),
            leaders: BTreeMap::new(),
            transferred_at: now,
        }
    }

    /// Observes all nodes and runs the planned steps. Returns how long to wait.
    async fn round(&mut self, node: &Node) -> Duration {
        let metadata = node.metadata.current();
        self.ignore_own_pause(self.observed_at.elapsed());
        let reports = node.observe_nodes(metadata.nodes.iter().collect(), AWAY_AFTER).await;
        let now = Instant::now();
        self.observed_at = now;
        self.heard
            .extend(reports.iter().map(|(id, report)| (*id, (now, report.clone()))));
        // A new leader gives all nodes time to answer before it plans anything.
        if self.started.elapsed() < AWAY_AFTER && reports.len() < metadata.nodes.len() {
            return BUSY_INTERVAL;
        }
        let nodes = self.view_nodes(&metadata, node.config.flags.replace_after);
        let groups = self.view_groups(&reports);
        let may_transfer = self.transferred_at.elapsed() > TRANSFER_INTERVAL;
        let steps = plan(&ClusterView {
            metadata: &metadata,
            nodes: &nodes,
            groups: &groups,
            may_transfer,
        });
        let transfers =
            |s: &Step| matches!(s, Step::ChangeMembers(c) if matches!(c.change, Some(Change::TransferTo(_))));
        if steps.iter().any(transfers) {
            self.transferred_at = Instant::now();
        }
        let moving = metadata.groups.iter().any(|g| g.r#move.is_some())
            || !metadata.slot_moves.is_empty()
            || target_group_count(&metadata) != metadata.groups.len();
        match run_steps(node, &metadata, &groups, steps).await {
            true => BUSY_INTERVAL,
            false if moving => MOVING_INTERVAL,
            false => IDLE_INTERVAL,
        }
    }

    /// Does not count a pause of this node as silence of the others: this process may have been stopped, or had no CPU time.
    fn ignore_own_pause(&mut self, unobserved: Duration) {
        let usual = IDLE_INTERVAL * 2;
        if unobserved > usual {
            self.heard.values_mut().for_each(|(at, _)| *at += unobserved - usual);
            self.started += unobserved - usual;
        }
    }

    /// The planner's view of each node. Nodes are lost after `replace_after` seconds of silence, or never if it is 0.
    fn view_nodes(&self, metadata: &Metadata, replace_after: u64) -> BTreeMap<NodeId, NodeView> {
        let lost_after = Duration::from_secs(replace_after).max(AWAY_AFTER);
        let view = |id: NodeId| {
            let (heard_at, report) = self
                .heard
                .get(&id)
                .cloned()
                .unwrap_or((self.started, Default::default()));
            let health = match heard_at.elapsed() {
                s if replace_after > 0 && s > lost_after => Health::Lost,
                s if s > AWAY_AFTER => Health::Away,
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
        metadata.nodes.iter().map(|n| view(n.node_id)).collect()
    }

    /// The planner's view of each group whose leader answers.
    fn view_groups(&mut self, reports: &BTreeMap<NodeId, ObserveNodeResponse>) -> BTreeMap<GroupId, GroupView> {
        let replicas = reports
            .iter()
            .flat_map(|(id, report)| report.replicas.iter().map(move |r| (*id, r)));
        let mut leading: Vec<(NodeId, &ObservedReplica)> = replicas.filter(|(_, r)| r.leads).collect();
        // Of two that claim to lead, the one with the newer term counts.
        leading.sort_by_key(|(_, r)| r.term);
        let leading: BTreeMap<GroupId, _> = leading.into_iter().map(|found| (found.1.group_id, found)).collect();
        let now = Instant::now();
        let view = |(group, (leader, replica)): (GroupId, (NodeId, &ObservedReplica))| {
            let since = self.leaders.entry(group).or_insert((leader, now));
            if since.0 != leader {
                *since = (leader, now);
            }
            let of = |id: &NodeId| reports.get(id)?.replicas.iter().find(|r| r.group_id == group);
            let is_ready =
                |id: &NodeId| of(id).is_some_and(|r| r.applied_index + CAUGHT_UP_LAG >= replica.committed_index);
            let members = replica.voter_ids.iter().chain(&replica.learner_ids);
            let ready: BTreeSet<NodeId> = members.copied().filter(is_ready).collect();
            let view = GroupView {
                leader,
                stable_leader: since.1.elapsed() >= STABLE_AFTER,
                members_index: replica.members_index,
                committed: replica.members_committed,
                joint: replica.joint,
                voters: replica.voter_ids.iter().copied().collect(),
                learners: replica.learner_ids.iter().copied().collect(),
                fit_to_lead: ready
                    .iter()
                    .copied()
                    .filter(|id| of(id).is_some_and(|r| r.may_lead))
                    .collect(),
                ready,
                images: replica.image_count,
            };
            (group, view)
        };
        leading.into_iter().map(view).collect()
    }
}

/// Runs the steps; returns whether any of them succeeded.
async fn run_steps(node: &Node, metadata: &Metadata, groups: &BTreeMap<GroupId, GroupView>, steps: Vec<Step>) -> bool {
    let mut epoch = metadata.epoch;
    let mut done = false;
    let mut changes = Vec::new();
    for step in steps {
        if let Some(command) = step.command(epoch, Some(SystemTime::now().into())) {
            match propose(node, command).await {
                Ok(()) => {
                    tracing::info!(?step, "placement");
                    epoch += 1;
                    done = true;
                }
                Err(reason) => tracing::info!(?step, %reason, "a step of the placement has to wait"),
            }
        } else if let Step::ChangeMembers(change) = &step
            && let Some(group) = groups.get(&change.group_id)
            && let Some(leader) = metadata.nodes.iter().find(|n| n.node_id == group.leader)
        {
            let change = change.clone();
            changes.push(async move {
                let made = peers::change_members(&node.dialer, &leader.address, change).await;
                match &made {
                    Ok(_) => tracing::info!(?step, "placement"),
                    Err(status) => tracing::info!(?step, reason = status.message(), "a step has to wait"),
                }
                made.is_ok()
            });
        }
    }
    let made: Vec<bool> = futures::stream::iter(changes)
        .buffer_unordered(MAX_CONCURRENT_CHANGES)
        .collect()
        .await;
    done || made.contains(&true)
}

impl Node {
    /// Proposes a change of the metadata. Only their leader can.
    pub(crate) async fn propose(
        &self,
        command: MetadataCommand,
        deadline: Deadline,
    ) -> Result<MetadataOutcome, ApiError> {
        read_outcome(
            self.metadata_replica
                .propose(command.encode_to_vec().into(), deadline)
                .await?,
        )
    }
}

pub(super) fn read_outcome(proposed: Proposed) -> Result<MetadataOutcome, ApiError> {
    MetadataOutcome::decode(proposed.outcome)
        .map_err(|e| ApiError::new(Reason::Internal, format!("a metadata outcome was not understood: {e}")))
}

/// Proposes a command; the error says why it had no effect.
pub(super) async fn propose(node: &Node, command: Command) -> Result<(), String> {
    let command = MetadataCommand {
        command: Some(command),
        request: None,
    };
    let outcome = node
        .propose(command, Deadline::after(PROPOSAL_TIMEOUT))
        .await
        .map_err(|e| e.message)?;
    match outcome.outcome {
        Some(Outcome::Done(_)) => Ok(()),
        Some(Outcome::Rejection(why)) => Err(format!("{:?}", MetadataRejection::try_from(why).unwrap_or_default())),
        None => Err("no outcome".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_paused_leader_does_not_count_nodes_as_silent() {
        let mut driver = Driver::new();
        let heard_at = driver.started;
        driver.heard.insert(1, (heard_at, ObserveNodeResponse::default()));
        driver.ignore_own_pause(IDLE_INTERVAL);
        assert_eq!(driver.heard[&1].0, heard_at, "the usual interval");
        driver.ignore_own_pause(Duration::from_secs(30));
        assert_eq!(driver.heard[&1].0 - heard_at, Duration::from_secs(28));
    }
}
