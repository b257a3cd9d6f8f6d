//! Counters of the requests to shard nodes.

omma_server::metrics! {
    /// Hedged requests.
    HEDGED_REQUESTS: Counter =
        Counter::new("omma_hedged_requests_total", "Requests sent to a second replica because the first was slow.");
}
