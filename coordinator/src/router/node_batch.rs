//! Searches all shard groups of a node with one request. This is only an optimization: if it fails, each group is
//! queried separately, with the usual retries.
//!
//! *Slots* are hash slots: the partitions of the image IDs that are assigned to shard groups.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use futures::future::select_all;
use omma_common::ids::GroupId;
use omma_nodes::cluster_map::ClusterMap;
use omma_nodes::cluster_map::leader_requests::{client_for_node, wait_for_new_leader};
use omma_nodes::cluster_map::leaders::Leader;
use omma_nodes::node_client::NodeClient;
use omma_proto_internal::v1::{Group, RequestedGroup, SearchGroupRequest, SearchGroupResponse, SearchGroupsRequest};

use super::GroupReader;

/// A node and the shard groups to query on it. The node is `None` for groups without a known leader or replica.
type NodeBatch<'a, T> = (Option<Arc<NodeClient>>, Vec<(&'a Group, T)>);

/// Partitions shard groups by the node to query: the group's leader if the read needs it, and otherwise the preferred
/// replica. Each group's payload, such as its retry budget, is passed through unchanged.
pub(super) fn group_by_node<'a, T>(
    reader: GroupReader<'_>,
    map: &ClusterMap,
    groups: impl Iterator<Item = (&'a Group, T)>,
) -> Vec<NodeBatch<'a, T>> {
    let cluster = reader.context.cluster();
    let mut batches = Vec::<NodeBatch<T>>::new();
    for (group, payload) in groups {
        let node = if reader.read_consistency.needs_leader() {
            let leader = cluster.leaders.borrow().get(group.group_id);
            leader
                .node_id
                .and_then(|node| client_for_node(cluster, map, node, &leader).ok())
        } else {
            cluster.preferred_replicas(map, group.group_id).into_iter().next()
        };
        match batches
            .iter_mut()
            .find(|(batch_node, _)| batch_node.as_ref().map(Arc::as_ptr) == node.as_ref().map(Arc::as_ptr))
        {
            Some((_, batch)) => batch.push((group, payload)),
            None => batches.push((node, vec![(group, payload)])),
        }
    }
    batches
}

/// Searches `groups` on `node`, which may omit some of them from its response. Returns `None` if the request fails or
/// is too slow.
pub(super) async fn search(
    reader: GroupReader<'_>,
    map: &ClusterMap,
    node: &NodeClient,
    groups: &[&Group],
    request: &SearchGroupRequest,
) -> Option<BTreeMap<GroupId, SearchGroupResponse>> {
    let GroupReader {
        context,
        collection,
        read_consistency,
    } = reader;
    let to_requested_group = |group: &&Group| RequestedGroup {
        group_id: group.group_id,
        slot_assignment_log_index: group.slot_assignment_log_index,
        slots: group.slots.clone(),
        min_applied_index: read_consistency.min_applied_index(group.group_id),
    };
    let mut request = SearchGroupsRequest {
        header: Some(collection.request_header(groups.first()?.group_id)),
        queries: request.queries.clone(),
        keyword_queries: request.keyword_queries.clone(),
        consistency: read_consistency.consistency as i32,
        field_ids: request.field_ids.clone(),
        client: context.client.0,
        groups: groups.iter().map(to_requested_group).collect(),
    };
    context.caller.restrict_read(collection.schema(), &mut request);
    let request = map.prepare_request(&request);

    let started = Instant::now();
    let hedge = &context.coordinator.search_hedge;
    let has_other_replicas = groups.iter().any(|group| group.replicas.len() > 1);
    // If the node is slow and other replicas exist, give up, so that the caller queries each group separately. This
    // request covers several groups, so it gets twice the time after which a request for one group would be hedged.
    let response = tokio::select! {
        biased;
        response = node.send(context.deadline, request) => Some(response.ok()?),
        () = wait_for_fallback(reader, groups, 2 * hedge.delay()), if has_other_replicas => None,
    };
    if !read_consistency.needs_leader() {
        hedge.record_latency(started.elapsed());
    }

    let response = response?;
    context.reserve_memory_for(&response).ok()?;
    Some(response.responses.into_iter().collect())
}

/// Waits until the caller should give up on an unresponsive node. This always takes at least `delay`. If the read must
/// be served by leaders, it also waits until one of the groups has elected a new leader.
async fn wait_for_fallback(reader: GroupReader<'_>, groups: &[&Group], delay: std::time::Duration) {
    let cluster = reader.context.cluster();
    let leaders: Vec<_> = groups
        .iter()
        .map(|group| (group.group_id, cluster.leaders.borrow().get(group.group_id)))
        .collect();
    // Sleep before subscribing to leader changes. Most requests complete within the delay, and thus avoid that cost.
    tokio::time::sleep(delay).await;
    let wait_for_election = |(group, leader): (GroupId, Leader)| {
        Box::pin(wait_for_new_leader(
            cluster,
            group,
            leader.node_id.unwrap_or_default(),
            leader.term,
        ))
    };
    if reader.read_consistency.needs_leader() {
        select_all(leaders.into_iter().map(wait_for_election)).await;
    }
}
