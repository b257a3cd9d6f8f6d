//! Routes reads to the replicas of shard groups.
//!
//! Each image ID hashes to a slot, and each slot is owned by one shard group. Resharding moves slots between groups,
//! so this module also retries reads and writes whose slots have moved.

pub(crate) mod moves;
mod node_batch;

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::future::try_join_all;
use omma_common::error::{ApiError, Reason};
use omma_common::ids::GroupId;
use omma_nodes::cluster_map::{ClusterMap, Collection};
use omma_nodes::error::{SLOTS_MOVED_KEY, is_transient};
use omma_nodes::node_client::{NodeClient, NodeRequest, RequestKind};
use omma_nodes::scatter::coverage::fan_out_timeout;
use omma_nodes::scatter::fresh_reads::send_fresh_read;
use omma_nodes::scatter::read_consistency::ReadConsistency;
use omma_nodes::scatter::replica::send_to_replica;
use omma_nodes::scatter::retry_budget::RetryBudget;
use omma_proto_internal::v1::{
    CountGroupRequest, GetFilePartsRequest, GetKeptCopiesRequest, Group, ListGroupRequest, SearchGroupRequest,
};

use crate::access::Restrict;
use crate::context::Context;

/// Returns whether a request failed because slots have moved, and must be retried with a newer cluster map.
///
/// Checking `error.reason` is not enough, because it is set to `OUTCOME_UNKNOWN` if an earlier attempt may have been
/// applied. In that case, only `error.metadata` records the move.
pub(crate) fn is_slots_moved_error(error: &ApiError) -> bool {
    error.reason == Reason::SlotsMoved || error.metadata.iter().any(|(key, _)| *key == SLOTS_MOVED_KEY)
}

/// Converts the error of a retry whose earlier attempt had an unknown outcome. A transient error becomes
/// `OUTCOME_UNKNOWN`, because the earlier attempt may have been applied.
pub fn to_outcome_unknown(error: ApiError) -> ApiError {
    if is_transient(&error) {
        ApiError {
            reason: Reason::OutcomeUnknown,
            ..error
        }
    } else {
        error
    }
}

/// A read that is sent to all shard groups. Each group reads only the slots that the request lists.
pub(crate) trait ScatterRequest: NodeRequest + Restrict {
    /// Whether the RPC has a form for several groups of a node.
    const IS_BATCHED: bool = false;

    /// Returns a copy of the request that is addressed to `group`.
    fn for_group(&self, reader: &GroupReader<'_>, group: &Group) -> Self;

    /// Sends one request to `node` for all of `groups`, if [`Self::IS_BATCHED`]. Groups without a response in the
    /// result must be queried separately.
    fn send_batched(
        &self,
        _reader: GroupReader<'_>,
        _map: &ClusterMap,
        _node: &NodeClient,
        _groups: &[&Group],
    ) -> impl Future<Output = BTreeMap<GroupId, Self::Response>> + Send {
        async { BTreeMap::new() }
    }
}

/// Implements [`ScatterRequest`] for each listed type. A block after a type overrides the trait's default methods.
macro_rules! scatter_requests {
    ($($request:ty $({ $($methods:tt)* })?),*) => {
        $(impl ScatterRequest for $request {
            #[allow(clippy::needless_update, reason = "one request type has no other fields")]
            fn for_group(&self, reader: &GroupReader<'_>, group: &Group) -> Self {
                Self {
                    header: Some(reader.collection.request_header(group.group_id)),
                    slots: group.slots.clone(),
                    consistency: reader.read_consistency.consistency as i32,
                    min_applied_index: reader.read_consistency.min_applied_index(group.group_id),
                    client: reader.context.client.0,
                    ..self.clone()
                }
            }

            $($($methods)*)?
        })*
    };
}

scatter_requests!(ListGroupRequest, CountGroupRequest, GetFilePartsRequest, GetKeptCopiesRequest, SearchGroupRequest {
    const IS_BATCHED: bool = true;

    async fn send_batched(
        &self,
        reader: GroupReader<'_>,
        map: &ClusterMap,
        node: &NodeClient,
        groups: &[&Group],
    ) -> BTreeMap<GroupId, Self::Response> {
        node_batch::search(reader, map, node, groups, self).await.unwrap_or_default()
    }
});

/// The response or error of each shard group.
pub(crate) type GroupResults<T> = Vec<(GroupId, Result<T, ApiError>)>;

/// Reads a collection from shard groups at a given consistency level. If the caller has a namespace, every read is
/// restricted to it.
#[derive(Clone, Copy)]
pub(crate) struct GroupReader<'a> {
    pub(crate) context: &'a Context,
    pub(crate) collection: &'a Collection,
    pub(crate) read_consistency: &'a ReadConsistency,
}

impl GroupReader<'_> {
    /// Sends `request` to one group. A linearizable read goes to `replica` if there is one, and otherwise to the leader.
    pub(crate) async fn send_to_group<R: NodeRequest + Restrict>(
        self,
        group: GroupId,
        replica: Option<&NodeClient>,
        budget: RetryBudget,
        mut request: R,
    ) -> Result<R::Response, ApiError> {
        self.context
            .caller
            .restrict_read(self.collection.schema(), &mut request);

        let coordinator = &self.context.coordinator;
        let response = if self.read_consistency.is_linearizable() {
            send_fresh_read(&coordinator.cluster, replica, group, budget.deadline, request).await?
        } else {
            let hedge = if R::KIND == RequestKind::Lookup {
                &coordinator.lookup_hedge
            } else {
                &coordinator.search_hedge
            };
            send_to_replica(&coordinator.cluster, hedge, group, budget, request).await?
        };
        self.context.reserve_memory_for(&response)?;
        Ok(response)
    }

    /// Sends `request` to every group that owns slots. Each attempt takes the slot ranges of all groups from one
    /// version of the cluster map, so that each image is covered by exactly one response.
    pub(crate) async fn scatter<R: ScatterRequest>(
        self,
        request: &R,
        allow_partial: bool,
    ) -> Result<GroupResults<R::Response>, ApiError> {
        let deadline = self.context.deadline;
        let skipped = self.context.skipped_groups.as_deref().filter(|_| allow_partial);
        let send = |map: Arc<ClusterMap>| async move {
            let mut groups: Vec<_> = map.groups.values().filter(|group| !group.slots.is_empty()).collect();
            let known_failures = skipped.map_or_else(Vec::new, |skipped| skipped.remove_from(&mut groups));
            // A budget limits how long a group's request is retried. If partial results are allowed, the budgets are
            // linked, so that retries to an unavailable group stop soon after all other groups have responded.
            let budgets = if allow_partial {
                RetryBudget::shared(deadline, groups.len())
            } else {
                groups.iter().map(|_| RetryBudget::independent(deadline)).collect()
            };
            let map = &map;
            let node_batches = node_batch::group_by_node(self, map, groups.into_iter().zip(budgets));
            let pending_reads = node_batches
                .into_iter()
                .map(|(node, groups)| self.query_node(map, node, groups, request));
            // If slots have moved, fail without waiting for the other groups, because all of them are queried again.
            let mut results: Vec<_> = try_join_all(pending_reads).await?.into_iter().flatten().collect();
            if let Some(skipped) = skipped {
                skipped.record_unresponsive(&results);
            }
            results.extend(known_failures.into_iter().map(|(group, error)| (group, Err(error))));
            results.sort_by_key(|(group, _)| *group);
            Ok(results)
        };
        moves::retry_if_moved(self.context, self.read_consistency.min_epoch(), send).await
    }

    /// Sends a read that prepares a search to every group that owns slots, and returns the responses.
    ///
    /// # Errors
    /// Fails like [`Self::scatter_or_fail`], unless the request accepts partial results.
    pub(crate) async fn scatter_auxiliary<R: ScatterRequest>(self, request: &R) -> Result<Vec<R::Response>, ApiError> {
        let Some(skipped) = self.context.skipped_groups.as_deref() else {
            return self.scatter_or_fail(request).await;
        };

        // An unresponsive group must leave time for the retrieval.
        let allow_partial = true;
        let deadline = self.context.deadline;
        let timeout = fan_out_timeout(deadline.remaining() / 3, allow_partial);
        let reader = GroupReader {
            context: &self.context.with_deadline(deadline.capped_at(timeout)),
            ..self
        };
        let mut responses = Vec::new();
        for (group, result) in reader.scatter(request, allow_partial).await? {
            responses.extend(skipped.record(group, result)?);
        }
        Ok(responses)
    }

    /// Sends `request` to every group that owns slots, and returns all responses.
    ///
    /// # Errors
    /// Fails with the error of the first group that fails.
    pub(crate) async fn scatter_or_fail<R: ScatterRequest>(self, request: &R) -> Result<Vec<R::Response>, ApiError> {
        let allow_partial = false;
        let results = self.scatter(request, allow_partial).await?;
        results.into_iter().map(|(_, result)| result).collect()
    }

    /// Sends one batched request to `node`, and then a separate request to each group that its response does not cover.
    async fn query_node<R: ScatterRequest>(
        self,
        map: &ClusterMap,
        node: Option<Arc<NodeClient>>,
        groups: Vec<(&Group, RetryBudget)>,
        request: &R,
    ) -> Result<GroupResults<R::Response>, ApiError> {
        let mut replica = node.as_deref();
        let mut batched_responses = BTreeMap::new();
        if let Some(node) = replica.filter(|_| R::IS_BATCHED && groups.len() > 1) {
            let groups: Vec<_> = groups.iter().map(|(group, _)| *group).collect();
            batched_responses = request.send_batched(self, map, node, &groups).await;
            replica = None;
        }

        let mut results = Vec::new();
        let mut pending_reads = Vec::new();
        for (group, budget) in groups {
            if let Some(response) = batched_responses.remove(&group.group_id) {
                results.push((group.group_id, Ok(response)));
                continue;
            }
            pending_reads.push(async move {
                let read = self.send_to_group(group.group_id, replica, budget, request.for_group(&self, group));
                let result = self.context.deadline.run("the request to a shard group", read).await;
                match result.flatten() {
                    Err(error) if error.reason == Reason::SlotsMoved => Err(error),
                    result => Ok((group.group_id, result)),
                }
            });
        }
        results.extend(try_join_all(pending_reads).await?);
        Ok(results)
    }
}
