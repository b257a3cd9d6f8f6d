//! What the simulation checks.

use std::collections::{BTreeMap, BTreeSet};

use omma_common::ids::{METADATA_GROUP, NodeId};
use omma_proto::internal::v1::DiskSpaceLevel;
use omma_proto::v1::NodeState;

use super::world::World;
use crate::images::slots::slot_set;
use crate::metadata::groups::target_group_count;
use crate::metadata::nodes::is_active;
use crate::metadata::planner::{MAX_MOVES, first};

impl World {
    /// Checks what must always hold.
    pub(super) fn check(&self) {
        let mut owned: Vec<_> = self
            .metadata
            .groups
            .iter()
            .flat_map(|g| g.slots.iter().map(|r| (r.first, r.last)))
            .collect();
        owned.sort_unstable();
        let ends = owned.iter().map(|(_, last)| last + 1);
        let whole = std::iter::once(0)
            .chain(ends)
            .eq(owned.iter().map(|(first, _)| *first).chain([4096]));
        assert!(whole, "each slot has one owner: {owned:?}");
        let mut moving: Vec<_> = self
            .metadata
            .slot_moves
            .iter()
            .flat_map(|m| [m.from_group_id, m.to_group_id])
            .collect();
        moving.sort_unstable();
        assert!(
            moving.windows(2).all(|w| w[0] != w[1]),
            "a group is in two moves: {moving:?}"
        );
        for group in &self.metadata.groups {
            let model = &self.groups[&group.group_id];
            let distinct: BTreeSet<_> = group.replicas.iter().collect();
            assert_eq!(distinct.len(), self.replication, "{group:?}");
            assert_eq!(model.voters.len(), self.replication, "{model:?}");
            if let Some(moving) = &group.r#move {
                assert!(!group.replicas.contains(&moving.to_node_id) && group.replicas.contains(&moving.from_node_id));
            }
        }
        assert!(!self.groups[&METADATA_GROUP].voters.is_empty());
        assert!(self.metadata.groups.iter().filter(|g| g.r#move.is_some()).count() <= MAX_MOVES);
    }

    pub(super) fn active(&self) -> Vec<NodeId> {
        self.metadata
            .nodes
            .iter()
            .filter(|n| is_active(n))
            .map(|n| n.node_id)
            .collect()
    }

    fn zone(&self, id: NodeId) -> &str {
        let node = self.metadata.nodes.iter().find(|node| node.node_id == id);
        &node.unwrap().zone
    }

    /// Checks that no learner could spread the metadata voters more evenly, and that they survive the loss of any zone if
    /// the usable nodes are in three or more.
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
        if usable_zones.len() >= 3 {
            assert!(
                2 * most_in_one_zone < voters.len(),
                "one zone has the majority: {voter_zones:?}"
            );
        }
    }

    /// Checks what must hold once the cluster has had time to recover from all faults.
    pub(super) fn check_balanced(&self) {
        let up = self.up();
        let usable: BTreeSet<NodeId> = self.active().into_iter().filter(|id| up.contains(id)).collect();
        let enough = usable.len() >= self.replication;
        let zone = |id: &NodeId| self.zone(*id);
        let zones: BTreeSet<_> = usable.iter().map(zone).collect();
        let mut load: BTreeMap<NodeId, usize> = usable.iter().map(|id| (*id, 0)).collect();
        for group in &self.metadata.groups {
            let model = &self.groups[&group.group_id];
            let replicas: BTreeSet<_> = group.replicas.iter().copied().collect();
            assert_eq!((&model.voters, &model.learners), (&replicas, &BTreeSet::new()));
            assert!(group.r#move.is_none());
            if enough {
                assert!(replicas.is_subset(&usable), "{group:?} on {usable:?}");
                assert_eq!(
                    replicas.iter().map(zone).collect::<BTreeSet<_>>().len(),
                    zones.len().min(self.replication)
                );
                let disk_space = |id: &NodeId| self.nodes[id].disk_space;
                let (leader, ample) = (model.leader.unwrap(), |id: &NodeId| {
                    [DiskSpaceLevel::Ample, DiskSpaceLevel::Unspecified].contains(&disk_space(id))
                });
                assert!(
                    disk_space(&leader) != DiskSpaceLevel::None || !replicas.iter().any(ample),
                    "{leader} leads {group:?}"
                );
                let first = group.replicas.first().unwrap();
                assert!(leader == *first || !ample(first), "{leader} leads {group:?}");
            }
            replicas.iter().for_each(|r| *load.entry(*r).or_default() += 1);
            for (id, node) in self.nodes.iter().filter(|(_, n)| n.up) {
                assert_eq!(
                    node.groups_on_disk.contains(&group.group_id),
                    replicas.contains(id),
                    "node {id}, {group:?}"
                );
            }
        }
        if enough && zones.len() == 1 {
            assert!(
                load.values().max().unwrap() - load.values().min().unwrap() <= 1,
                "{load:?}"
            );
        }
        if self.metadata.wanted_groups != 0
            && (enough || self.metadata.groups.len() >= target_group_count(&self.metadata))
        {
            assert_eq!(
                self.metadata.groups.len(),
                target_group_count(&self.metadata),
                "{usable:?}"
            );
            let shares: Vec<_> = self.metadata.groups.iter().map(|g| slot_set(&g.slots).len()).collect();
            assert!(
                shares.iter().max().unwrap() - shares.iter().min().unwrap() <= 1,
                "{shares:?}"
            );
        }
        let size = first::metadata_size(self.active().len(), usable.iter().map(|id| self.zone(*id)));
        let voters = &self.groups[&METADATA_GROUP].voters;
        if usable.len() >= size {
            assert_eq!(voters.len(), size);
            assert!(voters.is_subset(&usable), "{voters:?} vote, {usable:?} live");
            self.check_voter_zones(&usable);
        }
        for node in &self.metadata.nodes {
            let done = node.state() != NodeState::Draining && node.state() != NodeState::Replaced;
            assert!(done || !enough || usable.len() < size, "{node:?} should be done");
        }
    }
}
