//! The invariants that the simulation checks.

use std::collections::{BTreeMap, BTreeSet};

use omma_cluster::slot::{SLOT_COUNT, slot_set};
use omma_common::ids::{METADATA_GROUP, NodeId};
use omma_proto::v1::NodeState;
use omma_proto_internal::v1::{DiskSpaceLevel, Group};

use super::world::World;
use crate::groups::target_group_count;
use crate::moves::NO_NODE;
use crate::nodes::is_active;
use crate::planner::{MAX_CONCURRENT_MOVES, members};

impl World {
    /// Checks that every hash slot has exactly one owner, and that no group takes part in two slot moves.
    fn check_slots(&self) {
        let mut ranges: Vec<(u32, u32)> = self
            .metadata
            .groups
            .iter()
            .flat_map(|group| &group.slots)
            .map(|range| (range.first, range.last))
            .collect();
        ranges.sort_unstable();
        let mut next_slot = 0;
        for (first, last) in &ranges {
            assert_eq!(*first, next_slot, "each slot has one owner: {ranges:?}");
            next_slot = last + 1;
        }
        assert_eq!(next_slot, u32::from(SLOT_COUNT), "each slot has one owner: {ranges:?}");

        let mut moving_groups = BTreeSet::new();
        for slot_move in &self.metadata.slot_moves {
            for group_id in [slot_move.from_group_id, slot_move.to_group_id] {
                assert!(moving_groups.insert(group_id), "group {group_id} is in two moves");
            }
        }
    }

    /// Checks what must hold at all times.
    pub(super) fn check_invariants(&self) {
        self.check_slots();
        self.check_read_replicas();

        for group in &self.metadata.groups {
            let model = &self.groups[&group.group_id];
            let distinct: BTreeSet<_> = group.replicas.iter().collect();
            assert_eq!(distinct.len(), group.replicas.len(), "{group:?}");
            assert!(self.replica_counts.contains(&distinct.len()), "{group:?}");
            assert!(self.replica_counts.contains(&model.voters.len()), "{model:?}");
            if let Some(replica_move) = &group.r#move {
                let from = replica_move.from_node_id;
                assert!(!group.replicas.contains(&replica_move.to_node_id));
                assert!(group.replicas.contains(&from) || (from == NO_NODE && self.metadata.target_replication != 0));
            }
        }
        assert!(!self.groups[&METADATA_GROUP].voters.is_empty());

        let moving_groups = self.metadata.groups.iter().filter(|group| group.r#move.is_some());
        assert!(moving_groups.count() <= MAX_CONCURRENT_MOVES);
    }

    pub(super) fn active_nodes(&self) -> Vec<NodeId> {
        self.metadata
            .nodes
            .iter()
            .filter(|node| is_active(node))
            .map(|node| node.node_id)
            .collect()
    }

    fn zone(&self, id: NodeId) -> &str {
        let node = self.metadata.nodes.iter().find(|node| node.node_id == id);
        &node.unwrap().zone
    }

    /// Checks that no learner could spread the metadata voters more evenly, and that they survive the loss of any zone
    /// if the usable nodes are in three or more.
    fn check_voter_zones(&self, usable: &BTreeSet<NodeId>) {
        let voters = &self.groups[&METADATA_GROUP].voters;
        let voter_zones: Vec<&str> = voters.iter().map(|id| self.zone(*id)).collect();
        let count_in = |zone: &str| voter_zones.iter().filter(|other| **other == zone).count();
        let most_in_one_zone = voter_zones.iter().copied().map(count_in).max().unwrap_or(0);

        for learner in usable.difference(voters) {
            let zone = self.zone(*learner);
            assert!(
                count_in(zone) + 1 >= most_in_one_zone,
                "the voters are in {voter_zones:?}, and a learner is in {zone}"
            );
        }

        let usable_zones: BTreeSet<&str> = usable.iter().map(|id| self.zone(*id)).collect();
        // Five or more replicas need as many voters, wherever the nodes are.
        if usable_zones.len() >= 3 && self.replication < 5 {
            assert!(
                2 * most_in_one_zone < voters.len(),
                "one zone has the majority: {voter_zones:?}"
            );
        }
    }

    /// Checks what must hold once the cluster has had time to recover from all faults.
    pub(super) fn check_balanced(&self) {
        let up = self.up_nodes();
        let usable: BTreeSet<NodeId> = self.active_nodes().into_iter().filter(|id| up.contains(id)).collect();
        let has_enough_nodes = usable.len() >= self.replication;

        for group in &self.metadata.groups {
            self.check_matches_map(group);
            assert!(group.replicas.len() <= self.replication, "{group:?}");
            if has_enough_nodes {
                self.check_placement(group, &usable);
                self.check_leader(group);
            }
        }
        if has_enough_nodes && self.zone_count(&usable) == 1 {
            self.check_replica_counts(&usable);
        }

        let needs_new_groups = self.metadata.groups.len() < target_group_count(&self.metadata);
        if self.metadata.target_groups != 0 && (has_enough_nodes || !needs_new_groups) {
            self.check_resharded();
        }

        let voter_count = members::target_voter_count(&self.metadata, usable.iter().map(|id| self.zone(*id)));
        if usable.len() < voter_count {
            return;
        }
        let voters = &self.groups[&METADATA_GROUP].voters;
        assert_eq!(voters.len(), voter_count);
        assert!(voters.is_subset(&usable), "{voters:?} vote, {usable:?} are usable");
        self.check_voter_zones(&usable);

        if has_enough_nodes {
            for node in &self.metadata.nodes {
                let is_leaving = matches!(node.state(), NodeState::Draining | NodeState::Replaced);
                assert!(!is_leaving, "{node:?} should have left");
            }
        }
    }

    fn zone_count(&self, nodes: &BTreeSet<NodeId>) -> usize {
        let zones: BTreeSet<&str> = nodes.iter().map(|id| self.zone(*id)).collect();
        zones.len()
    }

    /// Checks that a group has no move, and that its membership and the data on the nodes' disks match the map.
    fn check_matches_map(&self, group: &Group) {
        let model = &self.groups[&group.group_id];
        let replicas: BTreeSet<NodeId> = group.replicas.iter().copied().collect();
        assert_eq!(model.voters, replicas);
        assert_eq!(model.learners, self.running_read_replicas());
        assert!(model.learners.iter().eq(&group.read_replicas), "{group:?}");
        assert!(group.r#move.is_none());

        for (id, node) in self.nodes.iter().filter(|(_, node)| node.up) {
            let has_data = node.groups_on_disk.contains(&group.group_id);
            assert_eq!(
                has_data,
                replicas.contains(id) || node.is_read_replica,
                "node {id}, {group:?}"
            );
        }
    }

    /// Checks that a group's replicas are on usable nodes, and spread as evenly over zones as possible.
    fn check_placement(&self, group: &Group, usable: &BTreeSet<NodeId>) {
        let replicas: BTreeSet<NodeId> = group.replicas.iter().copied().collect();
        assert!(replicas.is_subset(usable), "{group:?} on {usable:?}");
        assert_eq!(
            self.zone_count(&replicas),
            self.zone_count(usable).min(self.replication)
        );
        assert_eq!(replicas.len(), self.replication, "{group:?}");

        let count_in_zone_of = |id: &NodeId| {
            replicas
                .iter()
                .filter(|other| self.zone(**other) == self.zone(*id))
                .count()
        };
        let most_in_one_zone = replicas.iter().map(count_in_zone_of).max().unwrap();
        for other in usable.difference(&replicas) {
            assert!(
                count_in_zone_of(other) + 1 >= most_in_one_zone,
                "{group:?} could use {other}"
            );
        }
    }

    /// Checks that the preferred leader leads if it has ample disk space, and that a node with a full disk leads only
    /// if no replica has ample space.
    fn check_leader(&self, group: &Group) {
        let leader = self.groups[&group.group_id].leader.unwrap();
        let has_ample_space = |id: &NodeId| {
            matches!(
                self.nodes[id].disk_space,
                DiskSpaceLevel::Ample | DiskSpaceLevel::Unspecified
            )
        };

        if self.nodes[&leader].disk_space == DiskSpaceLevel::Exhausted {
            assert!(!group.replicas.iter().any(has_ample_space), "{leader} leads {group:?}");
        }
        let preferred = group.replicas[0];
        if has_ample_space(&preferred) {
            assert_eq!(leader, preferred, "{group:?}");
        }
    }

    /// Checks that the numbers of replicas on the usable nodes differ by at most one.
    fn check_replica_counts(&self, usable: &BTreeSet<NodeId>) {
        let mut counts: BTreeMap<NodeId, usize> = usable.iter().map(|id| (*id, 0)).collect();
        for replica in self.metadata.groups.iter().flat_map(|group| &group.replicas) {
            *counts.entry(*replica).or_default() += 1;
        }
        let spread = counts.values().max().unwrap() - counts.values().min().unwrap();
        assert!(spread <= 1, "{counts:?}");
    }

    /// Checks that the cluster has its target number of groups, and that their numbers of slots differ by at most one.
    fn check_resharded(&self) {
        let groups = &self.metadata.groups;
        assert_eq!(groups.len(), target_group_count(&self.metadata));

        let slot_counts: Vec<usize> = groups.iter().map(|group| slot_set(&group.slots).len()).collect();
        let spread = slot_counts.iter().max().unwrap() - slot_counts.iter().min().unwrap();
        assert!(spread <= 1, "{slot_counts:?}");
    }
}
