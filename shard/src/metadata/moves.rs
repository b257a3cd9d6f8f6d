//! Changes of the cluster map while replicas move. Pure. Each command names the epoch that it was planned for, so late and
//! repeated ones have no effect.

use omma_proto::internal::v1::{BeginMove, EndMove, Metadata, MetadataRefusal, PreferLeader};

use super::effect::Changed;
use super::groups::{check_epoch, group};

/// Begins to move a replica. The receiving node learns from the map that it must make a copy.
pub(super) fn begin(metadata: &mut Metadata, begin: BeginMove) -> Changed {
    let new = begin.r#move.ok_or(MetadataRefusal::Invalid)?;
    let known = metadata.nodes.iter().any(|n| n.node_id == new.to_node_id);
    check_epoch(metadata, begin.epoch)?;
    let group = group(metadata, begin.group_id)?;
    let valid = known && group.replicas.contains(&new.from_node_id) && !group.replicas.contains(&new.to_node_id);
    if !valid || group.r#move.is_some() {
        return Err(MetadataRefusal::Invalid);
    }
    group.r#move = Some(new);
    metadata.epoch += 1;
    Ok(true)
}

/// Ends a move. The new replica replaces the old one, or the map stays as it was.
pub(super) fn end(metadata: &mut Metadata, end: &EndMove) -> Changed {
    check_epoch(metadata, end.epoch)?;
    let group = group(metadata, end.group_id)?;
    let ended = group
        .r#move
        .take_if(|m| m.to_node_id == end.to_node_id)
        .ok_or(MetadataRefusal::Invalid)?;
    if end.done {
        group.finished_moves += 1;
        for replica in group.replicas.iter_mut().filter(|r| **r == ended.from_node_id) {
            *replica = ended.to_node_id;
        }
    }
    metadata.epoch += 1;
    Ok(true)
}

/// Moves the replica that should lead to the first position.
pub(super) fn prefer_leader(metadata: &mut Metadata, prefer: &PreferLeader) -> Changed {
    check_epoch(metadata, prefer.epoch)?;
    let group = group(metadata, prefer.group_id)?;
    let at = group
        .replicas
        .iter()
        .position(|r| *r == prefer.node_id)
        .ok_or(MetadataRefusal::Invalid)?;
    group.replicas.swap(0, at);
    metadata.epoch += 1;
    Ok(true)
}

#[cfg(test)]
mod tests {
    use omma_proto::internal::v1::{Group, Node, ReplicaMove};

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

    fn begin_move(m: &mut Metadata, from_node_id: u64, to_node_id: u64, epoch: u64) -> Changed {
        let new = ReplicaMove {
            from_node_id,
            to_node_id,
            ..ReplicaMove::default()
        };
        begin(
            m,
            BeginMove {
                group_id: 1,
                r#move: Some(new),
                epoch,
            },
        )
    }

    fn end_move(m: &mut Metadata, to_node_id: u64, done: bool, epoch: u64) -> Changed {
        end(
            m,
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
        let mut m = cluster();
        assert_eq!(begin_move(&mut m, 1, 4, 5), Ok(true));
        assert_eq!(m.groups[0].replicas, [1, 2, 3], "until it is done");
        assert_eq!(end_move(&mut m, 4, true, 6), Ok(true));
        let group = &m.groups[0];
        assert_eq!(
            (group.replicas.as_slice(), group.r#move.as_ref(), group.finished_moves),
            (&[4, 2, 3][..], None, 1)
        );
    }

    #[test]
    fn an_abandoned_move_changes_nothing() {
        let mut m = cluster();
        begin_move(&mut m, 1, 4, 5).unwrap();
        end_move(&mut m, 4, false, 6).unwrap();
        assert_eq!((m.groups[0].clone(), m.epoch), (cluster().groups[0].clone(), 7));
    }

    #[test]
    fn late_and_invalid_commands_are_refused() {
        let mut m = cluster();
        assert_eq!(begin_move(&mut m, 1, 4, 4), Err(MetadataRefusal::StaleEpoch));
        for (from, to) in [(1, 2), (4, 4), (1, 9)] {
            assert_eq!(
                begin_move(&mut m, from, to, 5),
                Err(MetadataRefusal::Invalid),
                "{from} {to}"
            );
        }
        begin_move(&mut m, 1, 4, 5).unwrap();
        assert_eq!(begin_move(&mut m, 1, 4, 5), Err(MetadataRefusal::StaleEpoch), "twice");
        assert_eq!(
            begin_move(&mut m, 2, 4, 6),
            Err(MetadataRefusal::Invalid),
            "one at a time"
        );
        assert_eq!(end_move(&mut m, 3, true, 6), Err(MetadataRefusal::Invalid));
        let prefer = |m: &mut Metadata, node_id, epoch| {
            prefer_leader(
                m,
                &PreferLeader {
                    group_id: 1,
                    node_id,
                    epoch,
                },
            )
        };
        assert_eq!(prefer(&mut m, 4, 6), Err(MetadataRefusal::Invalid));
        assert_eq!(prefer(&mut m, 3, 6), Ok(true));
        assert_eq!(m.groups[0].replicas, [3, 2, 1]);
    }
}
