//! Retries requests during resharding, which moves hash slots between shard groups. A group rejects requests for slots
//! that it no longer owns. These requests are then sent again with a newer cluster map.
//!
//! Each image ID hashes to a slot, and the cluster map assigns the slots to groups. The map's epoch is a version number
//! that increases when nodes or groups change. A round is one attempt to send all pending requests with the same map.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;

use omma_common::error::ApiError;
use omma_common::ids::GroupId;
use omma_common::retry::Backoff;
use omma_nodes::cluster_map::ClusterMap;

use super::is_slots_moved_error;
use crate::context::Context;

/// The `min_epoch` of a request that any version of the cluster map can route.
pub(crate) const ANY_EPOCH: u64 = 0;

/// The results of one round, in which all requests were routed with the same cluster map.
pub(crate) struct Round<A> {
    pub(crate) results: A,
    /// The epoch of the cluster map.
    pub(crate) epoch: u64,
    /// Whether some requests failed because slots have moved, and there is time to retry them.
    pub(crate) should_retry: bool,
}

/// Results that can contain a `SLOTS_MOVED` error.
pub(crate) trait RoundResults {
    fn has_moved_slots(&self) -> bool;
}

impl<T> RoundResults for Result<T, ApiError> {
    fn has_moved_slots(&self) -> bool {
        self.as_ref().is_err_and(is_slots_moved_error)
    }
}

impl<Request, T> RoundResults for Vec<(Request, Result<T, ApiError>)> {
    fn has_moved_slots(&self) -> bool {
        self.iter().any(|(_, result)| result.has_moved_slots())
    }
}

/// Sends work to shard groups in rounds, until no part of it has to be retried because of a slot move.
///
/// Each round calls `send` with `pending_work` and a cluster map whose epoch is at least `min_epoch`. If slots have
/// moved, the map is refreshed. `handle_round` then either breaks with the final result, or continues with the
/// remaining work. It may only continue if [`Round::should_retry`] is set.
pub(crate) async fn follow_moves<Pending, T, F: Future<Output: RoundResults>>(
    context: &Context,
    min_epoch: u64,
    mut pending_work: Pending,
    send: impl Fn(Arc<ClusterMap>, Pending) -> F,
    mut handle_round: impl FnMut(Round<F::Output>) -> ControlFlow<Result<T, ApiError>, Pending>,
) -> Result<T, ApiError> {
    let mut backoff = Backoff::for_internal_rpcs();
    loop {
        let map = context
            .cluster()
            .map_with_min_epoch(min_epoch, context.deadline)
            .await?;
        let epoch = map.epoch;
        let results = send(map, pending_work).await;
        let should_retry =
            results.has_moved_slots() && context.cluster().wait_for_new_map(&mut backoff, context.deadline).await;
        match handle_round(Round {
            results,
            epoch,
            should_retry,
        }) {
            ControlFlow::Continue(remaining_work) => pending_work = remaining_work,
            ControlFlow::Break(result) => return result,
        }
    }
}

/// Calls `send` again with a newer cluster map for as long as it fails because slots have moved.
pub(crate) fn retry_if_moved<T, F: Future<Output = Result<T, ApiError>>>(
    context: &Context,
    min_epoch: u64,
    send: impl Fn(Arc<ClusterMap>) -> F,
) -> impl Future<Output = Result<T, ApiError>> {
    let handle_round = |round: Round<Result<T, ApiError>>| {
        if round.should_retry {
            ControlFlow::Continue(())
        } else {
            ControlFlow::Break(round.results)
        }
    };
    follow_moves(context, min_epoch, (), move |map, ()| send(map), handle_round)
}

/// Partitions `items` by the shard group that owns their image ID.
pub(crate) fn partition_by_group<T>(map: &ClusterMap, items: Vec<T>, id: fn(&T) -> &str) -> BTreeMap<GroupId, Vec<T>> {
    let mut groups = BTreeMap::<_, Vec<T>>::new();
    for item in items {
        groups.entry(map.group_for_image(id(&item))).or_default().push(item);
    }
    groups
}
