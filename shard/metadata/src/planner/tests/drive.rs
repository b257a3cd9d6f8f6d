//! The simulated metadata leader: what it observes, how it executes steps, and how those steps fail.

use std::collections::{BTreeMap, BTreeSet};

use omma_common::ids::{GroupId, METADATA_GROUP, NodeId};
use omma_proto_internal::v1::change_members_request::Change;
use omma_proto_internal::v1::metadata_command::Command;
use omma_proto_internal::v1::{ChangeMembersRequest, RaftNode, SetMovesPaused};
use omma_raft::LogIndex;
use rand::RngExt;

use super::LOST_AFTER_TICKS;
use super::model::{GroupModel, SimNode};
use super::world::World;
use crate::feature_level::MAX_FEATURE_LEVEL;
use crate::planner::{ClusterView, GroupView, Health, NodeView, Step, plan};

/// The number of ticks during which faults are injected.
const FAULT_TICKS: u32 = 150;
/// The number of fault-free ticks within which the cluster must become balanced and idle.
const MAX_SETTLE_TICKS: u32 = 600;
/// A leader counts as stable after more than this number of ticks.
const STABLE_LEADER_TICKS: u32 = 3;

/// How the steps of a plan are delivered.
#[derive(Debug, Clone, Copy)]
pub(super) enum Delivery {
    Reliable,
    /// Each step has a random [`StepFault`].
    Faulty,
}

/// What goes wrong with one step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum StepFault {
    None,
    Lost,
    Delayed,
    /// The step is executed now, and again later.
    Duplicated,
    /// The step is executed, and then the metadata leader crashes.
    LeaderCrash,
}

fn observe_node(node: &SimNode) -> NodeView {
    let health = match node.unreachable_ticks {
        0 => Health::Up,
        1..LOST_AFTER_TICKS => Health::Offline,
        _ => Health::Lost,
    };
    NodeView {
        health,
        groups_on_disk: node.groups_on_disk.clone(),
        disk_space: node.disk_space,
        feature_level: MAX_FEATURE_LEVEL,
    }
}

/// Returns the view of a group, or `None` if it has no leader.
fn observe_group(group_id: GroupId, model: &GroupModel, up: &BTreeSet<NodeId>) -> Option<GroupView> {
    let members = model.voters.iter().chain(&model.learners).copied();
    let ready: BTreeSet<NodeId> = members.filter(|node| model.is_ready(*node, up)).collect();
    Some(GroupView {
        leader: model.leader?,
        has_stable_leader: model.leader_ticks > STABLE_LEADER_TICKS,
        membership_log_index: LogIndex(model.membership_log_index),
        is_membership_committed: true,
        is_joint_consensus: model.old_voters.is_some(),
        voters: model
            .old_voters
            .iter()
            .flatten()
            .chain(&model.voters)
            .copied()
            .collect(),
        learners: model.learners.clone(),
        eligible_leaders: ready.clone(),
        ready_learners: &ready & &model.learners,
        caught_up_members: ready,
        image_count: u64::from(group_id),
    })
}

impl World {
    fn plan(&self) -> Vec<Step> {
        let up = self.up_nodes();
        let nodes: BTreeMap<NodeId, NodeView> = self.nodes.iter().map(|(id, node)| (*id, observe_node(node))).collect();
        let groups: BTreeMap<GroupId, GroupView> = self
            .groups
            .iter()
            .filter_map(|(id, model)| Some((*id, observe_group(*id, model, &up)?)))
            .collect();
        plan(&ClusterView {
            metadata: &self.metadata,
            nodes: &nodes,
            groups: &groups,
            may_transfer_leadership: true,
        })
    }

    /// Executes a step like the real leader. `epoch` is the epoch that the step was planned for.
    fn execute(&mut self, step: &Step, epoch: u64) {
        if let Step::ChangeMembers(request) = step {
            self.change_members(request);
            return;
        }

        let command = step.to_command(epoch, None).unwrap();
        if !self.apply(command) {
            return;
        }
        match step {
            Step::StartMove { .. } => self.moves_started += 1,
            Step::AddGroup { replicas } => {
                let group_id = self.metadata.groups.iter().map(|group| group.group_id).max().unwrap();
                let model = GroupModel::new(replicas.iter().copied().collect(), BTreeSet::new());
                let previous = self.groups.insert(group_id, model);
                assert!(previous.is_none(), "the group id {group_id} was reused");
            }
            _ => {}
        }
    }

    /// Applies a membership change, unless it is stale or the group cannot commit.
    fn change_members(&mut self, request: &ChangeMembersRequest) {
        let is_interrupted = self.rng.random_bool(0.2);
        let change = request.change.as_ref().unwrap();
        let up = self.up_nodes();
        // The group may have been retired.
        let Some(model) = self.groups.get_mut(&request.group_id) else {
            return;
        };
        if model.membership_log_index != request.membership_log_index
            || model.leader.is_none()
            || !model.has_quorum(&up)
        {
            return;
        }

        match change {
            Change::TransferTo(to) => {
                assert!(model.voters.contains(to));
                model.set_leader(Some(*to));
                return;
            }
            Change::AddLearner(RaftNode { node_id, .. }) => {
                assert!(!model.voters.contains(node_id) && model.learners.insert(*node_id));
            }
            Change::RemoveLearner(node) => assert!(model.learners.remove(node), "{node} is not a learner"),
            Change::LeaveJoint(_) => model.old_voters = None,
            Change::SetVoters(voters) => {
                let voters: BTreeSet<NodeId> = voters.node_ids.iter().copied().collect();
                for voter in voters.difference(&model.voters) {
                    assert!(model.learners.remove(voter), "{voter} is not a learner");
                    // The node may have lost its disk just before a delayed step arrived.
                    assert!(
                        model.has_caught_up(*voter) || self.nodes[voter].dead,
                        "{voter} has not caught up"
                    );
                }

                let old_voters = std::mem::replace(&mut model.voters, voters.clone());
                // Former voters of the metadata group remain learners.
                if request.group_id == METADATA_GROUP {
                    model.learners.extend(old_voters.difference(&voters));
                }
                // Leaving joint consensus takes a majority of both sets.
                let stays_joint = is_interrupted || !model.is_majority_ready(&voters, &up);
                model.old_voters = stays_joint.then_some(old_voters);
            }
        }
        model.membership_log_index += 1;
    }

    fn draw_fault(&mut self, delivery: Delivery) -> StepFault {
        match delivery {
            Delivery::Reliable => StepFault::None,
            Delivery::Faulty => match self.rng.random_range(0..10) {
                0 => StepFault::Lost,
                1 => StepFault::Delayed,
                2 => StepFault::Duplicated,
                3 => StepFault::LeaderCrash,
                _ => StepFault::None,
            },
        }
    }

    /// Runs one round of the metadata leader's loop. Returns whether the cluster is idle: it has a metadata leader,
    /// which planned no step, and no hash slots are moving.
    pub(super) fn reconcile(&mut self, delivery: Delivery) -> bool {
        self.move_slots();
        let mut epoch = self.metadata.epoch;
        let steps = self.plan();
        if self.groups[&METADATA_GROUP].leader.is_none() {
            return false;
        }

        for step in &steps {
            self.check_planned(step);
        }
        for step in &steps {
            let fault = self.draw_fault(delivery);
            if fault == StepFault::Lost {
                continue;
            }
            if matches!(fault, StepFault::Delayed | StepFault::Duplicated) {
                self.delayed_steps.push((step.clone(), epoch));
            }
            if fault != StepFault::Delayed {
                let epoch_before = self.metadata.epoch;
                self.execute(step, epoch);
                epoch += self.metadata.epoch - epoch_before;
            }
            if fault == StepFault::LeaderCrash {
                // The next leader does not know for how long nodes have been unreachable.
                for node in self.nodes.values_mut() {
                    node.unreachable_ticks = node.unreachable_ticks.min(1);
                }
                break;
            }
            self.check_invariants();
        }
        steps.is_empty() && self.metadata.slot_moves.is_empty()
    }

    /// Executes a random selection of the delayed steps, in random order.
    fn deliver_delayed_steps(&mut self) {
        while !self.delayed_steps.is_empty() && self.rng.random_bool(0.3) {
            let position = self.rng.random_range(0..self.delayed_steps.len());
            let (step, epoch) = self.delayed_steps.swap_remove(position);
            self.execute(&step, epoch);
            self.check_invariants();
        }
    }

    /// Injects faults for [`FAULT_TICKS`], and then checks that the cluster recovers.
    pub(super) fn run(&mut self) {
        for _ in 0..FAULT_TICKS {
            if self.rng.random_bool(0.3) {
                self.inject_fault();
            }
            if self.scales && self.rng.random_bool(0.15) {
                self.inject_scaling();
            }
            self.tick();
            self.reconcile(Delivery::Faulty);
            self.deliver_delayed_steps();
            self.check_invariants();
        }

        self.restart_nodes();
        self.apply(Command::SetMovesPaused(SetMovesPaused { paused: false }));
        self.settle();
        self.check_balanced();
    }

    /// Runs without faults until the cluster has been idle for so long that no timeout or catch-up can be pending.
    pub(super) fn settle(&mut self) {
        let mut idle_ticks = 0;
        for _ in 0..MAX_SETTLE_TICKS {
            self.tick();
            let is_idle = self.reconcile(Delivery::Reliable);
            self.check_invariants();

            idle_ticks = if is_idle { idle_ticks + 1 } else { 0 };
            if idle_ticks > LOST_AFTER_TICKS + GroupModel::CAUGHT_UP {
                return;
            }
        }
        panic!(
            "steps never end: {:?}\n{:#?}\n{:#?}",
            self.plan(),
            self.metadata,
            self.groups
        );
    }
}
