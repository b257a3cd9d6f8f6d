//! Injects node failures and operator actions into the simulation.

use omma_common::ids::NodeId;
use omma_proto::v1::NodeState;
use omma_proto_internal::v1::change_members_request::Change;
use omma_proto_internal::v1::metadata_command::Command;
use omma_proto_internal::v1::{
    ChangeMembersRequest, DiskSpaceLevel, Node, PutNode, SetGroups, SetMovesPaused, SetNodeState,
};
use rand::RngExt;
use rand::seq::{IndexedRandom, IteratorRandom};

use super::model::{GroupModel, SimNode};
use super::world::{World, node};
use crate::planner::Step;

/// The cluster stops growing at this number of nodes, including dead ones.
const MAX_NODES: usize = 9;

impl World {
    /// Whether the node can fail permanently without a loss of data: every group keeps its quorum, is not in joint
    /// consensus, and has only voters that are alive and have caught up.
    fn can_lose(&self, node_id: NodeId) -> bool {
        // A delayed step may make the node a voter, possibly the only one of its group.
        let promotes_node = |(step, _): &(Step, u64)| match step {
            Step::ChangeMembers(ChangeMembersRequest {
                change: Some(Change::SetVoters(voters)),
                ..
            }) => voters.node_ids.contains(&node_id),
            _ => false,
        };
        if self.delayed_steps.iter().any(promotes_node) {
            return false;
        }

        let mut up = self.up_nodes();
        up.remove(&node_id);
        let survives = |model: &GroupModel| {
            let voters_are_intact = model
                .voters
                .iter()
                .all(|voter| !self.nodes[voter].dead && model.has_caught_up(*voter));
            voters_are_intact && model.old_voters.is_none() && model.has_quorum(&up)
        };
        self.groups.values().all(survives)
    }

    /// Applies one random event to a random node that is not dead.
    pub(super) fn inject_fault(&mut self) {
        let alive: Vec<NodeId> = self
            .nodes
            .iter()
            .filter(|(_, node)| !node.dead && !node.is_read_replica)
            .map(|(id, _)| *id)
            .collect();
        let Some(id) = alive.choose(&mut self.rng).copied() else {
            return;
        };

        let node_count = self.nodes.values().filter(|node| !node.is_read_replica).count();
        match self.rng.random_range(0..19) {
            0..3 => self.nodes.get_mut(&id).unwrap().up = false,
            3..8 => self.restart_nodes(),
            8 if node_count < MAX_NODES => self.join(None),
            9 if self.can_lose(id) => {
                // The node loses its disk, and returns with a new ID at the same address.
                self.kill(id);
                let replaced = self.metadata.nodes.iter().find(|node| node.node_id == id).cloned();
                self.join(replaced);
            }
            10 if self.can_lose(id) => self.kill(id),
            11 | 12 => {
                self.set_node_state(id, NodeState::Draining);
            }
            13 => {
                self.set_node_state(id, NodeState::Active);
            }
            14 => {
                let paused = self.rng.random_bool(0.3);
                self.apply(Command::SetMovesPaused(SetMovesPaused { paused }));
            }
            16 => {
                let groups = self.rng.random_range(1..=9);
                assert!(self.apply(Command::SetGroups(SetGroups { groups })));
            }
            17 | 18 => {
                let levels = [
                    DiskSpaceLevel::Exhausted,
                    DiskSpaceLevel::Exhausted,
                    DiskSpaceLevel::Low,
                    DiskSpaceLevel::Ample,
                ];
                self.nodes.get_mut(&id).unwrap().disk_space = *levels.choose(&mut self.rng).unwrap();
            }
            _ => {
                let model = self.groups.values_mut().choose(&mut self.rng).unwrap();
                model.leader = None;
            }
        }
    }

    /// Requests a node state, and returns whether the request was accepted.
    pub(super) fn set_node_state(&mut self, node_id: NodeId, state: NodeState) -> bool {
        self.apply(Command::SetNodeState(SetNodeState {
            node_id,
            state: state.into(),
        }))
    }

    /// Brings up all nodes that are not dead.
    pub(super) fn restart_nodes(&mut self) {
        for node in self.nodes.values_mut().filter(|node| !node.dead) {
            node.up = true;
        }
    }

    /// Makes a node fail permanently, with all its data.
    pub(super) fn kill(&mut self, id: NodeId) {
        *self.nodes.get_mut(&id).unwrap() = SimNode {
            dead: true,
            is_read_replica: self.nodes[&id].is_read_replica,
            ..SimNode::default()
        };
        for model in self.groups.values_mut() {
            model.progress.remove(&id);
        }
    }

    /// Adds a node with a new ID. It gets the address and zone of `template`, or else a new address and a random zone.
    pub(super) fn join(&mut self, template: Option<Node>) {
        let id = self.next_node;
        self.next_node += 1;
        let random_zone = self.rng.random_range(0..3);
        let node = match template {
            Some(template) => Node {
                node_id: id,
                address: template.address,
                zone: template.zone,
                ..Node::default()
            },
            None => node(id, random_zone),
        };

        self.nodes.insert(id, SimNode::running());
        assert!(self.apply(Command::PutNode(PutNode { node: Some(node) })));
    }
}
