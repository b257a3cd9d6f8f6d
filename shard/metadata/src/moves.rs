//! Commands that record replica moves and preferred leaders in the cluster map, which lists the nodes that hold the
//! replicas of each shard group. A *move* transfers one replica from a source node to a target node. A move
//! without a source adds a replica, and a move without a target removes one.
//!
//! Each command carries the epoch (version) of the cluster map that it was planned for, so delayed and duplicated
//! commands have no effect. A result of `Ok(true)` means that the command has changed the map.

use omma_common::ids::NodeId;
use omma_proto_internal::v1::{BeginMove, EndMove, Metadata, MetadataRejection, PreferLeader};

use crate::effect::ChangeResult;
use crate::groups::{check_epoch, group_mut};

/// The source of a move that adds a replica, or the target of a move that removes one.
pub(crate) const NO_NODE: NodeId = 0;

/// Begins to move a replica. The target node sees the move in the map and creates the new replica.
///
/// # Errors
/// `StaleEpoch` if the map has changed. `Invalid` if the group is unknown or already has a move, if the source has no
/// replica, if the target is unknown or already has one, or if the group would lose its last replica.
pub(crate) fn begin(metadata: &mut Metadata, begin: BeginMove) -> ChangeResult {
    let replica_move = begin.r#move.ok_or(MetadataRejection::Invalid)?;
    check_epoch(metadata, begin.epoch)?;

    let target_exists = metadata
        .nodes
        .iter()
        .any(|node| node.node_id == replica_move.to_node_id);
    let group = group_mut(metadata, begin.group_id)?;
    let has_source = group.replicas.contains(&replica_move.from_node_id);
    let has_target = target_exists && !group.replicas.contains(&replica_move.to_node_id);
    let is_valid = match (replica_move.from_node_id, replica_move.to_node_id) {
        (NO_NODE, _) => has_target,
        (_, NO_NODE) => has_source && group.replicas.len() > 1,
        _ => has_source && has_target,
    };
    if !is_valid || group.r#move.is_some() {
        return Err(MetadataRejection::Invalid);
    }

    group.r#move = Some(replica_move);
    metadata.epoch += 1;
    Ok(true)
}

/// Ends a move. If it is done, the new replica replaces the old one. If it was canceled, the replicas stay unchanged.
///
/// # Errors
/// `StaleEpoch` if the map has changed. `Invalid` if the group has no move to this node.
pub(crate) fn end(metadata: &mut Metadata, end: &EndMove) -> ChangeResult {
    check_epoch(metadata, end.epoch)?;
    let group = group_mut(metadata, end.group_id)?;
    let ended_move = group
        .r#move
        .take_if(|replica_move| replica_move.to_node_id == end.to_node_id)
        .ok_or(MetadataRejection::Invalid)?;

    if end.done {
        group.finished_moves = group.finished_moves.saturating_add(1);
        match group.replicas.iter_mut().find(|id| **id == ended_move.from_node_id) {
            Some(replica) => *replica = ended_move.to_node_id,
            None => group.replicas.push(ended_move.to_node_id),
        }
        group.replicas.retain(|id| *id != NO_NODE);
    }
    metadata.epoch += 1;
    Ok(true)
}

/// Makes a replica the preferred leader of its group, by moving it to the front of the group's `replicas`.
///
/// # Errors
/// `StaleEpoch` if the map has changed. `Invalid` if the node has no replica of the group.
pub(crate) fn prefer_leader(metadata: &mut Metadata, prefer: &PreferLeader) -> ChangeResult {
    check_epoch(metadata, prefer.epoch)?;
    let group = group_mut(metadata, prefer.group_id)?;
    let position = group
        .replicas
        .iter()
        .position(|replica| *replica == prefer.node_id)
        .ok_or(MetadataRejection::Invalid)?;

    group.replicas.swap(0, position);
    metadata.epoch += 1;
    Ok(true)
}

#[cfg(test)]
mod tests {
    use omma_proto_internal::v1::{Group, Node, ReplicaMove};

    use super::*;

    fn cluster() -> Metadata {
        let nodes = (1..=4).map(|node_id| Node {
            node_id,
            address: node_id.to_string(),
            ..Node::default()
        });
        let group = Group {
            group_id: 1,
            replicas: vec![1, 2, 3],
            ..Group::default()
        };
        Metadata {
            nodes: nodes.collect(),
            groups: vec![group],
            epoch: 5,
            ..Metadata::default()
        }
    }

    fn begin_move(metadata: &mut Metadata, from_node_id: u64, to_node_id: u64, epoch: u64) -> ChangeResult {
        let replica_move = ReplicaMove {
            from_node_id,
            to_node_id,
            ..ReplicaMove::default()
        };
        begin(
            metadata,
            BeginMove {
                group_id: 1,
                r#move: Some(replica_move),
                epoch,
            },
        )
    }

    fn end_move(metadata: &mut Metadata, to_node_id: u64, done: bool, epoch: u64) -> ChangeResult {
        end(
            metadata,
            &EndMove {
                group_id: 1,
                to_node_id,
                done,
                epoch,
            },
        )
    }

    #[test]
    fn a_new_replica_takes_the_position_of_the_old_one() {
        let mut metadata = cluster();
        assert_eq!(begin_move(&mut metadata, 1, 4, 5), Ok(true));
        assert_eq!(metadata.groups[0].replicas, [1, 2, 3], "until it is done");
        assert_eq!(end_move(&mut metadata, 4, true, 6), Ok(true));
        let group = &metadata.groups[0];
        assert_eq!(group.replicas, [4, 2, 3]);
        assert_eq!(group.r#move, None);
        assert_eq!(group.finished_moves, 1);
    }

    #[test]
    fn a_move_without_a_source_or_target_changes_the_number_of_replicas() {
        let mut metadata = cluster();
        let mut complete = |from, to| {
            let epoch = metadata.epoch;
            begin_move(&mut metadata, from, to, epoch)?;
            end_move(&mut metadata, to, true, epoch + 1)?;
            Ok(metadata.groups[0].replicas.clone())
        };
        assert_eq!(complete(NO_NODE, NO_NODE), Err(MetadataRejection::Invalid));
        assert_eq!(complete(NO_NODE, 4), Ok(vec![1, 2, 3, 4]));
        assert_eq!(complete(1, NO_NODE), Ok(vec![2, 3, 4]));
        assert_eq!(complete(3, NO_NODE), Ok(vec![2, 4]));
        assert_eq!(complete(4, NO_NODE), Ok(vec![2]));
        assert_eq!(complete(2, NO_NODE), Err(MetadataRejection::Invalid));
    }

    #[test]
    fn an_abandoned_move_changes_nothing() {
        let mut metadata = cluster();
        begin_move(&mut metadata, 1, 4, 5).unwrap();
        end_move(&mut metadata, 4, false, 6).unwrap();
        assert_eq!(metadata.groups[0], cluster().groups[0]);
        assert_eq!(metadata.epoch, 7);
    }

    #[test]
    fn stale_and_invalid_commands_are_rejected() {
        let mut metadata = cluster();
        assert_eq!(begin_move(&mut metadata, 1, 4, 4), Err(MetadataRejection::StaleEpoch));
        let target_has_replica = (1, 2);
        let source_has_no_replica = (4, 4);
        let unknown_target = (1, 9);
        for (from, to) in [target_has_replica, source_has_no_replica, unknown_target] {
            assert_eq!(
                begin_move(&mut metadata, from, to, 5),
                Err(MetadataRejection::Invalid),
                "{from} {to}"
            );
        }

        begin_move(&mut metadata, 1, 4, 5).unwrap();
        assert_eq!(
            begin_move(&mut metadata, 1, 4, 5),
            Err(MetadataRejection::StaleEpoch),
            "twice"
        );
        assert_eq!(
            begin_move(&mut metadata, 2, 4, 6),
            Err(MetadataRejection::Invalid),
            "one at a time"
        );
        assert_eq!(end_move(&mut metadata, 3, true, 6), Err(MetadataRejection::Invalid));

        let prefer = |metadata: &mut Metadata, node_id, epoch| {
            prefer_leader(
                metadata,
                &PreferLeader {
                    group_id: 1,
                    node_id,
                    epoch,
                },
            )
        };
        assert_eq!(prefer(&mut metadata, 4, 6), Err(MetadataRejection::Invalid));
        assert_eq!(prefer(&mut metadata, 3, 6), Ok(true));
        assert_eq!(metadata.groups[0].replicas, [3, 2, 1]);
    }
}
