//! The counters and histograms of a shard node. [`crate::node`] adds gauges when the metrics are scraped.

omma_server::metrics! {
    REJECTED: Counters = Counters::with_label(
        "omma_shard_rejected_total",
        "Requests rejected because a queue, or the disk, was full.",
        "queue",
        &["encoder", "proposals", "reads", "responses", "unindexed", "disk", "tenant"],
    );
    FSYNC_SECONDS: Histogram =
        Histogram::new("omma_log_fsync_seconds", "Time to write and sync one batch of the Raft log.", DURATION_BUCKETS);
    FSYNC_ENTRIES: Histogram =
        Histogram::new("omma_log_fsync_entries", "Log entries, of all groups, that one fsync made durable.", COUNT_BUCKETS);
    PROPOSAL_SECONDS: Histogram =
        Histogram::new("omma_proposal_seconds", "Time from a proposal until the leader has applied it.", DURATION_BUCKETS);
    PROPOSALS: Counters =
        Counters::with_label("omma_proposals_total", "Proposals by outcome: OK, or the error reason.", "outcome", &["OK"]);
    PROPOSALS_OK: Counter = PROPOSALS.with(&["OK"]);
    APPLY_SECONDS: Histogram =
        Histogram::new("omma_apply_seconds", "Time to apply one chunk of committed entries.", DURATION_BUCKETS);
    APPLIED_ENTRIES: Counter =
        Counter::new("omma_applied_entries_total", "Committed entries applied, including those replayed at startup.");
    REPLAYED_IMAGES: Counter = Counter::new(
        "omma_replayed_images_total",
        "Images that no checkpoint covers, queued for indexing after a restart or a snapshot installation.",
    );
    SEARCH_SECONDS: Histogram =
        Histogram::new("omma_search_seconds", "Time to run one query on one group, excluding queuing.", DURATION_BUCKETS);
    COMPARED_VECTORS: Counter =
        Counter::new("omma_search_compared_vectors_total", "Quantized vectors that approximate searches have scored.");
    RESCORED_IMAGES: Counter =
        Counter::new("omma_search_rescored_images_total", "Stored embeddings that approximate searches have read.");
    CHECKPOINT_SECONDS: Histogram =
        Histogram::new("omma_checkpoint_seconds", "Time to write one index checkpoint.", DURATION_BUCKETS);
    REBUILDS: Counter = Counter::new("omma_index_rebuilds_total", "Merges and rebuilds of vector index segments.");
    SNAPSHOTS: Counter = Counter::new("omma_snapshots_installed_total", "Snapshots received and installed.");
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
