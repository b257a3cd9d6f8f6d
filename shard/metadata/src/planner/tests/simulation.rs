//! Randomized runs of the simulation, and scenarios that check how much the planner moves.

use omma_common::ids::{METADATA_GROUP, NodeId};
use omma_proto::v1::NodeState;
use omma_proto_internal::v1::metadata_command::Command;
use omma_proto_internal::v1::{DiskSpaceLevel, SetGroups, SetMovesPaused};
use rand::SeedableRng;
use rand::rngs::StdRng;

use super::LOST_AFTER_TICKS;
use super::drive::Delivery;
use super::world::{World, node};

/// Forms a cluster in a single zone, with three replicas of each group.
fn single_zone_cluster(node_count: u64, group_count: u32) -> World {
    let nodes = (1..=node_count).map(|id| node(id, 0)).collect();
    World::formed(StdRng::seed_from_u64(1), nodes, group_count, 3)
}

#[test]
fn the_cluster_recovers_from_any_faults() {
    let env_number = |name: &str| std::env::var(name).ok().map(|value| value.parse::<u64>().unwrap());
    let seeds = match env_number("OMMA_SIM_SEED") {
        Some(seed) => seed..seed + 1,
        None => 0..env_number("OMMA_SIM_RUNS").unwrap_or(50),
    };
    for seed in seeds {
        for scales in [false, true] {
            let run = std::panic::catch_unwind(|| {
                World {
                    scales,
                    ..World::new(seed)
                }
                .run()
            });
            assert!(run.is_ok(), "failed with OMMA_SIM_SEED={seed}, scales: {scales}");
        }
    }
}

/// These seeds once failed. 4341: the metadata group's only voter became a node that had just died.
/// 9882: a delayed step canceled a move that had continued. `members.rs` and `map_repair.rs` have small tests of both.
#[test]
fn seeds_that_once_failed_pass() {
    for seed in [4341, 9882] {
        World::new(seed).run();
    }
}

#[test]
fn a_balanced_cluster_moves_nothing() {
    for nodes in 3..8 {
        for groups in 1..12 {
            let mut world = single_zone_cluster(nodes, groups);
            world.settle();
            assert_eq!(world.moves_started, 0, "{groups} groups on {nodes} nodes");
        }
    }
}

#[test]
fn a_short_outage_moves_nothing() {
    let mut world = single_zone_cluster(4, 4);
    world.tick();
    world.nodes.get_mut(&1).unwrap().up = false;
    for _ in 0..LOST_AFTER_TICKS - 2 {
        world.tick();
        world.reconcile(Delivery::Reliable);
    }
    world.nodes.get_mut(&1).unwrap().up = true;
    world.settle();
    assert_eq!(world.moves_started, 0);
    world.check_balanced();
}

#[test]
fn adding_and_draining_a_node_moves_the_minimum_number_of_replicas() {
    // There are 12 replicas on 3 nodes. A fourth node takes 3 of them.
    let mut world = single_zone_cluster(3, 4);
    world.tick();
    world.join(None);
    world.settle();
    assert_eq!(world.moves_started, 3);
    world.check_balanced();

    // When it is drained, it gives them back.
    assert!(world.set_node_state(4, NodeState::Draining));
    world.settle();
    assert_eq!(world.moves_started, 6);
    world.check_balanced();
    assert_eq!(world.metadata.nodes[3].state(), NodeState::Drained);
}

#[test]
fn replicas_of_a_lost_node_move_once_another_node_can_take_them() {
    let mut world = single_zone_cluster(3, 3);
    world.tick();
    world.kill(2);
    world.settle();
    assert_eq!(world.moves_started, 0, "no node could take them");
    world.join(None);
    world.settle();
    assert_eq!(world.moves_started, 3);
    world.check_balanced();
}

/// Forms a cluster in the zones 0, 0, 1, and adds a node in each of the other `zones`.
fn grown_into(zones: &[u64]) -> World {
    let nodes = vec![node(1, 0), node(2, 0), node(3, 1)];
    let mut world = World::formed(StdRng::seed_from_u64(1), nodes, 3, 3);
    for zone in zones {
        world.join(Some(node(world.next_node, *zone)));
        world.settle();
        world.check_balanced();
    }
    world
}

#[test]
fn metadata_voters_spread_over_the_zones_of_new_nodes() {
    let voter_count = |zones: &[u64]| grown_into(zones).groups[&METADATA_GROUP].voters.len();
    assert_eq!(voter_count(&[2]), 3);
    assert_eq!(voter_count(&[2, 0]), 3, "three of five voters would be in zone 0");
    assert_eq!(voter_count(&[2, 0, 1]), 5);
    assert_eq!(voter_count(&[0, 1, 2]), 5);
}

#[test]
fn a_replacement_node_gives_its_zone_a_metadata_voter_again() {
    let mut world = grown_into(&[2]);
    world.kill(4);
    world.settle();
    assert!(!world.groups[&METADATA_GROUP].voters.contains(&4));

    world.join(Some(node(5, 2)));
    world.settle();
    world.check_balanced();
    assert!(world.groups[&METADATA_GROUP].voters.contains(&5));
}

#[test]
fn a_pause_stops_moves_until_it_ends() {
    let mut world = single_zone_cluster(3, 3);
    world.tick();
    world.join(None);
    world.reconcile(Delivery::Reliable);
    assert!(world.moves_started > 0);

    let before = world.moves_started;
    assert!(world.apply(Command::SetMovesPaused(SetMovesPaused { paused: true })));
    for _ in 0..50 {
        world.tick();
        world.reconcile(Delivery::Reliable);
    }
    let moves_in_map = world
        .metadata
        .groups
        .iter()
        .filter(|group| group.r#move.is_some())
        .count();
    assert_eq!(world.moves_started, before);
    assert_eq!(moves_in_map, before);

    assert!(world.apply(Command::SetMovesPaused(SetMovesPaused { paused: false })));
    world.settle();
    world.check_balanced();
}

/// Returns how many shard groups each of the nodes 1, 2 and 3 leads.
fn leader_counts(world: &World) -> [usize; 3] {
    [1, 2, 3].map(|node: NodeId| {
        world
            .groups
            .iter()
            .filter(|(id, model)| **id != METADATA_GROUP && model.leader == Some(node))
            .count()
    })
}

fn set_disk_space_everywhere(world: &mut World, disk_space: DiskSpaceLevel) {
    for node in world.nodes.values_mut() {
        node.disk_space = disk_space;
    }
}

#[test]
fn leaders_with_full_disks_hand_over_and_return() {
    let mut world = single_zone_cluster(3, 6);
    world.settle();
    assert_eq!(leader_counts(&world), [2, 2, 2]);
    assert!(world.apply(Command::SetMovesPaused(SetMovesPaused { paused: true })));
    for (disk_space, expected) in [
        (DiskSpaceLevel::Low, [2, 2, 2]),
        (DiskSpaceLevel::Exhausted, [0, 3, 3]),
        (DiskSpaceLevel::Low, [0, 3, 3]),
    ] {
        world.nodes.get_mut(&1).unwrap().disk_space = disk_space;
        world.settle();
        assert_eq!(leader_counts(&world), expected, "{disk_space:?}");
    }

    // No node has free space, so leaders stay where they are.
    set_disk_space_everywhere(&mut world, DiskSpaceLevel::Exhausted);
    world.settle();
    assert_eq!(leader_counts(&world), [0, 3, 3]);

    set_disk_space_everywhere(&mut world, DiskSpaceLevel::Ample);
    assert!(world.apply(Command::SetMovesPaused(SetMovesPaused { paused: false })));
    world.settle();
    assert_eq!(leader_counts(&world), [2, 2, 2]);
    assert_eq!(world.moves_started, 0);
}

fn reshard(world: &mut World, groups: u32) {
    set_target_group_count(world, groups);
    world.settle();
    world.check_balanced();
}

#[test]
fn no_more_slots_move_than_needed() {
    let mut world = single_zone_cluster(3, 3);
    world.tick();
    reshard(&mut world, 6);
    // Of 1365, 1365 and 1366 hash slots each group keeps 683; the rest moves.
    assert_eq!((world.slots_moved, world.moves_started), (2047, 0));
    let range_counts: Vec<usize> = world.metadata.groups.iter().map(|group| group.slots.len()).collect();
    assert_eq!(range_counts, [1; 6]);

    reshard(&mut world, 3);
    assert_eq!(world.slots_moved, 2047 + 2047);
    let group_ids: Vec<_> = world.metadata.groups.iter().map(|group| group.group_id).collect();
    assert_eq!(group_ids, [1, 2, 3]);

    reshard(&mut world, 4);
    assert_eq!(world.metadata.groups[3].group_id, 7, "no id is used again");
    assert_eq!(world.slots_moved, 4094 + 1024);
}

#[test]
fn paused_slots_stay_where_they_are() {
    let mut world = single_zone_cluster(3, 3);
    world.tick();
    assert!(world.apply(Command::SetMovesPaused(SetMovesPaused { paused: true })));
    set_target_group_count(&mut world, 6);
    for _ in 0..50 {
        world.tick();
        world.reconcile(Delivery::Reliable);
    }
    assert_eq!((world.metadata.groups.len(), world.slots_moved), (3, 0));
    assert!(world.apply(Command::SetMovesPaused(SetMovesPaused { paused: false })));
    reshard(&mut world, 6);
}

fn set_target_group_count(world: &mut World, groups: u32) {
    assert!(world.apply(Command::SetGroups(SetGroups { groups })));
}
