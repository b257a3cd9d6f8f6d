//! A tower layer that records metrics and traces for each RPC ([`RpcLayer`]), connections to shard nodes
//! ([`PeerDialer`]), and a transport for clients in the same process ([`InProcessChannel`]).

mod call;
mod dialer;
mod in_process;
mod layer;
mod spans;

pub use dialer::PeerDialer;
pub use in_process::InProcessChannel;
pub use layer::{RpcLayer, TracePolicy};
pub use spans::client_span;

crate::metrics! {
    REQUESTS: Counters =
        Counters::new("omma_rpc_requests_total", "Finished calls, including streams, by gRPC code.", &["rpc", "code"]);
    ERRORS: Counters =
        Counters::new("omma_rpc_errors_total", "Failed calls, by Omma's reason, or NONE.", &["rpc", "reason"]);
    IN_FLIGHT: Gauges = Gauges::new("omma_rpc_in_flight", "Running calls, including streams.", &["rpc"]);
    DURATION: Histograms = Histograms::new(
        "omma_rpc_duration_seconds",
        "Time from a call's arrival to the end of its response.",
        &["rpc"],
        DURATION_BUCKETS,
    );
}

/// Returns the latency histogram, in seconds, of each RPC that this process has served. The label is the method name,
/// such as `omma.v1.SearchService/Search`.
pub fn latency_histograms() -> Vec<Distribution> {
    DURATION.distributions()
}
