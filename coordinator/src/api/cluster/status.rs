//! Builds the cluster's status from the answers of all nodes. Pure, except [`ask_nodes`].

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use omma_common::deadline::Deadline;
use omma_common::error::{ApiError, Reason};
use omma_common::ids::{GroupId, METADATA_GROUP, NodeId};
use omma_proto::internal::v1::{GetNodeStatusRequest, GetNodeStatusResponse, Node};
use omma_proto::v1::{Collection, EncoderNodeStatus, GroupStatus, NodeStatus, ReplicaStatus, SyncState};

use crate::cluster_map::map::slot_count;
use crate::cluster_map::{ClusterCache, ClusterMap};

/// Longest wait for a node's answer.
const NODE_TIMEOUT: Duration = Duration::from_secs(1);

/// The answers of the reachable nodes.
pub(crate) type NodeAnswers = BTreeMap<NodeId, GetNodeStatusResponse>;

/// Asks every node at once: for its whole status, or for the counts of one collection.
pub(crate) async fn ask_nodes(cluster: &ClusterCache, map: &ClusterMap, collection_uid: Option<u64>) -> NodeAnswers {
    let deadline = Deadline::after(NODE_TIMEOUT);
    let asked = map.nodes.iter().map(|(&id, node)| async move {
        let client = cluster.nodes.get(&node.address).ok()?;
        Some((
            id,
            client
                .call(deadline, GetNodeStatusRequest { collection_uid })
                .await
                .ok()?,
        ))
    });
    join_all(asked).await.into_iter().flatten().collect()
}

/// All nodes of the map, including unreachable ones.
pub(crate) fn nodes(map: &ClusterMap, responses: &NodeAnswers) -> Vec<NodeStatus> {
    let node = |(&node_id, node): (&NodeId, &Node)| {
        let said = responses.get(&node_id).and_then(|a| a.node.clone());
        NodeStatus {
            node_id,
            address: node.address.clone(),
            zone: node.zone.clone(),
            state: node.state,
            replica_count: map.replica_count(node_id),
            reachable: responses.contains_key(&node_id),
            ..said.unwrap_or_default()
        }
    };
    map.nodes.iter().map(node).collect()
}

/// The encoder nodes that any shard node knows, by name.
pub(crate) fn encoder_nodes(responses: &NodeAnswers) -> Vec<EncoderNodeStatus> {
    let all = responses.values().flat_map(|response| &response.encoder_nodes);
    BTreeMap::from_iter(all.map(|node| ((&node.name, node.node_id), node)))
        .into_values()
        .cloned()
        .collect()
}

/// The metadata group, then the shard groups.
pub(crate) fn groups(map: &ClusterMap, responses: &NodeAnswers) -> Vec<GroupStatus> {
    std::iter::once(METADATA_GROUP)
        .chain(map.groups.keys().copied())
        .map(|id| group(map, responses, id))
        .collect()
}

fn group(map: &ClusterMap, responses: &NodeAnswers, group_id: GroupId) -> GroupStatus {
    let mut term = 0;
    let mut leader_node_id = 0;
    let mut replicas = Vec::new();
    for &node_id in map.replicas(group_id) {
        let said = responses
            .get(&node_id)
            .and_then(|a| a.replicas.iter().find(|r| r.group_id == group_id));
        if let Some(state) = said
            && (state.term > term || (state.term == term && leader_node_id == 0))
        {
            (term, leader_node_id) = (state.term, state.leader_node_id);
        }
        let status = said.and_then(|s| s.status.clone()).unwrap_or_default();
        replicas.push(ReplicaStatus {
            node_id,
            reachable: said.is_some(),
            ..status
        });
    }
    GroupStatus {
        group_id,
        leader_node_id,
        term,
        slot_count: map.groups.get(&group_id).map_or(0, |g| slot_count(&g.slots)),
        sync_state: agreement(&replicas) as i32,
        replicas,
    }
}

/// Compares the replicas that answered.
pub(crate) fn agreement(replicas: &[ReplicaStatus]) -> SyncState {
    let reached: Vec<_> = replicas.iter().filter(|r| r.reachable).collect();
    let mut digests: BTreeMap<u64, &[u8]> = BTreeMap::new();
    for replica in &reached {
        let digest = digests.entry(replica.applied_index).or_insert(&replica.digest);
        if *digest != replica.digest {
            return SyncState::Diverged;
        }
    }
    match digests.len() {
        0 => SyncState::Unspecified,
        1 => SyncState::InSync,
        _ => SyncState::CatchingUp,
    }
}

/// Adds to a collection how many images it has in all shard groups. Each group's leader counts, or another replica if
/// the leader did not answer. Then there is no digest, since that replica may lag behind.
pub(crate) fn with_content(
    collection: Collection,
    map: &ClusterMap,
    responses: &NodeAnswers,
    leader: impl Fn(GroupId) -> Option<NodeId>,
) -> Result<Collection, ApiError> {
    let mut image_count = 0;
    let mut thumbnail_bytes = 0;
    let mut memory_bytes = 0;
    let mut digest = Some(0u128);
    let mut fields = collection.fields.clone();
    // For each field, the sum of its images' recalls; `None` if a group has not measured its own.
    let mut recalls = vec![Some(0.0); fields.len()];
    // A group without slots only has copies, if any images.
    for (&group, _) in map.groups.iter().filter(|(_, group)| !group.slots.is_empty()) {
        // The node that says it leads, then the one in the latest hint, then the most advanced replica.
        let holders = map.replicas(group).iter().filter_map(|id| {
            let state = responses.get(id)?.replicas.iter().find(|r| r.group_id == group)?;
            let applied = state.status.as_ref().map_or(0, |s| s.applied_index);
            Some((state.leader_node_id == *id, leader(group) == Some(*id), applied, id))
        });
        let (leads, .., node) = holders.max().ok_or_else(|| {
            let text = format!("no replica of shard group {group} could say how many images it has");
            ApiError::new(Reason::GroupUnavailable, text).with("group_id", group)
        })?;
        let mut counts = responses
            .get(node)
            .into_iter()
            .flat_map(|response| &response.collections);
        let count = counts.find(|c| c.group_id == group && c.collection_uid == collection.uid);
        let count = count.cloned().unwrap_or_default();
        image_count += count.image_count;
        thumbnail_bytes += count.thumbnail_bytes;
        memory_bytes += count.memory_bytes;
        for (field, sum) in fields.iter_mut().zip(&mut recalls) {
            let images = *count.field_counts.get(&field.id).unwrap_or(&0);
            *field.image_count.get_or_insert(0) += images;
            let recall = count.recalls.get(&field.id).copied().or((images == 0).then_some(0.0));
            *sum = sum
                .zip(recall)
                .map(|(sum, recall)| sum + f64::from(recall) * images as f64);
        }
        let of_group = match count.image_count {
            0 => Some(0),
            _ => <[u8; 16]>::try_from(&count.digest[..]).ok().map(u128::from_le_bytes),
        };
        digest = digest
            .zip(of_group.filter(|_| leads))
            .map(|(sum, digest)| sum.wrapping_add(digest));
    }
    let digest = digest.map(|sum| sum.to_le_bytes().to_vec()).unwrap_or_default();
    let mean = |(field, sum): (&omma_proto::v1::Field, Option<f64>)| {
        let images = field.image_count.filter(|images| *images > 0)?;
        Some((field.name.clone(), (sum? / images as f64 * 1e4).round() / 1e4))
    };
    Ok(Collection {
        recalls: fields.iter().zip(recalls).filter_map(mean).collect(),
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
    use omma_proto::internal::v1 as node;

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
        let r = replica;
        assert_eq!(agreement(&[r(true, 5, 1), r(true, 5, 1)]), SyncState::InSync);
        assert_eq!(agreement(&[r(true, 5, 1), r(false, 0, 0)]), SyncState::InSync);
        assert_eq!(agreement(&[r(true, 5, 1), r(true, 4, 2)]), SyncState::CatchingUp);
        assert_eq!(
            agreement(&[r(true, 5, 1), r(true, 4, 2), r(true, 5, 3)]),
            SyncState::Diverged
        );
        assert_eq!(agreement(&[r(false, 5, 1)]), SyncState::Unspecified);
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
                slot_move: None,
            }],
            collections: vec![node::CollectionCount {
                group_id: 1,
                collection_uid: 9,
                image_count: images,
                field_counts: [(1, images)].into(),
                digest: vec![images as u8; 16].into(),
                thumbnail_bytes: 100 * images,
                memory_bytes: 400 * images,
                recalls: Default::default(),
            }],
            encoder_nodes: Vec::new(),
        }
    }

    #[test]
    fn the_newest_term_names_the_leader_and_silent_nodes_are_listed() {
        let responses = NodeAnswers::from([(1, response(4, 1, 10)), (2, response(5, 2, 12))]);
        let group = &groups(&map(), &responses)[1];
        assert_eq!((group.term, group.leader_node_id, group.slot_count), (5, 2, 4096));
        assert!(group.replicas.iter().all(|r| r.reachable));
        let one = NodeAnswers::from([(1, response(4, 2, 10))]);
        let nodes = nodes(&map(), &one);
        assert_eq!(
            nodes.iter().map(|n| (n.node_id, n.reachable)).collect::<Vec<_>>(),
            [(1, true), (2, false)]
        );
        assert_eq!((nodes[0].version.as_str(), nodes[1].zone.as_str()), ("v", "z"));
        assert!(!groups(&map(), &one)[1].replicas[1].reachable);
        assert_eq!(groups(&map(), &one)[0].group_id, METADATA_GROUP);
    }

    #[test]
    fn the_count_is_that_of_the_leader() {
        let responses = NodeAnswers::from([(1, response(4, 2, 10)), (2, response(4, 2, 12))]);
        let of = |responses, uid| {
            with_content(
                Collection {
                    uid,
                    ..Default::default()
                },
                &map(),
                responses,
                |_| None,
            )
        };
        let content = |responses, uid| {
            let Collection {
                image_count,
                thumbnail_bytes,
                digest,
                ..
            } = of(responses, uid).unwrap();
            (image_count.unwrap(), thumbnail_bytes.unwrap(), digest)
        };
        assert_eq!(content(&responses, 9), (12, 1200, vec![12; 16]));
        assert_eq!(content(&responses, 8), (0, 0, vec![0; 16]));
        let follower = NodeAnswers::from([(1, response(4, 2, 10))]);
        assert_eq!(content(&follower, 9), (10, 1000, vec![]), "it may lag behind");
        let nobody = with_content(Collection::default(), &map(), &NodeAnswers::new(), |_| None).unwrap_err();
        assert_eq!(nobody.reason, Reason::GroupUnavailable);
    }
}
