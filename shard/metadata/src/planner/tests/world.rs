//! The simulated cluster, and what happens in it without the planner.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use omma_cluster::slot::slot_set;
use omma_common::ids::{GroupId, METADATA_GROUP, NodeId};
use omma_proto_internal::v1::metadata_command::Command;
use omma_proto_internal::v1::metadata_outcome::Outcome;
use omma_proto_internal::v1::{EndSlotMove, FormCluster, Metadata, Node, SwitchSlots};
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, IteratorRandom};
use rand::{RngExt, SeedableRng};

use super::model::{GroupModel, SimNode};
use crate::planner::{Step, initial_metadata_voters, initial_placement, is_placed_on};
use crate::testing::apply_at;

pub(super) struct World {
    pub(super) rng: StdRng,
    pub(super) metadata: Metadata,
    /// The log index of the last metadata command.
    pub(super) log_index: u64,
    pub(super) nodes: BTreeMap<NodeId, SimNode>,
    pub(super) groups: BTreeMap<GroupId, GroupModel>,
    /// The number of hash slots that have changed their owner.
    pub(super) slots_moved: usize,
    /// Steps that are still in the network, each with the epoch that it was planned for.
    pub(super) delayed_steps: Vec<(Step, u64)>,
    pub(super) moves_started: usize,
    pub(super) next_node: NodeId,
    /// The replication factor that was last requested.
    pub(super) replication: usize,
    /// From the lowest to the highest replication factor so far.
    pub(super) replica_counts: RangeInclusive<usize>,
    /// Whether the faults include changes of the replication factor, and read replicas.
    pub(super) scales: bool,
}

impl World {
    /// Forms a cluster of random size.
    pub(super) fn new(seed: u64) -> Self {
        let mut rng = StdRng::seed_from_u64(seed);
        let replication = *[1, 2, 3, 3, 3].choose(&mut rng).unwrap();
        let node_count = rng.random_range(replication.max(2)..=6) as u64;
        let zone_count = rng.random_range(1..=4u64);
        let group_count = rng.random_range(1..=8);
        let nodes = (1..=node_count).map(|id| node(id, id % zone_count)).collect();
        Self::formed(rng, nodes, group_count, replication)
    }

    /// Forms a cluster of `nodes`. Its groups elect their leaders in the first tick.
    pub(super) fn formed(rng: StdRng, nodes: Vec<Node>, group_count: u32, replication: usize) -> Self {
        let groups = initial_placement(&nodes, group_count, replication as u32).unwrap();
        let mut sim_nodes: BTreeMap<NodeId, SimNode> =
            nodes.iter().map(|node| (node.node_id, SimNode::running())).collect();

        let mut models = BTreeMap::new();
        for group in &groups {
            let voters = group.replicas.iter().copied().collect();
            models.insert(group.group_id, GroupModel::new(voters, BTreeSet::new()));
            for node_id in &group.replicas {
                let node = sim_nodes.get_mut(node_id).unwrap();
                node.groups_on_disk.insert(group.group_id);
            }
        }
        let voters: BTreeSet<NodeId> = initial_metadata_voters(&nodes)
            .iter()
            .map(|node| node.node_id)
            .collect();
        let learners = sim_nodes.keys().copied().filter(|id| !voters.contains(id)).collect();
        models.insert(METADATA_GROUP, GroupModel::new(voters, learners));

        let mut world = Self {
            rng,
            metadata: Metadata::default(),
            log_index: 0,
            nodes: sim_nodes,
            groups: models,
            slots_moved: 0,
            delayed_steps: Vec::new(),
            moves_started: 0,
            next_node: nodes.len() as u64 + 1,
            replication,
            replica_counts: replication..=replication,
            scales: false,
        };
        let form = FormCluster {
            cluster_id: "c".into(),
            nodes,
            groups,
            encoder_space: None,
            feature_level: 0,
            default_model: "m".into(),
        };
        assert!(world.apply(Command::FormCluster(form)));
        world
    }

    /// Applies a metadata command, and returns whether it was accepted.
    pub(super) fn apply(&mut self, command: Command) -> bool {
        self.log_index += 1;
        let outcome = apply_at(&mut self.metadata, self.log_index, command);
        matches!(outcome.outcome, Some(Outcome::Done(_)))
    }

    pub(super) fn up_nodes(&self) -> BTreeSet<NodeId> {
        self.nodes
            .iter()
            .filter(|(_, node)| node.up)
            .map(|(id, _)| *id)
            .collect()
    }

    /// Advances time by one tick, in which groups elect leaders, members catch up, and nodes delete obsolete data.
    pub(super) fn tick(&mut self) {
        let retired = &self.metadata.retired_group_ids;
        self.groups.retain(|id, _| !retired.contains(id));
        for node in self.nodes.values_mut() {
            if node.up {
                node.unreachable_ticks = 0;
                node.groups_on_disk.retain(|id| !retired.contains(id));
            } else {
                node.unreachable_ticks += 1;
            }
        }

        self.register_read_replicas();

        let up = self.up_nodes();
        let group_ids: Vec<GroupId> = self.groups.keys().copied().collect();
        for group_id in group_ids {
            self.elect_leader(group_id, &up);
            self.replicate(group_id, &up);
        }
    }

    /// Replaces the leader of a group with a random ready voter if it can no longer lead. Without a quorum there is no
    /// leader.
    fn elect_leader(&mut self, group_id: GroupId, up: &BTreeSet<NodeId>) {
        let model = self.groups.get_mut(&group_id).unwrap();
        let has_quorum = model.has_quorum(up);
        let has_leader = model
            .leader
            .is_some_and(|leader| model.is_ready(leader, up) && model.voters.contains(&leader));
        if !has_quorum || !has_leader {
            let candidates = model.voters.iter().copied().filter(|voter| model.is_ready(*voter, up));
            let winner = candidates.choose(&mut self.rng);
            model.set_leader(winner.filter(|_| has_quorum));
        }
        model.leader_ticks += 1;
    }

    /// Lets each node that is up create, advance or delete its replica of a group.
    fn replicate(&mut self, group_id: GroupId, up: &BTreeSet<NodeId>) {
        let model = self.groups.get_mut(&group_id).unwrap();
        let has_leader = model.leader.is_some();
        // The metadata group is not in the map, and is placed on every node.
        let in_map = self.metadata.groups.iter().find(|group| group.group_id == group_id);

        for &node_id in up {
            let is_member = model.is_member(node_id);
            let node = self.nodes.get_mut(&node_id).unwrap();
            let is_placed = node.is_read_replica || in_map.is_none_or(|group| is_placed_on(group, node_id));
            if is_placed && group_id != METADATA_GROUP {
                node.groups_on_disk.insert(group_id);
            }
            if !is_placed && !is_member && has_leader && node.groups_on_disk.remove(&group_id) {
                model.progress.remove(&node_id);
            }
            if is_placed && is_member && has_leader {
                let progress = model.progress.entry(node_id).or_default();
                *progress = (*progress + 1).min(GroupModel::CAUGHT_UP);
            }
        }
    }

    /// Advances the slot moves like `cluster/slot_moves.rs`: both groups need leaders, and a move ends some time after
    /// its switch.
    pub(super) fn move_slots(&mut self) {
        for slot_move in self.metadata.slot_moves.clone() {
            let has_leader = |id: &GroupId| self.groups[id].leader.is_some();
            let both_have_leaders = has_leader(&slot_move.from_group_id) && has_leader(&slot_move.to_group_id);
            if self.metadata.moves_paused || !both_have_leaders || self.rng.random_bool(0.5) {
                continue;
            }

            let move_id = slot_move.move_id;
            let command = if slot_move.switched {
                Command::EndSlotMove(EndSlotMove { move_id })
            } else {
                self.slots_moved += slot_set(&slot_move.slots).len();
                Command::SwitchSlots(SwitchSlots {
                    move_id,
                    slot_assignment_log_index: self.log_index,
                })
            };
            assert!(self.apply(command));
        }
    }
}

pub(super) fn node(node_id: NodeId, zone: u64) -> Node {
    Node {
        node_id,
        address: format!("n{node_id}"),
        zone: zone.to_string(),
        ..Node::default()
    }
}
