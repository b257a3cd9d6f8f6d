//! Collects status reports from all nodes. The cluster status and the statistics of a collection are derived from them.
//!
//! A digest is a checksum of stored data. The digest of a collection is the wrapping sum of its digests in all groups.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use omma_common::deadline::Deadline;
use omma_common::error::{ApiError, Reason};
use omma_common::ids::{GroupId, METADATA_GROUP, NodeId};
use omma_nodes::cluster_map::map::slot_count;
use omma_nodes::cluster_map::{ClusterCache, ClusterMap};
use omma_proto::v1::{Collection, EncoderNodeStatus, GroupStatus, NodeStatus, ReplicaStatus, SyncState};
use omma_proto_internal::v1::{GetNodeStatusRequest, GetNodeStatusResponse, Node};

use super::health::GroupHealth;

/// How long to wait for a node's status.
const NODE_TIMEOUT: Duration = Duration::from_secs(1);

/// The value of `leader_node_id` if no leader is known.
const NO_LEADER: NodeId = 0;

/// The status of each reachable node.
pub(crate) type NodeStatuses = BTreeMap<NodeId, GetNodeStatusResponse>;

/// Requests the status of all nodes but the read replicas. With `collection_uid`, they report that collection's counts.
pub(crate) async fn fetch_node_statuses(
    cluster: &ClusterCache,
    map: &ClusterMap,
    collection_uid: Option<u64>,
) -> NodeStatuses {
    fetch_statuses(cluster, map.nodes.values().collect(), collection_uid).await
}

/// Requests the status of all nodes and read replicas.
pub(crate) async fn fetch_all_statuses(cluster: &ClusterCache, map: &ClusterMap) -> NodeStatuses {
    fetch_statuses(cluster, map.nodes_and_read_replicas().collect(), None).await
}

async fn fetch_statuses(cluster: &ClusterCache, nodes: Vec<&Node>, collection_uid: Option<u64>) -> NodeStatuses {
    let deadline = Deadline::after(NODE_TIMEOUT);
    let pending = nodes.into_iter().map(|node| async move {
        let id = node.node_id;
        let client = cluster.nodes.get(&node.address).ok()?;
        let response = client
            .send(deadline, GetNodeStatusRequest { collection_uid })
            .await
            .ok()?;
        // A node that has lost its data returns at the same address under a new ID. The old node is still gone.
        let is_same_node = response.node.as_ref().is_none_or(|node| node.node_id == id);
        is_same_node.then_some((id, response))
    });
    join_all(pending).await.into_iter().flatten().collect()
}

/// Returns the status of each of `nodes`, including unreachable ones.
pub(crate) fn node_statuses(
    map: &ClusterMap,
    nodes: &BTreeMap<NodeId, Node>,
    responses: &NodeStatuses,
) -> Vec<NodeStatus> {
    let node = |(&node_id, node): (&NodeId, &Node)| {
        let report = responses.get(&node_id).and_then(|response| response.node.clone());
        NodeStatus {
            node_id,
            address: node.address.clone(),
            zone: node.zone.clone(),
            state: node.state,
            replica_count: map.replica_count(node_id),
            reachable: responses.contains_key(&node_id),
            ..report.unwrap_or_default()
        }
    };
    nodes.iter().map(node).collect()
}

/// Returns the encoder nodes that any shard node knows, sorted by name. They run models, but store no data.
pub(crate) fn encoder_nodes(responses: &NodeStatuses) -> Vec<EncoderNodeStatus> {
    let unique_nodes: BTreeMap<_, _> = responses
        .values()
        .flat_map(|response| &response.encoder_nodes)
        .map(|node| ((&node.name, node.node_id), node))
        .collect();
    unique_nodes.into_values().cloned().collect()
}

/// Returns the status of the metadata group, followed by that of each shard group.
pub(crate) fn group_statuses(map: &ClusterMap, responses: &NodeStatuses) -> Vec<GroupStatus> {
    std::iter::once(METADATA_GROUP)
        .chain(map.groups.keys().copied())
        .map(|id| group_status(map, responses, id))
        .collect()
}

fn group_status(map: &ClusterMap, responses: &NodeStatuses, group_id: GroupId) -> GroupStatus {
    let report = |node_id: &NodeId| {
        let reports = &responses.get(node_id)?.replicas;
        reports.iter().find(|replica| replica.group_id == group_id)
    };
    let replica_status = |node_id: &NodeId| ReplicaStatus {
        node_id: *node_id,
        reachable: report(node_id).is_some(),
        ..report(node_id)
            .and_then(|state| state.status.clone())
            .unwrap_or_default()
    };
    let replicas: Vec<_> = map.replicas(group_id).iter().map(replica_status).collect();

    let mut term = 0;
    let mut leader_node_id = NO_LEADER;
    for state in map.replicas(group_id).iter().filter_map(report) {
        // Replicas may disagree about the leader. Use the report with the highest Raft term.
        if state.term > term || (state.term == term && leader_node_id == NO_LEADER) {
            term = state.term;
            leader_node_id = state.leader_node_id;
        }
    }

    GroupStatus {
        group_id,
        leader_node_id,
        term,
        slot_count: map.groups.get(&group_id).map_or(0, |group| slot_count(&group.slots)),
        sync_state: sync_state(&replicas) as i32,
        health: GroupHealth::new(map, responses, group_id).state().into(),
        replicas,
        read_replicas: map.read_replicas.keys().map(replica_status).collect(),
    }
}

/// Compares the digests of the reachable replicas that have applied the same log index.
pub(crate) fn sync_state(replicas: &[ReplicaStatus]) -> SyncState {
    let reachable_replicas: Vec<_> = replicas.iter().filter(|replica| replica.reachable).collect();
    let mut digests: BTreeMap<u64, &[u8]> = BTreeMap::new();
    for replica in &reachable_replicas {
        let digest = digests.entry(replica.applied_index).or_insert(&replica.digest);
        if *digest != replica.digest {
            return SyncState::Diverged;
        }
    }
    let distinct_index_count = digests.len();
    match distinct_index_count {
        0 => SyncState::Unspecified,
        1 => SyncState::InSync,
        _ => SyncState::CatchingUp,
    }
}

/// Adds image counts, sizes, recall and a digest to `collection`, aggregated over all shard groups.
///
/// The values come from each group's leader. If a leader is unreachable, a follower's counts are used instead. The
/// digest is then omitted, because the follower may lag behind.
pub(crate) fn with_statistics(
    collection: Collection,
    map: &ClusterMap,
    responses: &NodeStatuses,
    cached_leader: impl Fn(GroupId) -> Option<NodeId>,
) -> Result<Collection, ApiError> {
    let mut image_count = 0;
    let mut thumbnail_bytes = 0;
    let mut memory_bytes = 0;
    let mut digest = Some(0u128);
    let mut fields = collection.fields.clone();
    // For each field, the sum of the groups' recalls weighted by image count. `None` if a group has not measured it.
    let mut recall_sums = vec![Some(0.0); fields.len()];

    // Skip groups that own no hash slots (partitions of the image IDs). Resharding is filling or emptying such a group,
    // and the group that owns the slots has the same images, which would be counted twice.
    for (&group, _) in map.groups.iter().filter(|(_, group)| !group.slots.is_empty()) {
        // Prefer the node that claims to be the leader, then the cached leader, and then the most up-to-date replica.
        let candidates = map.replicas(group).iter().filter_map(|id| {
            let state = responses
                .get(id)?
                .replicas
                .iter()
                .find(|replica| replica.group_id == group)?;
            let applied_index = state.status.as_ref().map_or(0, |state| state.applied_index);
            let claims_leadership = state.leader_node_id == *id;
            let is_cached_leader = cached_leader(group) == Some(*id);
            Some((claims_leadership, is_cached_leader, applied_index, id))
        });
        let (is_leader, .., node) = candidates.max().ok_or_else(|| {
            let message = format!("no replica of shard group {group} reported its image count");
            ApiError::new(Reason::GroupUnavailable, message).with_metadata("group_id", group)
        })?;
        let mut counts = responses
            .get(node)
            .into_iter()
            .flat_map(|response| &response.collections);
        let group_stats = counts.find(|stats| stats.group_id == group && stats.collection_uid == collection.uid);
        let group_stats = group_stats.cloned().unwrap_or_default();

        image_count += group_stats.image_count;
        thumbnail_bytes += group_stats.thumbnail_bytes;
        memory_bytes += group_stats.memory_bytes;
        for (field, sum) in fields.iter_mut().zip(&mut recall_sums) {
            let field_image_count = *group_stats.field_counts.get(&field.id).unwrap_or(&0);
            *field.image_count.get_or_insert(0) += field_image_count;
            let recall = match group_stats.recalls.get(&field.id) {
                Some(recall) => Some(*recall),
                // A group without values for the field has nothing to measure, and adds nothing to the sum.
                None if field_image_count == 0 => Some(0.0),
                None => None,
            };
            *sum = sum
                .zip(recall)
                .map(|(sum, recall)| sum + f64::from(recall) * field_image_count as f64);
        }

        let group_digest = match group_stats.image_count {
            0 => Some(0),
            _ => <[u8; 16]>::try_from(&group_stats.digest[..])
                .ok()
                .map(u128::from_le_bytes),
        };
        digest = match (digest, group_digest) {
            (Some(sum), Some(group_digest)) if is_leader => Some(sum.wrapping_add(group_digest)),
            _ => None,
        };
    }

    let digest = digest.map(|sum| sum.to_le_bytes().to_vec()).unwrap_or_default();
    let mean_recall = |(field, sum): (&omma_proto::v1::Field, Option<f64>)| {
        let field_image_count = field.image_count.filter(|count| *count > 0)?;
        // Round to four decimal places.
        Some((
            field.name.clone(),
            (sum? / field_image_count as f64 * 1e4).round() / 1e4,
        ))
    };
    Ok(Collection {
        recalls: fields.iter().zip(recall_sums).filter_map(mean_recall).collect(),
        image_count: Some(image_count),
        thumbnail_bytes: Some(thumbnail_bytes),
        memory_bytes: Some(memory_bytes),
        digest,
        fields,
        ..collection
    })
}

#[cfg(test)]
mod tests {
    use omma_proto_internal::v1 as node;

    use super::*;

    fn replica(reachable: bool, applied_index: u64, digest: u8) -> ReplicaStatus {
        ReplicaStatus {
            reachable,
            applied_index,
            digest: vec![digest],
            ..Default::default()
        }
    }

    #[test]
    fn digests_are_compared_at_equal_indexes_only() {
        assert_eq!(
            sync_state(&[replica(true, 5, 1), replica(true, 5, 1)]),
            SyncState::InSync
        );
        assert_eq!(
            sync_state(&[replica(true, 5, 1), replica(false, 0, 0)]),
            SyncState::InSync
        );
        assert_eq!(
            sync_state(&[replica(true, 5, 1), replica(true, 4, 2)]),
            SyncState::CatchingUp
        );
        assert_eq!(
            sync_state(&[replica(true, 5, 1), replica(true, 4, 2), replica(true, 5, 3)]),
            SyncState::Diverged
        );
        assert_eq!(sync_state(&[replica(false, 5, 1)]), SyncState::Unspecified);
    }

    fn map() -> ClusterMap {
        ClusterMap::from_metadata(node::Metadata {
            version: 1,
            cluster_id: "c".into(),
            nodes: (1..=2)
                .map(|id| node::Node {
                    node_id: id,
                    address: format!("n{id}:1"),
                    zone: "z".into(),
                    ..Default::default()
                })
                .collect(),
            groups: vec![node::Group {
                group_id: 1,
                slots: vec![node::SlotRange { first: 0, last: 4095 }],
                replicas: vec![1, 2],
                ..Default::default()
            }],
            ..Default::default()
        })
        .unwrap()
    }

    fn response(term: u64, leader_node_id: u64, images: u64) -> GetNodeStatusResponse {
        let status = Some(replica(false, 5, 1));
        GetNodeStatusResponse {
            node: Some(NodeStatus {
                version: "v".into(),
                ..Default::default()
            }),
            replicas: vec![node::ReplicaState {
                group_id: 1,
                term,
                leader_node_id,
                status,
                ..Default::default()
            }],
            collections: vec![node::ReplicaCollectionStats {
                group_id: 1,
                collection_uid: 9,
                image_count: images,
                field_counts: [(1, images)].into(),
                digest: vec![images as u8; 16].into(),
                thumbnail_bytes: 100 * images,
                memory_bytes: 400 * images,
                recalls: Default::default(),
            }],
            ..Default::default()
        }
    }

    #[test]
    fn the_newest_term_determines_the_leader_and_unreachable_nodes_are_listed() {
        let responses = NodeStatuses::from([(1, response(4, 1, 10)), (2, response(5, 2, 12))]);
        let group = &group_statuses(&map(), &responses)[1];
        assert_eq!((group.term, group.leader_node_id, group.slot_count), (5, 2, 4096));
        assert!(group.replicas.iter().all(|replica| replica.reachable));
        let partial_responses = NodeStatuses::from([(1, response(4, 2, 10))]);
        let nodes = node_statuses(&map(), &map().nodes, &partial_responses);
        assert_eq!(
            nodes
                .iter()
                .map(|node| (node.node_id, node.reachable))
                .collect::<Vec<_>>(),
            [(1, true), (2, false)]
        );
        assert_eq!((nodes[0].version.as_str(), nodes[1].zone.as_str()), ("v", "z"));
        assert!(!group_statuses(&map(), &partial_responses)[1].replicas[1].reachable);
        assert_eq!(group_statuses(&map(), &partial_responses)[0].group_id, METADATA_GROUP);
    }

    #[test]
    fn counts_come_from_the_leader() {
        let responses = NodeStatuses::from([(1, response(4, 2, 10)), (2, response(4, 2, 12))]);
        let collection_with = |responses, uid| {
            with_statistics(
                Collection {
                    uid,
                    ..Default::default()
                },
                &map(),
                responses,
                |_| None,
            )
        };
        let statistics = |responses, uid| {
            let Collection {
                image_count,
                thumbnail_bytes,
                digest,
                ..
            } = collection_with(responses, uid).unwrap();
            (image_count.unwrap(), thumbnail_bytes.unwrap(), digest)
        };
        assert_eq!(statistics(&responses, 9), (12, 1200, vec![12; 16]));
        assert_eq!(statistics(&responses, 8), (0, 0, vec![0; 16]));
        let follower = NodeStatuses::from([(1, response(4, 2, 10))]);
        assert_eq!(
            statistics(&follower, 9),
            (10, 1000, vec![]),
            "a follower's digest may be stale"
        );
        let error = with_statistics(Collection::default(), &map(), &NodeStatuses::new(), |_| None).unwrap_err();
        assert_eq!(error.reason, Reason::GroupUnavailable);
    }
}
