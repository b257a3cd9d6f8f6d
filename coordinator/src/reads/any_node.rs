//! Sends requests that any shard node can serve, such as encoding a query.

use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::stream::FuturesUnordered;
use futures::{StreamExt, TryFutureExt};
use omma_common::error::{ApiError, Reason};
use omma_common::ids::METADATA_GROUP;
use omma_common::retry::Backoff;
use omma_nodes::error::RetryAction;
use omma_nodes::node_client::NodeRequest;
use omma_nodes::scatter::retry_budget::MAX_RETRY_TIME;

use crate::context::Context;

/// If a node completes no request from this module for this long, it may be frozen, and the next node is tried as well.
/// A node that still completes other requests is merely busy, and hedging would only multiply the load.
const STALL_TIMEOUT: Duration = Duration::from_secs(1);

/// Sends `request` to the least busy node. Tries another node if the first node fails or stalls, or if `check` rejects
/// its response. `check` also receives the node's address.
///
/// `task` is a verb phrase that describes the request in error messages, such as "encode the text".
pub(crate) fn send<R: NodeRequest, T>(
    context: &Context,
    task: &str,
    request: R,
    check: impl Fn(&str, R::Response) -> Result<T, ApiError>,
) -> impl Future<Output = Result<T, ApiError>> {
    send_with_stall_timeout(context, task, request, STALL_TIMEOUT, check)
}

/// Like [`send`], for a request that can take longer than [`STALL_TIMEOUT`] on a healthy node.
pub(crate) async fn send_with_stall_timeout<R: NodeRequest, T>(
    context: &Context,
    task: &str,
    request: R,
    stall_timeout: Duration,
    check: impl Fn(&str, R::Response) -> Result<T, ApiError>,
) -> Result<T, ApiError> {
    let cluster = context.cluster();
    // The candidates are the nodes that replicate the cluster metadata: healthy nodes first, then by ascending load.
    let nodes = cluster.preferred_replicas(&*cluster.map().await?, METADATA_GROUP);
    let mut last_error = ApiError::new(
        Reason::NodeUnreachable,
        format!("no shard node is known that could {task}"),
    );
    let mut untried_nodes = nodes.iter();
    let mut attempts = FuturesUnordered::new();
    let mut backoff = Backoff::for_internal_rpcs();
    let mut retry_deadline = None;

    loop {
        // If all nodes have been tried and the last was unreachable, back off and try them all again. The outage may be
        // brief: a connection is closed when it reaches its maximum age, and requests fail until it is reestablished.
        if untried_nodes.len() == 0 && attempts.is_empty() && last_error.reason == Reason::NodeUnreachable {
            let retry_deadline = *retry_deadline.get_or_insert_with(|| context.deadline.capped_at(MAX_RETRY_TIME));
            if backoff.sleep(retry_deadline).await {
                untried_nodes = nodes.iter();
            }
        }
        match untried_nodes.next() {
            Some(node) => attempts.push(node.send(context.deadline, request.clone()).map_ok(move |response| {
                node.completed_any_node_requests.fetch_add(1, Ordering::Relaxed);
                (node, response)
            })),
            None if attempts.is_empty() => return Err(last_error),
            None => {}
        }

        // Wait for an attempt to finish. The outcome is `None` if the most recently tried node has stalled.
        let outcome = match untried_nodes.len() {
            // There is no other node to fall back to, so just wait. Every attempt ends at the request's deadline.
            0 => attempts.next().await,
            untried_count => loop {
                let last_tried_node = &nodes[nodes.len() - untried_count - 1];
                let completed_count = || last_tried_node.completed_any_node_requests.load(Ordering::Relaxed);
                let previous_count = completed_count();
                match tokio::time::timeout(stall_timeout, attempts.next()).await {
                    Ok(outcome) => break outcome,
                    // The node has completed other requests, so it is busy rather than frozen. Keep waiting.
                    Err(_) if completed_count() != previous_count => {}
                    Err(_) => break None,
                }
            },
        };

        match outcome {
            Some(Ok((node, response))) => match check(&node.address, response) {
                Ok(output) => return Ok(output),
                Err(error) => last_error = error,
            },
            Some(Err(failure)) if failure.retry == RetryAction::Stop && !is_node_specific(failure.error.reason) => {
                return Err(failure.error);
            }
            Some(Err(failure)) => last_error = failure.error,
            None => {}
        }
    }
}

/// Returns whether an error is caused by the node rather than the request, so that another node may succeed.
fn is_node_specific(reason: Reason) -> bool {
    matches!(
        reason,
        Reason::Overloaded | Reason::NoEncoder | Reason::VectorSpaceMismatch | Reason::Internal
    )
}
