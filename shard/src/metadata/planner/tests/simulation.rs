use omma_common::ids::{METADATA_GROUP, NodeId};
use omma_proto::internal::v1::metadata_command::Command;
use omma_proto::internal::v1::{DiskSpaceLevel, SetGroups, SetMovesPaused, SetNodeState};
use omma_proto::v1::NodeState;
use rand::SeedableRng;
use rand::rngs::StdRng;

use super::LOST_AFTER;
use super::world::{World, node};

fn even(nodes: u64, groups: u32) -> World {
    World::formed(
        StdRng::seed_from_u64(1),
        (1..=nodes).map(|id| node(id, 0)).collect(),
        groups,
        3,
    )
}

#[test]
fn the_cluster_recovers_from_any_faults() {
    let number = |name: &str| std::env::var(name).ok().map(|v| v.parse::<u64>().unwrap());
    let seeds = match number("OMMA_SIM_SEED") {
        Some(seed) => seed..seed + 1,
        None => 0..number("OMMA_SIM_RUNS").unwrap_or(50),
    };
    for seed in seeds {
        let run = std::panic::catch_unwind(|| World::new(seed).run());
        if run.is_err() {
            panic!("failed with OMMA_SIM_SEED={seed}");
        }
    }
}

/// These seeds once failed. 4341: the metadata group's only voter became a node that had just died.
/// 9882: a late step cancelled a move that had continued. `members.rs` and `map_repair.rs` have small tests of both.
#[test]
fn seeds_that_once_failed_pass() {
    [4341, 9882].into_iter().for_each(|seed| World::new(seed).run());
}

#[test]
fn a_balanced_cluster_moves_nothing() {
    for nodes in 3..8 {
        for groups in 1..12 {
            let mut world = even(nodes, groups);
            world.settle();
            assert_eq!(world.moves_begun, 0, "{groups} groups on {nodes} nodes");
        }
    }
}

#[test]
fn a_short_absence_moves_nothing() {
    let mut world = even(4, 4);
    world.tick();
    world.nodes.get_mut(&1).unwrap().up = false;
    for _ in 0..LOST_AFTER - 2 {
        world.tick();
        world.drive(false);
    }
    world.nodes.get_mut(&1).unwrap().up = true;
    world.settle();
    assert_eq!(world.moves_begun, 0);
    world.check_balanced();
}

#[test]
fn no_more_moves_than_needed() {
    // There are 12 replicas on 3 nodes. A fourth node takes 3 of them.
    let mut world = even(3, 4);
    world.tick();
    world.join(None);
    world.settle();
    assert_eq!(world.moves_begun, 3);
    world.check_balanced();
    // When it is drained, it gives them back.
    let (node_id, state) = (4, NodeState::Draining.into());
    assert!(world.command(Command::SetNodeState(SetNodeState { node_id, state })));
    world.settle();
    assert_eq!(world.moves_begun, 6);
    world.check_balanced();
    assert_eq!(world.metadata.nodes[3].state(), NodeState::Drained);
}

#[test]
fn a_lost_node_is_replaced_only_by_a_spare() {
    let mut world = even(3, 3);
    world.tick();
    world.die(2);
    world.settle();
    assert_eq!(world.moves_begun, 0, "no node could take them");
    world.join(None);
    world.settle();
    assert_eq!(world.moves_begun, 3);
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
    world.die(4);
    world.settle();
    assert!(!world.groups[&METADATA_GROUP].voters.contains(&4));

    world.join(Some(node(5, 2)));
    world.settle();
    world.check_balanced();
    assert!(world.groups[&METADATA_GROUP].voters.contains(&5));
}

#[test]
fn a_pause_stops_moves_until_it_ends() {
    let mut world = even(3, 3);
    world.tick();
    world.join(None);
    world.drive(false);
    assert!(world.moves_begun > 0);
    let before = world.moves_begun;
    assert!(world.command(Command::SetMovesPaused(SetMovesPaused { paused: true })));
    for _ in 0..50 {
        world.tick();
        world.drive(false);
    }
    let moves = |w: &World| w.metadata.groups.iter().filter(|g| g.r#move.is_some()).count();
    assert_eq!((world.moves_begun, moves(&world)), (before, before));
    assert!(world.command(Command::SetMovesPaused(SetMovesPaused { paused: false })));
    world.settle();
    world.check_balanced();
}

#[test]
fn leaders_with_full_disks_hand_over_and_return() {
    let mut world = even(3, 6);
    world.settle();
    let led = |w: &World, node: NodeId| {
        w.groups
            .iter()
            .filter(|(id, m)| **id != METADATA_GROUP && m.leader == Some(node))
            .count()
    };
    assert_eq!([1, 2, 3].map(|n| led(&world, n)), [2, 2, 2]);
    assert!(world.command(Command::SetMovesPaused(SetMovesPaused { paused: true })));
    for (disk_space, then) in [
        (DiskSpaceLevel::Little, [2, 2, 2]),
        (DiskSpaceLevel::None, [0, 3, 3]),
        (DiskSpaceLevel::Little, [0, 3, 3]),
    ] {
        world.nodes.get_mut(&1).unwrap().disk_space = disk_space;
        world.settle();
        assert_eq!([1, 2, 3].map(|n| led(&world, n)), then, "{disk_space:?}");
    }
    // No node has free space, so leaders stay where they are.
    world
        .nodes
        .values_mut()
        .for_each(|n| n.disk_space = DiskSpaceLevel::None);
    world.settle();
    assert_eq!([1, 2, 3].map(|n| led(&world, n)), [0, 3, 3]);
    world
        .nodes
        .values_mut()
        .for_each(|n| n.disk_space = DiskSpaceLevel::Ample);
    assert!(world.command(Command::SetMovesPaused(SetMovesPaused { paused: false })));
    world.settle();
    assert_eq!(([1, 2, 3].map(|n| led(&world, n)), world.moves_begun), ([2, 2, 2], 0));
}

fn set_groups(world: &mut World, groups: u32) {
    set_groups_now(world, groups);
    world.settle();
    world.check_balanced();
}

#[test]
fn no_more_slots_move_than_needed() {
    let mut world = even(3, 3);
    world.tick();
    set_groups(&mut world, 6);
    // Of 1365, 1365 and 1366 slots each group keeps 683; the rest moves.
    assert_eq!((world.slots_moved, world.moves_begun), (2047, 0));
    assert_eq!(
        world.metadata.groups.iter().map(|g| g.slots.len()).collect::<Vec<_>>(),
        [1; 6]
    );
    set_groups(&mut world, 3);
    assert_eq!(world.slots_moved, 2047 + 2047);
    assert_eq!(
        world.metadata.groups.iter().map(|g| g.group_id).collect::<Vec<_>>(),
        [1, 2, 3]
    );
    set_groups(&mut world, 4);
    assert_eq!(world.metadata.groups[3].group_id, 7, "no id is used again");
    assert_eq!(world.slots_moved, 4094 + 1024);
}

#[test]
fn paused_slots_stay_where_they_are() {
    let mut world = even(3, 3);
    world.tick();
    assert!(world.command(Command::SetMovesPaused(SetMovesPaused { paused: true })));
    set_groups_now(&mut world, 6);
    for _ in 0..50 {
        world.tick();
        world.drive(false);
    }
    assert_eq!((world.metadata.groups.len(), world.slots_moved), (3, 0));
    assert!(world.command(Command::SetMovesPaused(SetMovesPaused { paused: false })));
    set_groups(&mut world, 6);
}

fn set_groups_now(world: &mut World, groups: u32) {
    assert!(world.command(Command::SetGroups(SetGroups { groups })));
}
