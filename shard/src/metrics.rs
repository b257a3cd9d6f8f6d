//! The counters and histograms of a shard node. [`crate::node`] adds gauges when the metrics are scraped.

use omma_common::error::Reason;
use omma_raft::group::GroupError;

omma_server::metrics! {
    REJECTED: Counters = Counters::with_label(
        "omma_shard_rejected_total",
        "Requests rejected because a queue, or the disk, was full.",
        "queue",
        &["encoder", "proposals", "reads", "responses", "unindexed", "disk", "tenant"],
    );
    SEARCH_SECONDS: Histogram =
        Histogram::new("omma_search_seconds", "Time to run one query on one group, excluding queuing.", DURATION_BUCKETS);
    REPLICAS_REBUILT: Counter =
        Counter::new("omma_replicas_rebuilt_total", "Damaged replicas that were discarded and rebuilt from others.");
    DIGESTS_COMPARED: Counters = Counters::new(
        "omma_digests_compared_total",
        "Digests of two replicas compared at the same applied index, by their group's leader.",
        &["group", "peer"],
    );
    DIGEST_MISMATCHES: Counters = Counters::new(
        "omma_digest_mismatches_total",
        "Comparisons that found two replicas to differ.",
        &["group", "peer"],
    );
    RECALL_QUERIES: Counter =
        Counter::new("omma_recall_queries_total", "Queries repeated with an exact search to measure recall.");
    RECALL_EXPECTED: Counter = Counter::new(
        "omma_recall_expected_total",
        "Hits of the exact searches. Recall is omma_recall_found_total divided by this.",
    );
    RECALL_FOUND: Counter =
        Counter::new("omma_recall_found_total", "Hits of the exact searches that the original searches also found.");
}

/// Counts a failed proposal in [`REJECTED`] if the proposal queue of its group was full.
pub(crate) fn count_rejected_proposal(error: &GroupError) {
    if error.reason() == Reason::Overloaded {
        REJECTED.with(&["proposals"]).inc();
    }
}
