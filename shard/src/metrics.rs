//! Events that a shard node counts. [`crate::node`] adds the node's state when metrics are scraped.

omma_common::metrics! {
    REFUSED: Counters = Counters::of(
        "omma_shard_rejected_total",
        "Requests refused because a queue, or the disk, was full.",
        "queue",
        &["encoder", "proposals", "reads", "answers", "unindexed", "disk", "tenant"],
    );
    FSYNC_SECONDS: Histogram =
        Histogram::new("omma_log_fsync_seconds", "Writing and syncing one batch of the Raft log.", SECONDS);
    FSYNC_ENTRIES: Histogram =
        Histogram::new("omma_log_fsync_entries", "Log entries, of all groups, that one fsync made durable.", COUNTS);
    PROPOSAL_SECONDS: Histogram =
        Histogram::new("omma_proposal_seconds", "From a proposal until the leader has applied it.", SECONDS);
    PROPOSALS: Counters =
        Counters::of("omma_proposals_total", "Proposals, by outcome: OK, or Omma's reason.", "outcome", &["OK"]);
    PROPOSALS_OK: Counter = PROPOSALS.with(&["OK"]);
    APPLY_SECONDS: Histogram =
        Histogram::new("omma_apply_seconds", "Applying one chunk of committed entries.", SECONDS);
    APPLIED_ENTRIES: Counter =
        Counter::new("omma_applied_entries_total", "Committed entries applied, including those replayed at a start.");
    REPLAYED_IMAGES: Counter = Counter::new(
        "omma_replayed_images_total",
        "Images newer than their graph's checkpoint, which a start or a snapshot adds to the unindexed images.",
    );
    SEARCH_SECONDS: Histogram =
        Histogram::new("omma_search_seconds", "Searching one group for one query, without waits.", SECONDS);
    CHECKPOINT_SECONDS: Histogram =
        Histogram::new("omma_checkpoint_seconds", "Writing one checkpoint of a graph.", SECONDS);
    REBUILDS: Counter = Counter::new("omma_index_rebuilds_total", "Graphs rebuilt without their tombstones.");
    SNAPSHOTS: Counter = Counter::new("omma_snapshots_installed_total", "Snapshots received and installed.");
    REBUILT: Counter =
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
        Counter::new("omma_recall_queries_total", "Queries answered a second time, exactly, to measure recall.");
    RECALL_EXPECTED: Counter = Counter::new(
        "omma_recall_expected_total",
        "Hits of the exact answers: with omma_recall_found_total, recall is found / expected.",
    );
    RECALL_FOUND: Counter =
        Counter::new("omma_recall_found_total", "Hits of the exact answers that the first answers also had.");
}
