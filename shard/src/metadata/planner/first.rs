//! The first placement of a new cluster's groups.

use std::collections::BTreeMap;

use omma_common::slot::SLOTS;
use omma_proto::internal::v1::{Group, Node, SlotRange};

use super::spread::{Placement, better_first_replica};

/// The number of voters in the metadata group of a cluster with `node_count` active nodes: one, three or five. `zones` has
/// the zone of each node that could vote.
///
/// Three voters are preferred to five if only three can survive the loss of any zone, as in the zones a, a, a, b, c.
pub(super) fn metadata_size<'a>(node_count: usize, zones: impl Iterator<Item = &'a str>) -> usize {
    if node_count < 5 {
        return (node_count.saturating_sub(1) | 1).min(node_count);
    }

    let mut nodes_per_zone: BTreeMap<&str, usize> = BTreeMap::new();
    for zone in zones {
        *nodes_per_zone.entry(zone).or_default() += 1;
    }
    // A zone with three of five voters has the majority.
    let spreadable_voters: usize = nodes_per_zone.values().map(|count| (*count).min(2)).sum();
    if nodes_per_zone.len() >= 3 && spreadable_voters < 5 {
        3
    } else {
        5
    }
}

/// Chooses up to `count` nodes, spread over zones as evenly as possible. Within that constraint, earlier candidates win.
pub(super) fn spread_over_zones(mut candidates: Vec<&Node>, count: usize) -> Vec<&Node> {
    let mut chosen: Vec<&Node> = Vec::new();
    while chosen.len() < count {
        let chosen_in_zone = |zone: &str| chosen.iter().filter(|node| node.zone == zone).count();
        let Some(best) = (0..candidates.len()).min_by_key(|index| chosen_in_zone(&candidates[*index].zone)) else {
            break;
        };
        chosen.push(candidates.remove(best));
    }
    chosen
}

/// The metadata group's first voters, spread over zones.
pub(crate) fn metadata_members(nodes: &[Node]) -> Vec<&Node> {
    let size = metadata_size(nodes.len(), nodes.iter().map(|node| node.zone.as_str()));
    let mut candidates: Vec<&Node> = nodes.iter().collect();
    candidates.sort_by_key(|node| node.node_id);
    spread_over_zones(candidates, size)
}

/// The first placement of `groups` shard groups with `replication` replicas each. Slots are split evenly. Each group is in
/// as many zones as possible, and nodes get equal numbers of replicas. The first replica of a group should lead, so first
/// replicas are spread evenly, too. The error says why a placement is not possible.
pub(crate) fn first_placement(nodes: &[Node], groups: u32, replication: u32) -> Result<Vec<Group>, String> {
    let slots = u32::from(SLOTS);
    if groups == 0 || groups > slots {
        return Err(format!("{groups} shard groups are not possible, only 1 to {slots}"));
    }
    if replication == 0 {
        return Err("replication must be at least 1".to_owned());
    }
    let first_slot = |group: u32| group * slots / groups;
    let mut placement = Placement::new(nodes, |_| true);
    let mut placed: Vec<Group> = Vec::new();
    for group in 0..groups {
        let replicas = placement.place_new(&placed, replication as usize);
        let replicas = replicas.ok_or_else(|| {
            format!(
                "replication {replication} needs {replication} nodes, but there are only {}",
                nodes.len()
            )
        })?;
        placement.add(group + 1, replicas.iter().copied().collect(), 0);
        let slots = vec![SlotRange {
            first: first_slot(group),
            last: first_slot(group + 1) - 1,
        }];
        placed.push(Group {
            group_id: group + 1,
            slots,
            replicas,
            ..Group::default()
        });
    }
    // Makes the changes that the planner would otherwise make later.
    while let Some((id, from, to)) = placement.best_move(|_| true) {
        placement.apply(id, from, to, 0);
        placed[id as usize - 1]
            .replicas
            .iter_mut()
            .filter(|r| **r == from)
            .for_each(|r| *r = to);
    }
    while let Some((id, first)) = better_first_replica(&placed, |_| true) {
        placed[id as usize - 1].replicas.sort_by_key(|r| *r != first);
    }
    Ok(placed)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use proptest::prelude::*;

    fn nodes(zones: &[u8]) -> Vec<Node> {
        (1..)
            .zip(zones)
            .map(|(node_id, z)| Node {
                node_id,
                zone: z.to_string(),
                ..Node::default()
            })
            .collect()
    }

    proptest! {
        #[test]
        fn every_slot_has_one_group_and_every_group_different_nodes(
            zones in prop::collection::vec(0u8..4, 1..8), groups in 1u32..20, replication in 1u32..5,
        ) {
            let nodes = nodes(&zones);
            let plan = first_placement(&nodes, groups, replication);
            if replication as usize > nodes.len() {
                prop_assert!(plan.unwrap_err().contains("but there are only"));
                return Ok(());
            }
            let plan = plan.unwrap();
            let mut next = 0;
            for group in &plan {
                prop_assert_eq!(group.slots[0].first, next);
                next = group.slots[0].last + 1;
                let distinct: BTreeSet<_> = group.replicas.iter().collect();
                prop_assert_eq!(distinct.len(), replication as usize);
                let zone = |id: &u64| zones[*id as usize - 1];
                let used: BTreeSet<_> = group.replicas.iter().map(zone).collect();
                let there: BTreeSet<_> = zones.iter().collect();
                prop_assert_eq!(used.len(), there.len().min(replication as usize));
            }
            prop_assert_eq!(next, u32::from(SLOTS));
        }

        #[test]
        fn metadata_members_are_odd(zones in prop::collection::vec(0u8..3, 1..9)) {
            let nodes = nodes(&zones);
            let members = metadata_members(&nodes);
            prop_assert!(members.len() % 2 == 1 && members.len() <= 5);
        }
    }

    #[test]
    fn groups_keep_a_majority_without_any_one_zone() {
        let zones = [0u8, 0, 0, 1, 1, 1, 2, 2, 2];
        for group in first_placement(&nodes(&zones), 12, 5).unwrap() {
            let in_zone = |zone: u8| {
                group
                    .replicas
                    .iter()
                    .filter(|id| zones[**id as usize - 1] == zone)
                    .count()
            };
            assert!((0..3).all(|zone| in_zone(zone) <= 2), "{:?}", group.replicas);
        }
    }

    #[test]
    fn preferred_leaders_are_spread_over_nodes() {
        let plan = first_placement(&nodes(&[0, 0, 0]), 3, 3).unwrap();
        assert_eq!(plan.iter().map(|g| g.replicas[0]).collect::<Vec<_>>(), [1, 2, 3]);
    }
}
