//! Counts, times and traces each call of a server, as a tower layer. [`InProcess`] connects callers in the same process.

mod call;
mod in_process;
mod layer;

pub use in_process::InProcess;
pub use layer::{RpcLayer, Traces};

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
        SECONDS,
    );
}

/// The durations in seconds of the calls that this process has served, by RPC, such as `omma.v1.SearchService/Search`.
pub fn durations() -> Vec<Distribution> {
    DURATION.distributions()
}
