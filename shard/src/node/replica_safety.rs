//! Checks whether the cluster can do without this node's data.

use std::collections::BTreeSet;

use futures::future::join_all;
use omma_common::ids::{GroupId, METADATA_GROUP, NodeId};
use omma_common::tls::Dialer;
use omma_proto::internal::v1::{GetMetadataRequest, Metadata, Node};
use omma_proto::v1::NodeState;

use super::observe::report_of;
use super::peers;
use crate::metadata::is_placed_on;

/// The groups that other nodes lead with a majority. A leader's log has everything that was acknowledged, so this node's
/// copy of such a group can be lost.
pub(super) async fn groups_led_elsewhere(dialer: &Dialer, nodes: &[Node], me: NodeId) -> BTreeSet<GroupId> {
    let others = nodes
        .iter()
        .filter(|n| n.node_id != me && n.state() != NodeState::Replaced);
    let reports = join_all(others.map(|peer| report_of(dialer, peer)))
        .await
        .into_iter()
        .flatten();
    reports
        .flat_map(|report| report.replicas)
        .filter(|r| r.leads)
        .map(|r| r.group_id)
        .collect()
}

/// Fails if the cluster may lose data when this node starts without its own. `addresses` are those of other nodes.
pub(super) async fn check_data_elsewhere(dialer: &Dialer, addresses: &[String], me: NodeId) -> Result<(), String> {
    let metadata_at = async |address, linearizable| {
        let answer = peers::get_metadata(
            dialer,
            address,
            GetMetadataRequest {
                linearizable,
                ..Default::default()
            },
        );
        answer
            .await?
            .metadata
            .ok_or_else(|| tonic::Status::unavailable("it has no metadata"))
    };
    let mut last_error = "it has no peers (--peers)".to_owned();
    let mut known = addresses.to_vec();
    for address in addresses {
        if let Ok(metadata) = metadata_at(address, false).await {
            known.extend(
                metadata
                    .nodes
                    .into_iter()
                    .filter(|n| n.node_id != me)
                    .map(|n| n.address),
            );
            break;
        }
    }
    for address in &known {
        // Only the metadata leader answers a linearizable request, and it knows where every group is.
        match metadata_at(address, true).await {
            Ok(metadata) => {
                return check_all_led(&metadata, me, &groups_led_elsewhere(dialer, &metadata.nodes, me).await);
            }
            Err(status) => last_error = format!("{address}: {}", status.message()),
        }
    }
    Err(last_error)
}

fn check_all_led(metadata: &Metadata, me: NodeId, groups_led_elsewhere: &BTreeSet<GroupId>) -> Result<(), String> {
    let held = metadata
        .groups
        .iter()
        .filter(|g| is_placed_on(g, me))
        .map(|g| g.group_id);
    match std::iter::once(METADATA_GROUP)
        .chain(held)
        .find(|group| !groups_led_elsewhere.contains(group))
    {
        None => Ok(()),
        Some(METADATA_GROUP) => Err("the metadata group has no leader elsewhere".to_owned()),
        Some(group) => Err(format!("group {group} has no leader elsewhere")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use omma_proto::internal::v1::Group;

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
        assert_eq!(check_all_led(&metadata, 7, &[METADATA_GROUP, 1].into()), Ok(()));
        assert!(
            check_all_led(&metadata, 7, &[METADATA_GROUP, 2].into())
                .unwrap_err()
                .contains("group 1")
        );
        assert!(
            check_all_led(&metadata, 7, &[1, 2].into())
                .unwrap_err()
                .contains("metadata")
        );
        assert!(check_all_led(&metadata, 8, &[METADATA_GROUP, 1].into()).is_err());
    }
}
