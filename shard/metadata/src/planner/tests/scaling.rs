//! Changes of the replication factor, and read replicas that come and go: their faults, invariants and scenarios.

use std::collections::BTreeSet;

use omma_common::ids::{METADATA_GROUP, NodeId};
use omma_proto::v1::NodeState;
use omma_proto_internal::v1::change_members_request::Change;
use omma_proto_internal::v1::metadata_command::Command;
use omma_proto_internal::v1::{RemoveReadReplica, SetGroups, SetMovesPaused, SetReplication};
use rand::rngs::StdRng;
use rand::seq::IteratorRandom;
use rand::{RngExt, SeedableRng};

use super::LOST_AFTER_TICKS;
use super::drive::Delivery;
use super::model::SimNode;
use super::world::{World, node};
use crate::planner::Step;
use crate::read_replicas::is_listed;

/// No read replica starts while this many are alive.
const MAX_LIVE_READ_REPLICAS: usize = 3;

impl World {
    /// Requests a replication factor, and returns whether the request was accepted.
    fn set_replication(&mut self, factor: usize) -> bool {
        let replication_factor = factor as u32;
        let is_accepted = self.apply(Command::SetReplication(SetReplication { replication_factor }));
        if is_accepted {
            self.replication = factor;
            self.replica_counts = factor.min(*self.replica_counts.start())..=factor.max(*self.replica_counts.end());
        }
        is_accepted
    }

    /// Starts a read replica, which joins in the next tick.
    fn start_read_replica(&mut self) -> NodeId {
        let id = self.next_node;
        self.next_node += 1;
        let sim_node = SimNode {
            is_read_replica: true,
            ..SimNode::running()
        };
        self.nodes.insert(id, sim_node);
        id
    }

    pub(super) fn running_read_replicas(&self) -> BTreeSet<NodeId> {
        let mut ids = self.up_nodes();
        ids.retain(|id| self.nodes[id].is_read_replica);
        ids
    }

    /// Lets each running read replica join if the metadata does not list it.
    pub(super) fn register_read_replicas(&mut self) {
        for id in self.running_read_replicas() {
            if self.groups[&METADATA_GROUP].leader.is_some() && !is_listed(&self.metadata, id) {
                assert!(self.apply(Command::PutReadReplica(node(id, 0))));
            }
        }
    }

    /// Changes the replication factor, or starts, stalls, stops or kills a read replica.
    pub(super) fn inject_scaling(&mut self) {
        let is_live = |id: &NodeId| self.nodes[id].is_read_replica && !self.nodes[id].dead;
        let live: Vec<NodeId> = self.nodes.keys().copied().filter(is_live).collect();
        let victim = live.iter().copied().choose(&mut self.rng);

        match (self.rng.random_range(0..8), victim) {
            (0..3, _) => {
                let factor = self.rng.random_range(1..=7);
                let can_hold = factor <= self.replication.max(self.active_nodes().len());
                assert_eq!(self.set_replication(factor), can_hold);
            }
            (3 | 4, _) if live.len() < MAX_LIVE_READ_REPLICAS => {
                self.start_read_replica();
            }
            (5, Some(id)) => self.nodes.get_mut(&id).unwrap().up = false,
            (6, Some(id)) => self.kill(id),
            (7, Some(node_id)) => {
                self.kill(node_id);
                assert!(self.apply(Command::RemoveReadReplica(RemoveReadReplica { node_id })));
            }
            _ => {}
        }
    }

    /// Checks that read replicas never vote or get replicas, and that the map offers only those that it lists.
    pub(super) fn check_read_replicas(&self) {
        let voters = self.groups.values().flat_map(|model| &model.voters);
        let placed = self.metadata.groups.iter().flat_map(|group| &group.replicas);
        for id in voters.chain(placed) {
            assert!(!self.nodes[id].is_read_replica, "read replica {id} votes");
        }
        for id in self.metadata.groups.iter().flat_map(|group| &group.read_replicas) {
            assert!(is_listed(&self.metadata, *id), "{id} is offered after its removal");
        }
    }

    /// Checks a step at the moment when it is planned.
    pub(super) fn check_planned(&self, step: &Step) {
        let up = self.up_nodes();
        match step {
            Step::ChangeMembers(request) if request.group_id != METADATA_GROUP => {
                let model = &self.groups[&request.group_id];
                let Some(Change::SetVoters(voters)) = &request.change else {
                    return;
                };
                let voters: BTreeSet<NodeId> = voters.node_ids.iter().copied().collect();
                assert!(model.is_majority_ready(&voters, &up), "{step:?} loses the quorum");

                if voters.len() < model.voters.len() {
                    assert!(voters.len() >= self.replication, "{step:?} removes too much");
                    let is_ready = |id: &NodeId| model.is_ready(*id, &up);
                    let removes_ready_voter = model.voters.difference(&voters).any(is_ready);
                    assert!(
                        !removes_ready_voter || voters.iter().all(is_ready),
                        "{step:?} {model:?}"
                    );
                }
            }
            Step::OfferReadReplica { node, groups } => {
                for group in self
                    .metadata
                    .groups
                    .iter()
                    .filter(|group| groups.contains(&group.group_id))
                {
                    let is_ready = self.groups[&group.group_id].is_ready(*node, &up);
                    assert!(is_ready || group.read_replicas.contains(node), "{step:?} is early");
                }
            }
            _ => {}
        }
    }

    fn run_ticks(&mut self, count: u32) {
        for _ in 0..count {
            self.tick();
            self.reconcile(Delivery::Reliable);
        }
    }

    fn settle_and_check(&mut self) {
        self.settle();
        self.check_balanced();
    }
}

/// Forms a cluster with a node in each of `zones`, and four groups.
fn cluster(zones: &[u64], replication: usize) -> World {
    let nodes = (1..).zip(zones).map(|(id, zone)| node(id, *zone)).collect();
    let mut world = World::formed(StdRng::seed_from_u64(1), nodes, 4, replication);
    world.settle();
    world
}

#[test]
fn growing_and_shrinking_respect_zones_and_move_no_other_replica() {
    let mut world = cluster(&[0, 0, 0, 1, 1, 1, 2, 2, 2], 3);
    assert!(!world.set_replication(10));
    assert!(world.set_replication(5));
    world.settle_and_check();
    assert_eq!(world.moves_started, 4 * 2);

    let mut world = cluster(&[0, 0, 1, 1, 2, 2], 6);
    assert!(world.set_replication(3));
    world.settle_and_check();
    assert_eq!(world.moves_started, 4 * 3);
}

#[test]
fn shrinking_removes_the_replicas_of_nodes_that_are_down_or_draining() {
    let mut world = cluster(&[0; 5], 5);
    assert!(!world.set_node_state(1, NodeState::Draining));
    assert!(world.set_replication(3));
    // The first removals begin before the planner knows which replicas should go.
    world.run_ticks(1);
    world.kill(2);
    world.settle_and_check();
    assert!(world.metadata.groups.iter().all(|group| !group.replicas.contains(&2)));

    let mut world = cluster(&[0; 5], 5);
    assert!(world.set_replication(4) && world.set_node_state(3, NodeState::Draining));
    world.settle_and_check();
    assert_eq!(world.moves_started, 4);
}

#[test]
fn a_pause_stops_a_change_of_the_replication_factor_but_no_read_replica() {
    for factor in [1, 5] {
        let mut world = cluster(&[0; 5], 3);
        assert!(world.set_replication(factor));
        world.run_ticks(1);
        assert!(world.apply(Command::SetMovesPaused(SetMovesPaused { paused: true })));
        let read_replica = world.start_read_replica();
        world.settle();
        for group in &world.metadata.groups {
            assert_eq!(world.groups[&group.group_id].voters.len(), 3);
            assert_eq!(group.read_replicas, [read_replica]);
        }

        assert!(world.apply(Command::SetMovesPaused(SetMovesPaused { paused: false })));
        world.settle_and_check();
    }
}

#[test]
fn the_metadata_group_survives_as_many_failures_as_the_shard_groups() {
    let mut world = cluster(&[0, 0, 0, 1, 2], 3);
    for (factor, voter_count) in [(5, 5), (4, 3)] {
        assert!(world.set_replication(factor));
        world.settle_and_check();
        assert_eq!(world.groups[&METADATA_GROUP].voters.len(), voter_count);
    }
}

#[test]
fn a_stalled_read_replica_blocks_no_step() {
    let mut world = cluster(&[0; 4], 3);
    let read_replica = world.start_read_replica();
    world.settle_and_check();

    world.nodes.get_mut(&read_replica).unwrap().up = false;
    world.metadata.feature_level = 0;
    assert!(world.set_node_state(1, NodeState::Draining));
    assert!(world.apply(Command::SetGroups(SetGroups { groups: 5 })));
    for _ in 0..10 * LOST_AFTER_TICKS {
        world.run_ticks(1);
        // It never stays silent for long enough to be removed.
        world.nodes.get_mut(&read_replica).unwrap().unreachable_ticks = 1;
    }
    assert!(is_listed(&world.metadata, read_replica) && world.metadata.feature_level > 0);
    assert_eq!(world.metadata.nodes[0].state(), NodeState::Drained);
    assert!(world.metadata.groups.iter().all(|group| !group.slots.is_empty()));
    assert!(world.metadata.groups.iter().all(|group| group.read_replicas.is_empty()));

    world.settle_and_check();
    assert!(!is_listed(&world.metadata, read_replica));
    world.restart_nodes();
    world.settle_and_check();
    assert_eq!(world.metadata.groups[4].read_replicas, [read_replica]);
}
