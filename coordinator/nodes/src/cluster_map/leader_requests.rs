//! Sends requests to the leader of a Raft group, and updates the cached leader when a request fails.
//!
//! Retries happen in rounds. If a follower redirects the request with a leader hint, the request is retried at once,
//! but only once per round. After any other transient failure, the cluster map is refreshed, and a new round begins
//! after a backoff. This continues until the deadline.

use std::sync::Arc;

use omma_common::deadline::Deadline;
use omma_common::error::{ApiError, Reason};
use omma_common::ids::{GroupId, METADATA_GROUP, NodeId};
use omma_common::retry::Backoff;

use super::leaders::{Leader, Leaders, next_node};
use super::{ClusterCache, ClusterMap};
use crate::error::{NodeRequestError, RetryAction, SLOTS_MOVED_KEY, group_removed_error, is_transient};
use crate::node_client::{NodeClient, NodeRequest, RequestKind};

/// The state that a request keeps between attempts.
#[derive(Debug, Default)]
struct RetryState {
    /// The nodes to skip in this round.
    failed_nodes: Vec<NodeId>,
    /// Whether a leader hint has been followed in this round.
    followed_hint: bool,
    /// Whether any attempt may have been applied.
    maybe_applied: bool,
    last_error: Option<NodeRequestError>,
}

/// How to proceed after a failed attempt.
#[derive(Debug, PartialEq, Eq)]
enum RetryStep {
    /// Retry immediately at the node that a leader hint points to.
    RetryNow,
    /// Refresh the cluster map, back off, and retry.
    RetryLater,
    /// Return the error.
    Fail,
}

impl RetryState {
    /// Records a failed attempt at `node`, updates the cached leader, and returns the next step.
    fn record_failure(
        &mut self,
        node: NodeId,
        error: NodeRequestError,
        cluster: &ClusterCache,
        group: GroupId,
    ) -> RetryStep {
        let step = match &error.retry {
            RetryAction::Stop | RetryAction::RefreshMap => RetryStep::Fail,
            RetryAction::Leader(Some(leader)) if leader.node_id != node && !self.followed_hint => {
                self.followed_hint = true;
                self.failed_nodes.retain(|id| *id != leader.node_id);
                cluster
                    .leaders
                    .send_modify(|leaders| leaders.set_leader_hint(group, leader));
                RetryStep::RetryNow
            }
            RetryAction::Leader(_) | RetryAction::OtherReplica | RetryAction::OutcomeUnknown => {
                cluster
                    .leaders
                    .send_modify(|leaders| leaders.invalidate_leader(group, node));
                RetryStep::RetryLater
            }
        };

        self.maybe_applied |= error.retry == RetryAction::OutcomeUnknown;
        self.failed_nodes.push(node);
        self.last_error = Some(error);
        step
    }

    /// Starts a new round, in which all nodes are eligible again. The node that failed last is skipped, unless it is
    /// the only replica.
    fn begin_round(&mut self, replicas: &[NodeId]) {
        self.followed_hint = false;
        let last_failed_node = self.failed_nodes.pop();
        self.failed_nodes.clear();
        if let Some(node) = last_failed_node
            && replicas.iter().any(|replica| *replica != node)
        {
            self.failed_nodes.push(node);
        }
    }

    /// Returns the error to report after the last attempt.
    fn into_error(self, group: GroupId, kind: RequestKind) -> ApiError {
        let maybe_written = self.maybe_applied && kind == RequestKind::Write;
        let mut slots_moved = false;
        let mut cause = "no replica is known".to_owned();
        if let Some(NodeRequestError { retry, error }) = self.last_error {
            let is_final = matches!(retry, RetryAction::RefreshMap | RetryAction::Stop);
            // A transient error only says that the last attempt had no effect. If an earlier attempt may have been
            // applied, returning that error would wrongly tell the client that nothing was written.
            let would_hide_write = maybe_written && is_transient(&error);
            if is_final && !would_hide_write {
                return error;
            }
            slots_moved = error.reason == Reason::SlotsMoved;
            cause = error.message;
        }

        let (reason, outcome) = if maybe_written {
            (Reason::OutcomeUnknown, "may or may not have taken effect")
        } else {
            (Reason::GroupUnavailable, "could not be served")
        };
        let message = if group == METADATA_GROUP {
            format!("the request to the metadata group {outcome}: {cause}")
        } else {
            format!("the request to shard group {group} {outcome}: {cause}")
        };
        let error = ApiError::new(reason, message).with_metadata("group_id", group);
        // If resharding has moved the images to another group, tell the caller to retry with a newer cluster map.
        if slots_moved {
            error.with_metadata(SLOTS_MOVED_KEY, true)
        } else {
            error
        }
    }
}

/// Sends `request` to the leader of `group`. Retries until it succeeds, fails permanently, runs out of time, or
/// finds that resharding has moved the request's hash slots (partitions of the image IDs) to another group.
///
/// Attempts with an unknown outcome are retried too, so a write must have a request ID.
///
/// # Errors
/// Returns the error that ended the retries.
pub async fn send_to_leader<R: NodeRequest>(
    cluster: &ClusterCache,
    group: GroupId,
    deadline: Deadline,
    request: R,
) -> Result<R::Response, ApiError> {
    let mut retry_state = RetryState::default();
    let mut backoff = Backoff::for_internal_rpcs();
    loop {
        let map = cluster.map().await?;
        let replicas = map.replicas(group);
        if replicas.is_empty() {
            retry_state.last_error = Some(group_removed_error(group).into());
            return Err(retry_state.into_error(group, R::KIND));
        }

        let leader = cluster.leaders.borrow().get(group);
        let mut step = RetryStep::RetryLater;
        if let Some(node) = next_node(leader.node_id, replicas, &retry_state.failed_nodes) {
            let result = match client_for_node(cluster, &map, node, &leader) {
                // An unresponsive leader delays the request only until a new one is elected.
                Ok(client) => tokio::select! {
                    biased;
                    result = client.send(deadline, map.prepare_request(&request)) => result,
                    error = wait_for_new_leader(cluster, group, node, leader.term) => Err(error.into()),
                },
                Err(error) => Err(error.into()),
            };
            match result {
                Ok(response) => return Ok(response),
                Err(error) => step = retry_state.record_failure(node, error, cluster, group),
            }
        }

        // `wait_for_new_map` returns false if there is no time left to retry.
        if step == RetryStep::RetryLater && cluster.wait_for_new_map(&mut backoff, deadline).await {
            retry_state.begin_round(replicas);
        } else if step != RetryStep::RetryNow {
            return Err(retry_state.into_error(group, R::KIND));
        }
    }
}

/// Returns the client for `node`. A leader hint may provide an address that is not in the cluster map yet.
///
/// # Errors
/// Fails if the node's address is unknown or invalid.
fn client_for_node(
    cluster: &ClusterCache,
    map: &ClusterMap,
    node: NodeId,
    leader: &Leader,
) -> Result<Arc<NodeClient>, ApiError> {
    let hinted_address = if leader.node_id == Some(node) {
        leader.address.as_deref()
    } else {
        None
    };
    let unknown_address = || {
        ApiError::new(
            Reason::NodeUnreachable,
            format!("the address of node {node} is not known"),
        )
    };
    cluster
        .nodes
        .get(map.address(node).or(hinted_address).ok_or_else(unknown_address)?)
}

/// Waits until a node other than `node` leads `group` in a term after `term`, and returns the error for the abandoned
/// request.
async fn wait_for_new_leader(cluster: &ClusterCache, group: GroupId, node: NodeId, term: u64) -> ApiError {
    let is_replaced = |leaders: &Leaders| {
        let leader = leaders.get(group);
        leader.term > term && leader.node_id.is_some_and(|id| id != node)
    };
    // `wait_for` only fails if the channel's sender is dropped, but `cluster` owns the sender and outlives this call.
    drop(cluster.leaders.subscribe().wait_for(is_replaced).await);
    ApiError::new(
        Reason::OutcomeUnknown,
        format!("node {node} did not respond before another leader was elected"),
    )
}

#[cfg(test)]
mod tests;
