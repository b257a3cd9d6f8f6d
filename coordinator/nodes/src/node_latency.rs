//! Tracks how long one query has waited for shard nodes, for the slow-query log.
//!
//! The tracker is a task-local, so that it covers retries and hedged requests without being passed to each of them.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

tokio::task_local! {
    /// The tracker of the query that the current task serves.
    pub static NODE_LATENCY: Arc<Mutex<NodeLatency>>;
}

/// The requests that one query has sent to shard nodes.
#[derive(Debug, Default)]
pub struct NodeLatency {
    /// The number of requests.
    pub request_count: u64,
    /// The request that took longest.
    pub slowest: Option<TimedRequest>,
}

/// A request to a shard node that has completed or was abandoned.
#[derive(Debug)]
pub struct TimedRequest {
    /// The node's `host:port`.
    pub address: String,
    /// The RPC's name.
    pub rpc: &'static str,
    /// How long the coordinator waited.
    pub latency: Duration,
}

/// Adds a request to the current query's tracker. Does nothing outside a query.
pub fn record(address: &str, rpc: &'static str, latency: Duration) {
    let _ = NODE_LATENCY.try_with(|tracker| {
        let mut tracker = tracker.lock();
        tracker.request_count += 1;
        if tracker.slowest.as_ref().is_none_or(|slowest| latency > slowest.latency) {
            tracker.slowest = Some(TimedRequest {
                address: address.to_owned(),
                rpc,
                latency,
            });
        }
    });
}
