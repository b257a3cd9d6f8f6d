//! Searches all groups of a node in one call. That is only a first try: whatever goes wrong, each group is then asked on its own, with
//! all the retries that it needs.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use futures::future::select_all;
use omma_common::ids::GroupId;
use omma_proto::internal::v1::{Group, RequestedGroup, SearchGroupRequest, SearchGroupResponse, SearchGroupsRequest};

use super::{GroupReader, client_of, other_leader_elected};
use crate::cluster_map::ClusterMap;
use crate::node_client::NodeClient;

/// A node, if one is known, and its groups.
type OfNode<'a, T> = (Option<Arc<NodeClient>>, Vec<(&'a Group, T)>);

/// Sorts groups by the node that would be asked first.
pub(super) fn by_node<'a, T>(
    reader: GroupReader<'_>,
    map: &ClusterMap,
    groups: impl Iterator<Item = (&'a Group, T)>,
) -> Vec<OfNode<'a, T>> {
    let cluster = reader.context.cluster();
    let mut nodes = Vec::<OfNode<T>>::new();
    for (group, beside) in groups {
        let node = if reader.freshness.needs_leader() {
            let leader = cluster.leaders.borrow().of(group.group_id);
            leader
                .node_id
                .and_then(|node| client_of(cluster, map, node, &leader).ok())
        } else {
            cluster.by_preference(map, group.group_id).into_iter().next()
        };
        match nodes
            .iter_mut()
            .find(|(known, _)| known.as_ref().map(Arc::as_ptr) == node.as_ref().map(Arc::as_ptr))
        {
            Some((_, own)) => own.push((group, beside)),
            None => nodes.push((node, vec![(group, beside)])),
        }
    }
    nodes
}

/// The answers that `node` has for some of the `groups`; `None` if the call fails, or if others should rather be asked.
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
        freshness,
    } = reader;
    let asked = |group: &&Group| RequestedGroup {
        group_id: group.group_id,
        slots_index: group.slots_index,
        slots: group.slots.clone(),
        min_applied_index: freshness.min_applied_index(group.group_id),
    };
    let request = map.for_attempt(&SearchGroupsRequest {
        header: Some(collection.header(groups.first()?.group_id)),
        queries: request.queries.clone(),
        consistency: freshness.consistency as i32,
        field_ids: request.field_ids.clone(),
        client: context.client.0,
        groups: groups.iter().map(asked).collect(),
    });
    let begun = Instant::now();
    let hedge = &context.coordinator.search_hedge;
    let has_others = groups.iter().any(|group| group.replicas.len() > 1);
    let answer = tokio::select! {
        biased;
        answer = node.call(context.deadline, request) => Some(answer.ok()?),
        () = is_late(reader, groups, 2 * hedge.now()), if has_others => None,
    };
    if !freshness.needs_leader() {
        hedge.learn(begun.elapsed());
    }
    let answer = answer?;
    context.reserve(&answer).ok()?;
    Some(answer.responses.into_iter().collect())
}

/// Waits until other nodes could answer in place of a silent one: after a `delay`, or once they lead.
async fn is_late(reader: GroupReader<'_>, groups: &[&Group], delay: std::time::Duration) {
    let cluster = reader.context.cluster();
    let leaders = Vec::from_iter(
        groups
            .iter()
            .map(|group| (group.group_id, cluster.leaders.borrow().of(group.group_id))),
    );
    // Most calls end before that, and need not watch the leaders.
    tokio::time::sleep(delay).await;
    let replaced = |(group, leader): (GroupId, crate::cluster_map::leaders::Leader)| {
        Box::pin(other_leader_elected(
            cluster,
            group,
            leader.node_id.unwrap_or_default(),
            leader.term,
        ))
    };
    if reader.freshness.needs_leader() {
        select_all(leaders.into_iter().map(replaced)).await;
    }
}
