//! Commands that add nodes, change their states and remove them.
//!
//! A node normally goes from `Active` to `Draining` to `Drained`, and is then removed. Its state becomes `Replaced` if
//! a node with a different ID joins at the same address.
//!
//! Each command returns `Ok(true)` if it changed the metadata, and `Ok(false)` if there was nothing to do. Every change
//! increments `epoch`, the version of the cluster map, which records the nodes and the placement of replicas on them.

use omma_proto::v1::NodeState;
use omma_proto_internal::v1::{Group, Metadata, MetadataRejection, Node, PutNode, SetNodeState};

use crate::effect::ChangeResult;
use crate::read_replicas;
use crate::replication::replication_factor;

/// Maximum number of removed node IDs that are remembered, to keep those nodes from rejoining.
const MAX_REMOVED_IDS: usize = 1000;

/// Whether `node` may hold replicas.
pub(crate) fn is_active(node: &Node) -> bool {
    matches!(node.state(), NodeState::Active | NodeState::Unspecified)
}

pub(crate) fn active_count(metadata: &Metadata) -> usize {
    metadata.nodes.iter().filter(|node| is_active(node)).count()
}

/// Whether the cluster map places a replica of `group` on the node, or is moving one there.
pub fn is_placed_on(group: &Group, node_id: u64) -> bool {
    group.replicas.contains(&node_id)
        || group
            .r#move
            .as_ref()
            .is_some_and(|replica_move| replica_move.to_node_id == node_id)
}

fn holds_replicas(metadata: &Metadata, node_id: u64) -> bool {
    metadata.groups.iter().any(|group| is_placed_on(group, node_id))
}

fn node_position(metadata: &Metadata, node_id: u64) -> Result<usize, usize> {
    metadata.nodes.binary_search_by_key(&node_id, |node| node.node_id)
}

/// Adds a node, or updates its address and zone without changing its state. Any other node with the same address is
/// marked as replaced, and a read replica with that address is removed.
///
/// # Errors
/// `NodeRemoved` if the node was removed or replaced. `Invalid` if it has no ID or no address, or is a read replica.
pub(crate) fn upsert(metadata: &mut Metadata, upsert: PutNode) -> ChangeResult {
    let mut node = upsert.node.ok_or(MetadataRejection::Invalid)?;
    if node.node_id == 0 || node.address.is_empty() || read_replicas::is_listed(metadata, node.node_id) {
        return Err(MetadataRejection::Invalid);
    }
    if metadata.removed_node_ids.contains(&node.node_id) {
        return Err(MetadataRejection::NodeRemoved);
    }

    let node_id = node.node_id;
    let address = node.address.clone();
    match node_position(metadata, node_id) {
        Ok(position) => {
            let existing = &mut metadata.nodes[position];
            if existing.state() == NodeState::Replaced {
                return Err(MetadataRejection::NodeRemoved);
            }
            // A node announces itself again after every restart, usually without any change.
            if existing.address == node.address && existing.zone == node.zone {
                return Ok(false);
            }
            node.state = existing.state;
            *existing = node;
        }
        Err(position) => {
            node.set_state(NodeState::Active);
            metadata.nodes.insert(position, node);
        }
    }

    for other in &mut metadata.nodes {
        if other.node_id != node_id && other.address == address {
            other.set_state(NodeState::Replaced);
        }
    }
    read_replicas::remove_where(metadata, |other| other.address == address);
    metadata.epoch += 1;
    Ok(true)
}

/// Changes a node's state.
///
/// # Errors
/// - `TooFewNodes` if draining would leave fewer active nodes than the replication factor.
/// - `NodeInUse` if `Drained` is requested for a node that is not draining, or that still has replicas.
/// - `NodeNotFound` if the node is unknown or replaced.
pub(crate) fn set_state(metadata: &mut Metadata, command: &SetNodeState) -> ChangeResult {
    let position = node_position(metadata, command.node_id).map_err(|_| MetadataRejection::NodeNotFound)?;

    match (metadata.nodes[position].state(), command.state()) {
        (NodeState::Replaced, _) => return Err(MetadataRejection::NodeNotFound),
        (current, requested) if current == requested => return Ok(false),
        (_, NodeState::Active) => {}
        // A drained node stays drained.
        (NodeState::Drained, NodeState::Draining) => return Ok(false),
        (_, NodeState::Draining) => {
            let other_active_nodes = metadata
                .nodes
                .iter()
                .filter(|node| node.node_id != command.node_id && is_active(node))
                .count();
            if other_active_nodes < replication_factor(metadata) {
                return Err(MetadataRejection::TooFewNodes);
            }
        }
        (NodeState::Draining, NodeState::Drained) if !holds_replicas(metadata, command.node_id) => {}
        (_, NodeState::Drained) => return Err(MetadataRejection::NodeInUse),
        _ => return Err(MetadataRejection::Invalid),
    }

    metadata.nodes[position].state = command.state;
    metadata.epoch += 1;
    Ok(true)
}

/// Removes a node. A node with the same ID can never join again.
///
/// # Errors
/// `NodeInUse` unless the node is drained or replaced, and has no replicas. `NodeNotFound` if it is unknown.
pub(crate) fn remove(metadata: &mut Metadata, node_id: u64) -> ChangeResult {
    let Ok(position) = node_position(metadata, node_id) else {
        if metadata.removed_node_ids.contains(&node_id) {
            return Ok(false);
        }
        return Err(MetadataRejection::NodeNotFound);
    };
    let has_left = matches!(
        metadata.nodes[position].state(),
        NodeState::Drained | NodeState::Replaced
    );
    if !has_left || holds_replicas(metadata, node_id) {
        return Err(MetadataRejection::NodeInUse);
    }

    metadata.nodes.remove(position);
    metadata.removed_node_ids.push(node_id);
    let excess = metadata.removed_node_ids.len().saturating_sub(MAX_REMOVED_IDS);
    metadata.removed_node_ids.drain(..excess);
    metadata.epoch += 1;
    Ok(true)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(node_id: u64) -> Node {
        Node {
            node_id,
            address: format!("node{node_id}"),
            ..Node::default()
        }
    }

    fn cluster(node_count: u64, replicas: &[u64]) -> Metadata {
        let group = Group {
            group_id: 1,
            replicas: replicas.to_vec(),
            ..Group::default()
        };
        Metadata {
            nodes: (1..=node_count).map(node).collect(),
            groups: vec![group],
            epoch: 1,
            ..Metadata::default()
        }
    }

    fn request_state(metadata: &mut Metadata, node_id: u64, state: NodeState) -> ChangeResult {
        set_state(
            metadata,
            &SetNodeState {
                node_id,
                state: state.into(),
            },
        )
    }

    #[test]
    fn a_node_can_drain_only_if_enough_active_nodes_remain() {
        let mut metadata = cluster(4, &[1, 2, 3]);
        assert_eq!(
            request_state(&mut metadata, 9, NodeState::Draining),
            Err(MetadataRejection::NodeNotFound)
        );
        assert_eq!(request_state(&mut metadata, 3, NodeState::Draining), Ok(true));
        assert_eq!(request_state(&mut metadata, 3, NodeState::Draining), Ok(false));
        assert_eq!(
            request_state(&mut metadata, 2, NodeState::Draining),
            Err(MetadataRejection::TooFewNodes)
        );
        assert_eq!(request_state(&mut metadata, 3, NodeState::Active), Ok(true));
        assert_eq!(request_state(&mut metadata, 2, NodeState::Draining), Ok(true));
        assert_eq!(metadata.epoch, 4);
    }

    #[test]
    fn a_node_is_drained_and_removed_only_without_replicas() {
        let mut metadata = cluster(4, &[1, 2, 3]);
        request_state(&mut metadata, 3, NodeState::Draining).unwrap();
        assert_eq!(
            request_state(&mut metadata, 3, NodeState::Drained),
            Err(MetadataRejection::NodeInUse)
        );
        assert_eq!(remove(&mut metadata, 3), Err(MetadataRejection::NodeInUse));

        metadata.groups[0].replicas = vec![1, 2, 4];
        assert_eq!(
            remove(&mut metadata, 3),
            Err(MetadataRejection::NodeInUse),
            "not drained yet"
        );
        assert_eq!(request_state(&mut metadata, 3, NodeState::Drained), Ok(true));
        assert_eq!(
            request_state(&mut metadata, 4, NodeState::Drained),
            Err(MetadataRejection::NodeInUse)
        );

        assert_eq!(remove(&mut metadata, 3), Ok(true));
        assert_eq!(remove(&mut metadata, 3), Ok(false));
        assert_eq!(remove(&mut metadata, 9), Err(MetadataRejection::NodeNotFound));
        let rejoined = announce(&mut metadata, node(3));
        assert_eq!(
            rejoined,
            Err(MetadataRejection::NodeRemoved),
            "an id is never used again"
        );
    }

    fn announce(metadata: &mut Metadata, node: Node) -> ChangeResult {
        upsert(metadata, PutNode { node: Some(node) })
    }

    #[test]
    fn a_new_node_at_a_known_address_replaces_the_old_one() {
        let mut metadata = cluster(3, &[1, 2, 3]);
        let replacement = Node {
            node_id: 7,
            address: "node2".into(),
            ..Node::default()
        };
        assert_eq!(announce(&mut metadata, replacement.clone()), Ok(true));
        assert_eq!(announce(&mut metadata, replacement), Ok(false));
        assert_eq!(metadata.nodes[1].state(), NodeState::Replaced);
        assert_eq!(metadata.nodes[3].state(), NodeState::Active);

        assert_eq!(announce(&mut metadata, node(2)), Err(MetadataRejection::NodeRemoved));
        assert_eq!(
            request_state(&mut metadata, 2, NodeState::Active),
            Err(MetadataRejection::NodeNotFound)
        );
    }

    #[test]
    fn moving_to_another_address_keeps_the_state() {
        let mut metadata = cluster(4, &[1, 2, 3]);
        request_state(&mut metadata, 4, NodeState::Draining).unwrap();

        let moved = Node {
            address: "moved".into(),
            ..node(4)
        };
        announce(&mut metadata, moved).unwrap();
        assert_eq!(metadata.nodes[3].state(), NodeState::Draining);
        assert_eq!(metadata.nodes[3].address, "moved");
    }
}
