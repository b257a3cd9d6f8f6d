//! The counters and histograms of Raft groups and their log.

omma_server::metrics! {
    FSYNC_SECONDS: Histogram =
        Histogram::new("omma_log_fsync_seconds", "Time to write and sync one batch of the Raft log.", DURATION_BUCKETS);
    FSYNC_ENTRIES: Histogram = Histogram::new(
        "omma_log_fsync_entries",
        "Log entries, of all groups, that one fsync made durable.",
        COUNT_BUCKETS,
    );
    PROPOSAL_SECONDS: Histogram = Histogram::new(
        "omma_proposal_seconds",
        "Time from a proposal until the leader has applied it.",
        DURATION_BUCKETS,
    );
    PROPOSALS: Counters = Counters::with_label(
        "omma_proposals_total",
        "Proposals by outcome: OK, or the error reason.",
        "outcome",
        &["OK"],
    );
    PROPOSALS_OK: Counter = PROPOSALS.with(&["OK"]);
    APPLY_SECONDS: Histogram =
        Histogram::new("omma_apply_seconds", "Time to apply one chunk of committed entries.", DURATION_BUCKETS);
    APPLIED_ENTRIES: Counter =
        Counter::new("omma_applied_entries_total", "Committed entries applied, including those replayed at startup.");
    SNAPSHOTS: Counter = Counter::new("omma_snapshots_installed_total", "Snapshots received and installed.");
    SNAPSHOT_SENT_BYTES: Counter =
        Counter::new("omma_snapshot_sent_bytes_total", "Bytes of snapshots and their indexes sent to other replicas.");
}

/// Returns how many entries the replicas of this process have applied.
pub fn applied_entry_count() -> u64 {
    APPLIED_ENTRIES.get()
}
