//! Finds out which requests for an erasure concern a node that joins with an empty data folder.
//!
//! The node receives data only from voting nodes. If all of them have completed an erasure before it joins, it never
//! receives what that erasure has removed. Repeating the erasure would only rebuild its shipped segments.

use futures::future::join_all;
use omma_proto::v1::NodeState;
use omma_proto_internal::v1::{GetNodeStatusRequest, Metadata, Node};

use crate::cluster::replica_safety::fetch_current_metadata;
use crate::cluster::{Cluster, peers};

/// Returns the ID up to which the voting nodes of the cluster at `addresses` have all completed the requested erasures.
/// Returns `None` if the cluster has no metadata leader, or already lists this node.
pub(super) async fn fetch_adoptable_id(cluster: &Cluster, addresses: &[String]) -> Option<u64> {
    let fetch_metadata = || fetch_current_metadata(&cluster.dialer, addresses, Some(cluster.node_id));
    let mut metadata = fetch_metadata().await.ok()?;
    if metadata.last_erasure_id == 0 {
        return None;
    }

    let mut reports = Vec::new();
    let local = cluster.local_node_entry();
    // A node that has joined during a round may have received data from one that was still erasing.
    for _ in 0..2 {
        let is_new = |node: &&Node| reports.iter().all(|(known, _): &(Node, _)| known != *node);
        let new_nodes: Vec<Node> = possible_senders(&metadata, &local).filter(is_new).cloned().collect();
        if new_nodes.is_empty() {
            break;
        }
        let ids = join_all(new_nodes.iter().map(|node| fetch_completed_id(cluster, node))).await;
        reports.extend(new_nodes.into_iter().zip(ids));
        metadata = fetch_metadata().await.ok()?;
    }
    adoptable_id(&metadata, &local, &reports)
}

/// `reports` holds the completed ID of each node that has responded. `metadata` must have been read after them.
fn adoptable_id(metadata: &Metadata, local: &Node, reports: &[(Node, Option<u64>)]) -> Option<u64> {
    if is_member(local, metadata) {
        return None;
    }

    let id_of = |node: &Node| reports.iter().find(|(known, _)| known == node)?.1;
    // A node that is down may return with data that it has not erased, and be elected.
    let completed_ids = possible_senders(metadata, local).map(|node| id_of(node).unwrap_or(0));
    Some(completed_ids.min().unwrap_or(0))
}

fn is_member(node: &Node, metadata: &Metadata) -> bool {
    let mut members = metadata.nodes.iter().chain(&metadata.read_replicas);
    members.any(|member| member.node_id == node.node_id)
}

/// Returns the nodes that could send data to `local`. A node at its address is replaced when it joins.
fn possible_senders<'a>(metadata: &'a Metadata, local: &'a Node) -> impl Iterator<Item = &'a Node> {
    let may_lead = |node: &&Node| node.state() != NodeState::Replaced && node.address != local.address;
    metadata.nodes.iter().filter(may_lead)
}

/// Returns the ID up to which `node` has completed the requested erasures, or `None` if it does not respond.
async fn fetch_completed_id(cluster: &Cluster, node: &Node) -> Option<u64> {
    let request = GetNodeStatusRequest::default();
    let status = peers::get_node_status(&cluster.dialer, &node.address, request)
        .await
        .ok()?;
    (status.node?.node_id == node.node_id).then_some(status.completed_erasure_id)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(node_id: u64, address: &str) -> Node {
        Node {
            node_id,
            address: address.into(),
            ..Node::default()
        }
    }

    fn metadata() -> Metadata {
        Metadata {
            nodes: vec![node(1, "a"), node(2, "b")],
            read_replicas: vec![node(3, "c")],
            last_erasure_id: 9,
            ..Metadata::default()
        }
    }

    #[test]
    fn only_an_erasure_that_every_possible_sender_has_completed_is_adopted() {
        let adopted = |local: Node, second_id| {
            let reports = [(node(1, "a"), Some(9)), (node(2, "b"), second_id)];
            adoptable_id(&metadata(), &local, &reports)
        };
        assert_eq!(adopted(node(4, "d"), Some(9)), Some(9));
        assert_eq!(adopted(node(4, "d"), Some(5)), Some(5));
        assert_eq!(adopted(node(4, "d"), None), Some(0));
        assert_eq!(adopted(node(4, "b"), None), Some(9), "it replaces the node");
        assert_eq!(adopted(node(2, "b"), Some(9)), None, "it may have received data");
        assert_eq!(adopted(node(3, "c"), Some(9)), None);
    }

    #[test]
    fn a_node_that_was_not_asked_counts_unless_it_was_replaced() {
        let reports = [(node(1, "a"), Some(9))];
        let completed_id = |metadata: &Metadata| adoptable_id(metadata, &node(4, "d"), &reports).unwrap();
        let mut metadata = metadata();
        assert_eq!(completed_id(&metadata), 0);
        metadata.nodes[1].set_state(NodeState::Replaced);
        assert_eq!(completed_id(&metadata), 9);
    }
}
