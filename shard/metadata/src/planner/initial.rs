//! Chooses the nodes for the Raft groups of a new cluster: the metadata group and the shard groups. Also divides the
//! slots (the hash buckets of image IDs) among the shard groups.

use std::collections::BTreeMap;

use omma_cluster::slot::SLOT_COUNT;
use omma_proto_internal::v1::{Group, Node, SlotRange};

use super::spread::{Placement, better_preferred_leader};

/// The image count of a group in a new cluster.
const NO_IMAGES: u64 = 0;

/// The number of voters in the metadata group of a cluster with `node_count` active nodes: one, three or five. `zones`
/// has the zone of each node that could vote.
///
/// Five or more nodes normally get five voters. They get three instead if three voters can keep a quorum after the loss
/// of any one zone, but five cannot. For example, with nodes in the zones a, a, a, b and c, zone a would hold three of
/// five voters, but only one of three.
pub(super) fn metadata_voter_count<'a>(node_count: usize, zones: impl Iterator<Item = &'a str>) -> usize {
    if node_count < 5 {
        return match node_count {
            0 => 0,
            1 | 2 => 1,
            _ => 3,
        };
    }

    let mut nodes_per_zone: BTreeMap<&str, usize> = BTreeMap::new();
    for zone in zones {
        *nodes_per_zone.entry(zone).or_default() += 1;
    }
    // A zone may hold at most two of five voters. Otherwise, losing the zone would lose the quorum.
    let max_voters_within_zone_limit: usize = nodes_per_zone.values().map(|count| (*count).min(2)).sum();
    if nodes_per_zone.len() >= 3 && max_voters_within_zone_limit < 5 {
        3
    } else {
        5
    }
}

/// Chooses up to `count` nodes, spread over zones as evenly as possible. Within that constraint, earlier candidates
/// win.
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

/// Chooses the initial voters of the metadata group, spread over zones.
pub fn initial_metadata_voters(nodes: &[Node]) -> Vec<&Node> {
    let voter_count = metadata_voter_count(nodes.len(), nodes.iter().map(|node| node.zone.as_str()));
    let mut candidates: Vec<&Node> = nodes.iter().collect();
    candidates.sort_by_key(|node| node.node_id);
    spread_over_zones(candidates, voter_count)
}

/// Places `group_count` shard groups with `replication` replicas each, and divides the slots evenly among them.
///
/// Each group spans as many zones as possible, and the nodes get equal numbers of replicas. The first replica of a
/// group is its preferred leader, so first replicas are spread evenly, too.
///
/// # Errors
/// Returns a message for the operator if a count is out of range, or if there are fewer nodes than `replication`.
pub fn initial_placement(nodes: &[Node], group_count: u32, replication: u32) -> Result<Vec<Group>, String> {
    let slot_count = u32::from(SLOT_COUNT);
    if group_count == 0 || group_count > slot_count {
        return Err(format!(
            "{group_count} shard groups are not possible, only 1 to {slot_count}"
        ));
    }
    if replication == 0 {
        return Err("replication must be at least 1".to_owned());
    }

    let first_slot = |index: u32| index * slot_count / group_count;
    let mut placement = Placement::new(nodes, /* is_usable */ |_| true);
    let mut groups: Vec<Group> = Vec::new();
    for index in 0..group_count {
        let Some(replicas) = placement.place_new_group(&groups, replication as usize) else {
            let node_count = nodes.len();
            return Err(format!(
                "replication {replication} needs {replication} nodes, but there are only {node_count}"
            ));
        };
        let group_id = index + 1;
        let slots = vec![SlotRange {
            first: first_slot(index),
            last: first_slot(index + 1) - 1,
        }];
        placement.add_group(group_id, replicas.iter().copied().collect(), NO_IMAGES);
        groups.push(Group {
            group_id,
            slots,
            replicas,
            ..Group::default()
        });
    }

    rebalance(&mut groups, &mut placement);
    Ok(groups)
}

/// Balances replicas and preferred leaders over the nodes, so that the placement planner has nothing to move right
/// after the cluster has formed. `groups` must have the IDs 1, 2, 3 and so on.
fn rebalance(groups: &mut [Group], placement: &mut Placement) {
    while let Some(best) = placement.best_move(/* is_movable */ |_| true) {
        placement.apply(best, NO_IMAGES);
        for replica in &mut groups[best.group as usize - 1].replicas {
            if *replica == best.from {
                *replica = best.to;
            }
        }
    }

    while let Some((group_id, leader)) = better_preferred_leader(groups, /* is_usable */ |_| true) {
        // Move the new preferred leader to the front (`false` sorts first).
        groups[group_id as usize - 1]
            .replicas
            .sort_by_key(|replica| *replica != leader);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use proptest::prelude::*;

    fn nodes(zones: &[u8]) -> Vec<Node> {
        (1..)
            .zip(zones)
            .map(|(node_id, zone)| Node {
                node_id,
                zone: zone.to_string(),
                ..Node::default()
            })
            .collect()
    }

    proptest! {
        #[test]
        fn every_slot_has_one_owner_and_replicas_are_on_distinct_nodes_and_zones(
            zones in prop::collection::vec(0u8..4, 1..8), groups in 1u32..20, replication in 1u32..5,
        ) {
            let nodes = nodes(&zones);
            let plan = initial_placement(&nodes, groups, replication);
            if replication as usize > nodes.len() {
                prop_assert!(plan.unwrap_err().contains("but there are only"));
                return Ok(());
            }

            let plan = plan.unwrap();
            let mut next_slot = 0;
            for group in &plan {
                prop_assert_eq!(group.slots[0].first, next_slot);
                next_slot = group.slots[0].last + 1;

                let distinct: BTreeSet<_> = group.replicas.iter().collect();
                prop_assert_eq!(distinct.len(), replication as usize);

                let zone = |id: &u64| zones[*id as usize - 1];
                let used_zones: BTreeSet<_> = group.replicas.iter().map(zone).collect();
                let all_zones: BTreeSet<_> = zones.iter().collect();
                prop_assert_eq!(used_zones.len(), all_zones.len().min(replication as usize));
            }
            prop_assert_eq!(next_slot, u32::from(SLOT_COUNT));
        }

        #[test]
        fn the_number_of_metadata_voters_is_odd(zones in prop::collection::vec(0u8..3, 1..9)) {
            let nodes = nodes(&zones);
            let members = initial_metadata_voters(&nodes);
            prop_assert!(members.len() % 2 == 1 && members.len() <= 5);
        }
    }

    #[test]
    fn groups_keep_a_majority_without_any_one_zone() {
        let zones = [0u8, 0, 0, 1, 1, 1, 2, 2, 2];
        for group in initial_placement(&nodes(&zones), 12, 5).unwrap() {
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
        let plan = initial_placement(&nodes(&[0, 0, 0]), 3, 3).unwrap();
        assert_eq!(
            plan.iter().map(|group| group.replicas[0]).collect::<Vec<_>>(),
            [1, 2, 3]
        );
    }
}
