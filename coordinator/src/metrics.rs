//! Counters and histograms of a coordinator.

use std::collections::BTreeSet;

use omma_common::limits::MAX_COLLECTIONS;
use parking_lot::Mutex;

/// Counts a request that has ended. An issuer of tokens may invent any number of tenants, so the later ones count as none.
pub(crate) fn count_request(tenant: Option<&str>, outcome: &str) {
    static KNOWN: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());
    let has_series = |tenant: &&str| {
        let mut known = KNOWN.lock();
        known.contains(*tenant) || known.len() < MAX_COLLECTIONS && known.insert((*tenant).to_owned())
    };
    TENANT_REQUESTS
        .with(&[tenant.filter(has_series).unwrap_or_default(), outcome])
        .inc();
}

omma_common::metrics! {
    /// By resource: requests, memory.
    REFUSED: Counters = Counters::of(
        "omma_coordinator_rejected_total",
        "Requests refused because their client had its share of the requests that are served at once, or of the memory for them.",
        "queue",
        &["requests", "memory"],
    );
    /// See [`count_request`].
    TENANT_REQUESTS: Counters = Counters::new(
        "omma_tenant_requests_total",
        "Requests by the tenant that their credentials name, and by outcome: OK, or Omma's reason.",
        &["tenant", "outcome"],
    );
    /// Calls to a second replica because the first one was slow.
    HEDGES: Counter =
        Counter::new("omma_hedged_requests_total", "Calls to a second replica because the first one was slow.");
    /// Answers without some shard groups.
    PARTIAL: Counter =
        Counter::new("omma_partial_searches_total", "Searches that some shard groups did not answer in time.");
    /// An event counts for each of its readers.
    EVENTS_DELIVERED: Counter = Counter::new("omma_events_delivered_total", "Events of subscriptions that readers have got.");
    /// By stage: encode, fan_out, merge.
    STAGE_SECONDS: Histograms = Histograms::new(
        "omma_search_stage_seconds",
        "Parts of a search: encode (the picture), fan_out (all groups), merge (their answers).",
        &["stage"],
        SECONDS,
    );
    /// The stage `encode`.
    ENCODE_SECONDS: Histogram = STAGE_SECONDS.with(&["encode"]);
    /// The stage `fan_out`.
    FAN_OUT_SECONDS: Histogram = STAGE_SECONDS.with(&["fan_out"]);
    /// The stage `merge`.
    MERGE_SECONDS: Histogram = STAGE_SECONDS.with(&["merge"]);
}
