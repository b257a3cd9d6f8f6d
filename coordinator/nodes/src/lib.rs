//! The coordinator's client for the shard nodes. This crate owns the cached cluster map, the connections to nodes, the
//! choice of a leader or replica for each request, and hedging and retries. It knows nothing about the callers of the
//! public API. It may use the protocol crates and the crates in `common`.

#![forbid(unsafe_code)]

pub mod cluster_map;
pub mod error;
mod metrics;
pub mod node_client;
pub mod node_latency;
mod recent_reads;
pub mod scatter;

/// Registers this crate's metrics, so that they are exported before their first event.
pub fn init_metrics() {
    metrics::init();
}
