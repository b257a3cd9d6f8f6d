//! Checks whether this node's replicas can be discarded without losing data.

use std::collections::BTreeSet;

use futures::future::join_all;
use omma_common::ids::{GroupId, METADATA_GROUP, NodeId};
use omma_metadata::is_placed_on;
use omma_proto::v1::NodeState;
use omma_proto_internal::v1::{GetMetadataRequest, Metadata, Node};
use omma_server::rpc::PeerDialer;

use super::observe::fetch_report;
use super::peers;

/// Returns the groups that have a confirmed leader on another node. A leader's log contains every acknowledged write,
/// so this node's replica of such a group can safely be discarded.
pub(super) async fn groups_led_elsewhere(
    dialer: &PeerDialer,
    nodes: &[Node],
    local_id: Option<NodeId>,
) -> BTreeSet<GroupId> {
    let other_nodes = nodes
        .iter()
        .filter(|node| Some(node.node_id) != local_id && node.state() != NodeState::Replaced);
    let reports = join_all(other_nodes.map(|peer| fetch_report(dialer, peer)))
        .await
        .into_iter()
        .flatten();
    reports
        .flat_map(|report| report.replicas)
        .filter(|replica| replica.is_leader)
        .map(|replica| replica.group_id)
        .collect()
}

/// Fails if discarding all of this node's data could lose acknowledged writes. `addresses` lists other nodes.
/// `local_id` is `None` if the node has lost its ID.
pub(crate) async fn check_safe_to_discard(
    dialer: &PeerDialer,
    addresses: &[String],
    local_id: Option<NodeId>,
) -> Result<(), String> {
    let metadata = fetch_current_metadata(dialer, addresses, local_id).await?;
    let led_groups = groups_led_elsewhere(dialer, &metadata.nodes, local_id).await;
    check_leaders(&metadata, local_id, &led_groups)
}

/// Reads the metadata, without its entries, from its leader. `addresses` lists other nodes.
pub(crate) async fn fetch_current_metadata(
    dialer: &PeerDialer,
    addresses: &[String],
    local_id: Option<NodeId>,
) -> Result<Metadata, String> {
    let fetch_metadata = async |address, linearizable| {
        let response = peers::get_metadata(
            dialer,
            address,
            GetMetadataRequest {
                linearizable,
                without_entries: true,
                ..Default::default()
            },
        );
        response
            .await?
            .metadata
            .ok_or_else(|| tonic::Status::unavailable("the peer has no metadata"))
    };

    // The leader of the metadata group may not be among `addresses`. Learn the addresses of further nodes from the
    // first peer that responds. Stale metadata is good enough for that.
    let linearizable = false;
    let mut known_addresses = addresses.to_vec();
    for address in addresses {
        if let Ok(metadata) = fetch_metadata(address, linearizable).await {
            known_addresses.extend(
                metadata
                    .nodes
                    .into_iter()
                    .filter(|node| Some(node.node_id) != local_id)
                    .map(|node| node.address),
            );
            break;
        }
    }

    // Only the metadata leader serves a linearizable request, and it knows the current placement of every group.
    let linearizable = true;
    let mut last_error = "it has no peers (--peers)".to_owned();
    for address in &known_addresses {
        match fetch_metadata(address, linearizable).await {
            Ok(metadata) => return Ok(metadata),
            Err(status) => last_error = format!("{address}: {}", status.message()),
        }
    }
    Err(last_error)
}

/// Checks that the metadata group, and every group that may be assigned to this node, has a leader on another node.
/// Without `local_id`, that is every group.
pub(super) fn check_leaders(
    metadata: &Metadata,
    local_id: Option<NodeId>,
    groups_led_elsewhere: &BTreeSet<GroupId>,
) -> Result<(), String> {
    let local_groups = metadata
        .groups
        .iter()
        .filter(|group| local_id.is_none_or(|id| is_placed_on(group, id)))
        .map(|group| group.group_id);
    match std::iter::once(METADATA_GROUP)
        .chain(local_groups)
        .find(|group| !groups_led_elsewhere.contains(group))
    {
        None => Ok(()),
        Some(METADATA_GROUP) => Err("the metadata group has no leader elsewhere".to_owned()),
        Some(group) => Err(format!("group {group} has no leader elsewhere")),
    }
}

#[cfg(test)]
mod tests {
    use omma_proto_internal::v1::Group;

    use super::*;

    #[test]
    fn every_group_of_this_node_must_be_led_by_another() {
        let group = |group_id, replicas: &[u64]| Group {
            group_id,
            replicas: replicas.to_vec(),
            ..Group::default()
        };
        let metadata = Metadata {
            groups: vec![group(1, &[7, 8]), group(2, &[8])],
            ..Metadata::default()
        };
        assert_eq!(check_leaders(&metadata, Some(7), &[METADATA_GROUP, 1].into()), Ok(()));
        assert!(
            check_leaders(&metadata, Some(7), &[METADATA_GROUP, 2].into())
                .unwrap_err()
                .contains("group 1")
        );
        assert!(
            check_leaders(&metadata, Some(7), &[1, 2].into())
                .unwrap_err()
                .contains("metadata")
        );
        for local_id in [Some(8), None] {
            assert!(check_leaders(&metadata, local_id, &[METADATA_GROUP, 1].into()).is_err());
        }
    }
}
