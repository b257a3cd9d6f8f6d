//! Searches all shard groups of a node with one request. This is only an optimization: if it fails, each group is
//! queried separately, with the usual retries.
//!
//! *Slots* are hash slots: the partitions of the image IDs that are assigned to shard groups.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use omma_common::ids::GroupId;
use omma_nodes::cluster_map::ClusterMap;
use omma_nodes::node_client::NodeClient;
use omma_nodes::scatter::fresh_reads::{choose_replica, wait_until_frozen};
use omma_proto_internal::v1::{Group, RequestedGroup, SearchGroupRequest, SearchGroupResponse, SearchGroupsRequest};

use super::GroupReader;

/// A node and the shard groups to query on it. The node is `None` for groups without a known replica.
type NodeBatch<'a, T> = (Option<Arc<NodeClient>>, Vec<(&'a Group, T)>);

/// Partitions shard groups by the node to query. Each group's payload, such as its retry budget, is passed through
/// unchanged.
pub(super) fn group_by_node<'a, T>(
    reader: GroupReader<'_>,
    map: &ClusterMap,
    groups: impl Iterator<Item = (&'a Group, T)>,
) -> Vec<NodeBatch<'a, T>> {
    let cluster = reader.context.cluster();
    let mut batches = Vec::<NodeBatch<T>>::new();
    for (group, payload) in groups {
        let node = choose_replica(cluster, map, group.group_id);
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
    let has_other_replicas = groups
        .iter()
        .any(|group| group.replicas.len() + group.read_replicas.len() > 1);
    // If other replicas exist, give up on a frozen node, so that the caller queries each group separately. A read that
    // may be hedged gives up on a slow node too. It covers several groups, so it gets twice the time of one.
    let should_give_up = async {
        if read_consistency.is_linearizable() {
            wait_until_frozen(context.cluster(), node).await;
        } else {
            tokio::time::sleep(2 * hedge.delay()).await;
        }
    };
    let response = tokio::select! {
        biased;
        response = node.send(context.deadline, request) => Some(response.ok()?),
        () = should_give_up, if has_other_replicas => None,
    };
    if !read_consistency.is_linearizable() {
        hedge.record_latency(started.elapsed());
    }

    let response = response?;
    context.reserve_memory_for(&response).ok()?;
    Some(response.responses.into_iter().collect())
}
