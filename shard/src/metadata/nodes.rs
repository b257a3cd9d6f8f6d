//! The nodes of the cluster, and their states. Pure.

use omma_proto::internal::v1::{Group, Metadata, MetadataRefusal, Node, PutNode, SetNodeState};
use omma_proto::v1::NodeState;

use super::effect::Changed;

/// Most ids of removed nodes that are kept.
const MAX_REMOVED_IDS: usize = 1000;

/// Whether `node` may hold replicas.
pub(super) fn is_active(node: &Node) -> bool {
    matches!(node.state(), NodeState::Active | NodeState::Unspecified)
}

/// Whether the map has a replica of `group` on the node, or one that is moving there.
pub(crate) fn is_placed_on(group: &Group, node_id: u64) -> bool {
    group.replicas.contains(&node_id) || group.r#move.as_ref().is_some_and(|m| m.to_node_id == node_id)
}

fn holds_replicas(metadata: &Metadata, node_id: u64) -> bool {
    metadata.groups.iter().any(|g| is_placed_on(g, node_id))
}

fn position(metadata: &Metadata, node_id: u64) -> Result<usize, usize> {
    metadata.nodes.binary_search_by_key(&node_id, |n| n.node_id)
}

/// Adds a node, or changes its address and zone. Its state stays.
pub(super) fn put(metadata: &mut Metadata, put: PutNode) -> Changed {
    let node = put
        .node
        .filter(|n| n.node_id != 0 && !n.address.is_empty())
        .ok_or(MetadataRefusal::Invalid)?;
    if metadata.removed_node_ids.contains(&node.node_id) {
        return Err(MetadataRefusal::NodeRemoved);
    }
    let (node_id, address) = (node.node_id, node.address.clone());
    match position(metadata, node_id) {
        Ok(at) => {
            let known = &mut metadata.nodes[at];
            // Another node has its address now.
            if known.state() == NodeState::Replaced {
                return Err(MetadataRefusal::NodeRemoved);
            }
            // Every restart announces the node again.
            if (&known.address, &known.zone) == (&node.address, &node.zone) {
                return Ok(false);
            }
            *known = Node {
                state: known.state,
                ..node
            };
        }
        Err(at) => metadata.nodes.insert(
            at,
            Node {
                state: NodeState::Active.into(),
                ..node
            },
        ),
    }
    for other in metadata
        .nodes
        .iter_mut()
        .filter(|n| n.node_id != node_id && n.address == address)
    {
        other.set_state(NodeState::Replaced);
    }
    metadata.epoch += 1;
    Ok(true)
}

/// Changes a node's state.
pub(super) fn set_state(metadata: &mut Metadata, set: &SetNodeState) -> Changed {
    let at = position(metadata, set.node_id).map_err(|_| MetadataRefusal::NodeNotFound)?;
    match (metadata.nodes[at].state(), set.state()) {
        (NodeState::Replaced, _) => return Err(MetadataRefusal::NodeNotFound),
        (now, new) if now == new => return Ok(false),
        (_, NodeState::Active) => {}
        // A drained node stays drained.
        (NodeState::Drained, NodeState::Draining) => return Ok(false),
        (_, NodeState::Draining) => {
            let others = metadata
                .nodes
                .iter()
                .filter(|n| n.node_id != set.node_id && is_active(n))
                .count();
            if others < replication(metadata) {
                return Err(MetadataRefusal::TooFewNodes);
            }
        }
        (NodeState::Draining, NodeState::Drained) if !holds_replicas(metadata, set.node_id) => {}
        (_, NodeState::Drained) => return Err(MetadataRefusal::NodeInUse),
        _ => return Err(MetadataRefusal::Invalid),
    }
    metadata.nodes[at].state = set.state;
    metadata.epoch += 1;
    Ok(true)
}

/// The cluster's number of replicas per group: that of the group with most of them.
pub(crate) fn replication(metadata: &Metadata) -> usize {
    metadata.groups.iter().map(|g| g.replicas.len()).max().unwrap_or(0)
}

/// Removes a node. Its id can never join again.
pub(super) fn remove(metadata: &mut Metadata, node_id: u64) -> Changed {
    let Ok(at) = position(metadata, node_id) else {
        let removed = metadata.removed_node_ids.contains(&node_id);
        return if removed {
            Ok(false)
        } else {
            Err(MetadataRefusal::NodeNotFound)
        };
    };
    if !matches!(metadata.nodes[at].state(), NodeState::Drained | NodeState::Replaced)
        || holds_replicas(metadata, node_id)
    {
        return Err(MetadataRefusal::NodeInUse);
    }
    metadata.nodes.remove(at);
    metadata.removed_node_ids.push(node_id);
    let surplus = metadata.removed_node_ids.len().saturating_sub(MAX_REMOVED_IDS);
    metadata.removed_node_ids.drain(..surplus);
    metadata.epoch += 1;
    Ok(true)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(node_id: u64) -> Node {
        Node {
            node_id,
            address: format!("n{node_id}"),
            ..Node::default()
        }
    }

    fn cluster(nodes: u64, replicas: &[u64]) -> Metadata {
        let group = Group {
            group_id: 1,
            replicas: replicas.to_vec(),
            ..Group::default()
        };
        Metadata {
            nodes: (1..=nodes).map(node).collect(),
            groups: vec![group],
            epoch: 1,
            ..Metadata::default()
        }
    }

    fn set(metadata: &mut Metadata, node_id: u64, state: NodeState) -> Changed {
        set_state(
            metadata,
            &SetNodeState {
                node_id,
                state: state.into(),
            },
        )
    }

    #[test]
    fn a_node_drains_only_while_the_others_are_enough() {
        let mut m = cluster(4, &[1, 2, 3]);
        assert_eq!(set(&mut m, 9, NodeState::Draining), Err(MetadataRefusal::NodeNotFound));
        assert_eq!(set(&mut m, 3, NodeState::Draining), Ok(true));
        assert_eq!(set(&mut m, 3, NodeState::Draining), Ok(false));
        assert_eq!(set(&mut m, 2, NodeState::Draining), Err(MetadataRefusal::TooFewNodes));
        assert_eq!(set(&mut m, 3, NodeState::Active), Ok(true));
        assert_eq!((set(&mut m, 2, NodeState::Draining), m.epoch), (Ok(true), 4));
    }

    #[test]
    fn a_node_is_drained_and_removed_only_without_replicas() {
        let mut m = cluster(4, &[1, 2, 3]);
        set(&mut m, 3, NodeState::Draining).unwrap();
        assert_eq!(set(&mut m, 3, NodeState::Drained), Err(MetadataRefusal::NodeInUse));
        assert_eq!(remove(&mut m, 3), Err(MetadataRefusal::NodeInUse));
        m.groups[0].replicas = vec![1, 2, 4];
        assert_eq!(remove(&mut m, 3), Err(MetadataRefusal::NodeInUse), "not drained yet");
        assert_eq!(set(&mut m, 3, NodeState::Drained), Ok(true));
        assert_eq!(set(&mut m, 4, NodeState::Drained), Err(MetadataRefusal::NodeInUse));
        assert_eq!((remove(&mut m, 3), remove(&mut m, 3)), (Ok(true), Ok(false)));
        assert_eq!(remove(&mut m, 9), Err(MetadataRefusal::NodeNotFound));
        let back = put(&mut m, PutNode { node: Some(node(3)) });
        assert_eq!(back, Err(MetadataRefusal::NodeRemoved), "an id is never used again");
    }

    #[test]
    fn a_new_node_at_a_known_address_replaces_the_old_one() {
        let mut m = cluster(3, &[1, 2, 3]);
        let replacement = Node {
            node_id: 7,
            address: "n2".into(),
            ..Node::default()
        };
        assert_eq!(
            put(
                &mut m,
                PutNode {
                    node: Some(replacement.clone())
                }
            ),
            Ok(true)
        );
        assert_eq!(
            put(
                &mut m,
                PutNode {
                    node: Some(replacement)
                }
            ),
            Ok(false)
        );
        assert_eq!(
            (m.nodes[1].state(), m.nodes[3].state()),
            (NodeState::Replaced, NodeState::Active)
        );
        assert_eq!(
            put(&mut m, PutNode { node: Some(node(2)) }),
            Err(MetadataRefusal::NodeRemoved)
        );
        assert_eq!(set(&mut m, 2, NodeState::Active), Err(MetadataRefusal::NodeNotFound));
    }

    #[test]
    fn moving_to_another_address_keeps_the_state() {
        let mut m = cluster(4, &[1, 2, 3]);
        set(&mut m, 4, NodeState::Draining).unwrap();
        put(
            &mut m,
            PutNode {
                node: Some(Node {
                    address: "moved".into(),
                    ..node(4)
                }),
            },
        )
        .unwrap();
        assert_eq!(
            (m.nodes[3].state(), m.nodes[3].address.as_str()),
            (NodeState::Draining, "moved")
        );
    }
}
