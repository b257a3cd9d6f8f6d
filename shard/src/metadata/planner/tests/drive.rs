//! The simulated metadata leader: what it sees, what it does, and how its steps fail.

use std::collections::{BTreeMap, BTreeSet};

use omma_common::ids::{GroupId, METADATA_GROUP, NodeId};
use omma_proto::internal::v1::change_members_request::Change;
use omma_proto::internal::v1::metadata_command::Command;
use omma_proto::internal::v1::{ChangeMembersRequest, RaftNode, SetMovesPaused};
use rand::RngExt;

use super::LOST_AFTER;
use super::model::{GroupModel, SimNode};
use super::world::World;
use crate::metadata::feature_level::NEWEST;
use crate::metadata::planner::{ClusterView, GroupView, Health, NodeView, Step, plan};

/// Ticks with faults.
const FAULT_TICKS: u32 = 150;
/// Ticks without faults after which the cluster must be balanced, with nothing left to do.
const MAX_SETTLE_TICKS: u32 = 600;

impl World {
    pub(super) fn observed(&self) -> (BTreeMap<NodeId, NodeView>, BTreeMap<GroupId, GroupView>) {
        let health = |n: &SimNode| match n.silent {
            0 => Health::Up,
            s if s < LOST_AFTER => Health::Away,
            _ => Health::Lost,
        };
        let view = |n: &SimNode| NodeView {
            health: health(n),
            groups_on_disk: n.groups_on_disk.clone(),
            disk_space: n.disk_space,
            feature_level: NEWEST,
        };
        let nodes = self.nodes.iter().map(|(id, n)| (*id, view(n))).collect();
        let up = self.up();
        let views = self.groups.iter().filter_map(|(id, m)| {
            let members = m.voters.iter().chain(&m.learners).copied();
            let ready: BTreeSet<_> = members
                .filter(|n| up.contains(n) && m.copies.get(n) == Some(&GroupModel::FULL))
                .collect();
            let all = m.old.iter().flatten().chain(&m.voters).copied().collect();
            Some((
                *id,
                GroupView {
                    leader: m.leader?,
                    stable_leader: m.led_for > 3,
                    members_index: m.members_index,
                    committed: true,
                    joint: m.old.is_some(),
                    voters: all,
                    learners: m.learners.clone(),
                    fit_to_lead: ready.clone(),
                    ready,
                    images: u64::from(*id),
                },
            ))
        });
        (nodes, views.collect())
    }

    pub(super) fn plan(&self) -> Vec<Step> {
        let (nodes, groups) = self.observed();
        plan(&ClusterView {
            metadata: &self.metadata,
            nodes: &nodes,
            groups: &groups,
            may_transfer: true,
        })
    }

    /// Carries out a step like the real leader. `epoch` is that of the plan.
    pub(super) fn execute(&mut self, step: &Step, epoch: u64) {
        if let Some(command) = step.command(epoch, None) {
            let done = self.command(command);
            self.moves_begun += usize::from(done && matches!(step, Step::StartMove { .. }));
            if let (true, Step::AddGroup { replicas }) = (done, step) {
                let voters = replicas.iter().copied().collect();
                let id = self.metadata.groups.iter().map(|g| g.group_id).max().unwrap();
                let copies = replicas.iter().map(|n| (*n, GroupModel::FULL)).collect();
                assert!(
                    self.groups
                        .insert(
                            id,
                            GroupModel {
                                voters,
                                copies,
                                ..GroupModel::default()
                            }
                        )
                        .is_none(),
                    "{id} again"
                );
            }
            return;
        }
        let cut_off = self.rng.random_bool(0.2);
        let Step::ChangeMembers(ChangeMembersRequest {
            group_id,
            members_index,
            change: Some(change),
        }) = step
        else {
            panic!("{step:?} is neither of the map nor of the members");
        };
        let up = self.up();
        // A retired group no longer exists.
        let Some(model) = self
            .groups
            .get_mut(group_id)
            .filter(|m| m.members_index == *members_index)
        else {
            return;
        };
        if model.leader.is_none() || !model.has_quorum(&up) {
            return;
        }
        match change {
            Change::TransferTo(to) => {
                assert!(model.voters.contains(to));
                (model.leader, model.led_for) = (Some(*to), 0);
                return;
            }
            Change::AddLearner(RaftNode { node_id, .. }) => {
                assert!(!model.voters.contains(node_id) && model.learners.insert(*node_id));
            }
            Change::RemoveLearner(node) => assert!(model.learners.remove(node), "{node} is no learner"),
            Change::LeaveJoint(_) => model.old = None,
            Change::SetVoters(voters) => {
                let voters: BTreeSet<NodeId> = voters.node_ids.iter().copied().collect();
                for voter in voters.difference(&model.voters) {
                    assert!(model.learners.remove(voter), "{voter} is no learner");
                    // The node may have lost its disk just before a late step arrived.
                    let caught_up = model.copies.get(voter) == Some(&GroupModel::FULL);
                    assert!(caught_up || self.nodes[voter].dead, "{voter} has not caught up");
                }
                let old = std::mem::replace(&mut model.voters, voters.clone());
                // All nodes of the cluster remain learners of its metadata.
                if *group_id == METADATA_GROUP {
                    model.learners.extend(old.difference(&voters));
                }
                // Ending the change takes a majority of both sets.
                model.old = Some(old).filter(|_| cut_off || !model.voters_answer(&up));
            }
        }
        model.members_index += 1;
    }

    /// One round of the current leader. With `faults`, steps get lost, arrive late or again, and the leader may die after any of
    /// them. Returns the number of steps and slot moves.
    pub(super) fn drive(&mut self, faults: bool) -> usize {
        self.move_slots();
        let mut epoch = self.metadata.epoch;
        let (steps, leads) = (self.plan(), self.groups[&METADATA_GROUP].leader.is_some());
        if !leads {
            return 1;
        }
        for step in &steps {
            let fate = if faults { self.rng.random_range(0..10) } else { 9 };
            match fate {
                0 => continue,
                1 => self.late.push((step.clone(), epoch)),
                _ => {
                    if fate == 2 {
                        self.late.push((step.clone(), epoch));
                    }
                    let before = self.metadata.epoch;
                    self.execute(step, epoch);
                    epoch += self.metadata.epoch - before;
                }
            }
            if fate == 3 {
                // The next leader does not know yet which nodes are silent.
                self.nodes.values_mut().for_each(|n| n.silent = n.silent.min(1));
                break;
            }
            self.check();
        }
        steps.len() + self.metadata.slot_moves.len()
    }

    pub(super) fn arrive_late(&mut self) {
        while !self.late.is_empty() && self.rng.random_bool(0.3) {
            let at = self.rng.random_range(0..self.late.len());
            let (step, epoch) = self.late.swap_remove(at);
            self.execute(&step, epoch);
            self.check();
        }
    }

    pub(super) fn run(&mut self) {
        for _ in 0..FAULT_TICKS {
            if self.rng.random_bool(0.3) {
                self.inject_fault();
            }
            self.tick();
            self.drive(true);
            self.arrive_late();
            self.check();
        }
        self.nodes.values_mut().filter(|n| !n.dead).for_each(|n| n.up = true);
        self.command(Command::SetMovesPaused(SetMovesPaused { paused: false }));
        self.settle();
        self.check_balanced();
    }

    /// Runs until nothing is left to do.
    pub(super) fn settle(&mut self) {
        let mut quiet = 0;
        for _ in 0..MAX_SETTLE_TICKS {
            self.tick();
            let steps = self.drive(false);
            self.check();
            quiet = if steps == 0 { quiet + 1 } else { 0 };
            if quiet > LOST_AFTER + GroupModel::FULL {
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
