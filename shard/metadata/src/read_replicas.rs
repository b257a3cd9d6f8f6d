//! Commands for read replicas: nodes that are Raft learners of every group, serve searches, and never vote.
//!
//! The metadata lists them apart from the other nodes, so that no quorum, placement or wait counts them. For the same
//! reason, these commands leave the epoch of the cluster map alone: read replicas come and go at any time, and must not
//! invalidate the commands that move replicas and slots.

use omma_common::ids::NodeId;
use omma_proto_internal::v1::{Metadata, MetadataRejection, Node, OfferReadReplica};

use crate::effect::ChangeResult;

/// The maximum number of read replicas. The leader of a group sends every write to each of them.
pub const MAX_READ_REPLICAS: usize = 100;

/// Whether the metadata lists the node as a read replica.
pub fn is_listed(metadata: &Metadata, node_id: NodeId) -> bool {
    metadata.read_replicas.iter().any(|node| node.node_id == node_id)
}

/// Adds a read replica, or updates its address and zone. Any other read replica with that address is removed.
///
/// A voting node at the address stays as it is. It may only be restarting, and return at another address.
///
/// # Errors
/// `NodeRemoved` if the ID belonged to a voting node. `Invalid` if it still does, or if the ID or address is missing.
/// `TooManyReadReplicas` beyond [`MAX_READ_REPLICAS`].
pub(crate) fn upsert(metadata: &mut Metadata, node: Node) -> ChangeResult {
    if metadata.removed_node_ids.contains(&node.node_id) {
        return Err(MetadataRejection::NodeRemoved);
    }
    let is_voting_node = metadata.nodes.iter().any(|other| other.node_id == node.node_id);
    if node.node_id == 0 || node.address.is_empty() || is_voting_node {
        return Err(MetadataRejection::Invalid);
    }
    if metadata.read_replicas.contains(&node) {
        return Ok(false);
    }

    let is_displaced = |other: &Node| other.node_id == node.node_id || other.address == node.address;
    let others = metadata.read_replicas.iter().filter(|other| !is_displaced(other));
    if others.count() >= MAX_READ_REPLICAS {
        return Err(MetadataRejection::TooManyReadReplicas);
    }

    remove_where(metadata, is_displaced);
    metadata.read_replicas.push(node);
    metadata.read_replicas.sort_by_key(|node| node.node_id);
    Ok(true)
}

/// Removes the read replicas that satisfy `condition`, also from the groups, and returns whether there were any.
pub(crate) fn remove_where(metadata: &mut Metadata, condition: impl Fn(&Node) -> bool) -> bool {
    let removed_nodes = metadata.read_replicas.extract_if(.., |node| condition(node));
    let removed_ids: Vec<NodeId> = removed_nodes.map(|node| node.node_id).collect();
    for group in &mut metadata.groups {
        group.read_replicas.retain(|id| !removed_ids.contains(id));
    }
    !removed_ids.is_empty()
}

/// Offers a read replica to the coordinators for the searches of exactly the given groups.
///
/// # Errors
/// `NodeNotFound` if the read replica has been removed.
pub(crate) fn offer(metadata: &mut Metadata, offer: &OfferReadReplica) -> ChangeResult {
    if !is_listed(metadata, offer.node_id) {
        return Err(MetadataRejection::NodeNotFound);
    }

    let mut changed = false;
    for group in &mut metadata.groups {
        let should_serve = offer.group_ids.contains(&group.group_id);
        match group.read_replicas.binary_search(&offer.node_id) {
            Err(position) if should_serve => group.read_replicas.insert(position, offer.node_id),
            Ok(_) if !should_serve => group.read_replicas.retain(|id| *id != offer.node_id),
            _ => continue,
        }
        changed = true;
    }
    Ok(changed)
}

#[cfg(test)]
mod tests {
    use omma_proto_internal::v1::Group;

    use super::*;

    fn node(node_id: NodeId, address: &str) -> Node {
        Node {
            node_id,
            address: address.into(),
            ..Node::default()
        }
    }

    fn cluster() -> Metadata {
        let group = |group_id| Group {
            group_id,
            replicas: vec![1],
            ..Group::default()
        };
        Metadata {
            nodes: vec![node(1, "voter")],
            groups: vec![group(1), group(2)],
            removed_node_ids: vec![2],
            ..Metadata::default()
        }
    }

    fn offer_for(metadata: &mut Metadata, node_id: NodeId, group_ids: &[u32]) -> ChangeResult {
        let group_ids = group_ids.to_vec();
        offer(metadata, &OfferReadReplica { node_id, group_ids })
    }

    #[test]
    fn a_reused_address_displaces_a_read_replica_but_no_voting_node() {
        let mut metadata = cluster();
        assert_eq!(upsert(&mut metadata, node(7, "pod")), Ok(true));
        assert_eq!(offer_for(&mut metadata, 7, &[1, 2]), Ok(true));
        assert_eq!(upsert(&mut metadata, node(7, "pod")), Ok(false));
        assert_eq!(offer_for(&mut metadata, 7, &[2]), Ok(true));
        assert_eq!(offer_for(&mut metadata, 7, &[2]), Ok(false));
        assert!(metadata.groups[0].read_replicas.is_empty() && metadata.groups[1].read_replicas == [7]);

        assert_eq!(upsert(&mut metadata, node(8, "pod")), Ok(true));
        assert_eq!(offer_for(&mut metadata, 7, &[1]), Err(MetadataRejection::NodeNotFound));
        assert_eq!(upsert(&mut metadata, node(7, "voter")), Ok(true), "it may return");
        assert_eq!(metadata.read_replicas, [node(7, "voter"), node(8, "pod")]);

        metadata.read_replicas.clear();
        assert_eq!(metadata, cluster(), "nothing else has changed, not even the epoch");
    }

    #[test]
    fn voting_nodes_and_too_many_read_replicas_are_rejected() {
        let mut metadata = cluster();
        assert_eq!(upsert(&mut metadata, node(1, "a")), Err(MetadataRejection::Invalid));
        assert_eq!(upsert(&mut metadata, node(2, "a")), Err(MetadataRejection::NodeRemoved));

        for id in (10..).take(MAX_READ_REPLICAS) {
            upsert(&mut metadata, node(id, &id.to_string())).unwrap();
        }
        let rejection = upsert(&mut metadata, node(3, "a"));
        assert_eq!(rejection, Err(MetadataRejection::TooManyReadReplicas));
        assert_eq!(
            upsert(&mut metadata, node(3, "10")),
            Ok(true),
            "it takes another's place"
        );
    }
}
