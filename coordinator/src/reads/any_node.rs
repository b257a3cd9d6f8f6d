//! Calls that any shard node can answer, such as the encoding of a query.

use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::stream::FuturesUnordered;
use futures::{StreamExt, TryFutureExt};
use omma_common::error::{ApiError, Reason};
use omma_common::ids::METADATA_GROUP;
use omma_common::retry::Backoff;

use crate::context::Context;
use crate::error::RetryAction;
use crate::node_client::NodeRequest;
use crate::scatter::retry_budget::MAX_RETRY_TIME;

/// If a node serves no such call for this time, another one is asked as well: the first may be frozen. One that serves
/// others only has a queue, and asking all nodes would then make each do the work of all.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(1);

/// Sends `request` to the least busy node, and to another one if that fails or is silent, or if `check` refuses its
/// answer, which it gets with the node's address. `task` is what the node does, for a message.
pub(crate) async fn ask<R: NodeRequest, T>(
    context: &Context,
    task: &str,
    request: R,
    check: impl Fn(&str, R::Response) -> Result<T, ApiError>,
) -> Result<T, ApiError> {
    let cluster = context.cluster();
    let nodes = cluster.preferred_replicas(&*cluster.map().await?, METADATA_GROUP);
    let mut last = ApiError::new(
        Reason::NodeUnreachable,
        format!("no shard node is known that could {task}"),
    );
    let mut untried = nodes.iter();
    let mut tries = FuturesUnordered::new();
    let mut backoff = Backoff::in_cluster();
    let mut until = None;
    loop {
        // At the end of a connection's lifetime, all calls fail until its client has noticed that.
        if untried.len() == 0 && tries.is_empty() && last.reason == Reason::NodeUnreachable {
            let until = *until.get_or_insert_with(|| context.deadline.within(MAX_RETRY_TIME));
            if backoff.sleep(until).await {
                untried = nodes.iter();
            }
        }
        match untried.next() {
            Some(node) => tries.push(node.call(context.deadline, request.clone()).map_ok(move |response| {
                node.tasks_done.fetch_add(1, Ordering::Relaxed);
                (node, response)
            })),
            None if tries.is_empty() => return Err(last),
            None => {}
        }
        let response = match untried.len() {
            // Each try ends by the deadline.
            0 => tries.next().await,
            left => loop {
                let progress = || nodes[nodes.len() - left - 1].tasks_done.load(Ordering::Relaxed);
                let before = progress();
                match tokio::time::timeout(SILENCE_TIMEOUT, tries.next()).await {
                    Err(_) if progress() != before => {}
                    response => break response.unwrap_or_default(),
                }
            },
        };
        match response.map(|response| response.map(|(node, response)| check(&node.address, response))) {
            Some(Ok(Ok(checked))) => return Ok(checked),
            Some(Ok(Err(refused))) => last = refused,
            Some(Err(e)) if e.next == RetryAction::Stop && !concerns_the_node(e.error.reason) => return Err(e.error),
            Some(Err(e)) => last = e.error,
            None => {}
        }
    }
}

/// Whether the error concerns the node, and not the request.
fn concerns_the_node(reason: Reason) -> bool {
    matches!(
        reason,
        Reason::Overloaded | Reason::NoEncoder | Reason::VectorSpaceMismatch | Reason::Internal
    )
}
