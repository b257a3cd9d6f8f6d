//! Adds the stages of a proposal to its distributed trace: append, queueing, fsync, commit and apply.
//!
//! The fsync and the apply are performed for whole batches, so the same intervals appear in the trace of every proposal
//! in a batch.

use std::sync::{Arc, OnceLock};
use std::time::Instant;

use omma_common::telemetry::ParentSpan;

use crate::log::queue::FlushStats;

/// The trace context that accompanies a command through Raft, within this process only. It is empty, and all methods do
/// nothing, unless the request's trace is being recorded.
#[derive(Debug, Clone, Default)]
pub(super) struct ProposalTrace(Option<Arc<RecordedTrace>>);

#[derive(Debug)]
struct RecordedTrace {
    /// The span to which the intervals are added.
    parent: ParentSpan,
    proposed_at: Instant,
    /// When the entry became durable in this replica's log.
    durable_at: OnceLock<Instant>,
}

/// All traces compare equal, so that they do not affect the comparison of commands.
impl PartialEq for ProposalTrace {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for ProposalTrace {}

impl ProposalTrace {
    /// Starts the trace of a proposal that is made now, in the current span.
    pub(super) fn from_current_span() -> Self {
        let parent = ParentSpan::current();
        if !parent.is_sampled() {
            return Self(None);
        }

        Self(Some(Arc::new(RecordedTrace {
            parent,
            proposed_at: Instant::now(),
            durable_at: OnceLock::new(),
        })))
    }

    pub(super) fn is_recorded(&self) -> bool {
        self.0.is_some()
    }

    /// Records that the entry was queued for the log writer at `queued_at`, and was made durable by `flush`.
    pub(super) fn record_flush(&self, queued_at: Instant, flush: FlushStats) {
        let Some(trace) = &self.0 else { return };
        let parent = &trace.parent;

        parent.record_child("raft append", trace.proposed_at, queued_at, &[]);
        parent.record_child("log queue", queued_at, flush.started_at, &[]);
        let attributes = [("entries", flush.entry_count as i64)];
        parent.record_child("log fsync", flush.started_at, flush.finished_at, &attributes);

        // An entry is flushed only once, so this cannot fail.
        let _ = trace.durable_at.set(flush.finished_at);
    }

    /// Records that the command was applied between `started_at` and `finished_at`, in a batch of `entry_count`
    /// entries.
    pub(super) fn record_apply(&self, started_at: Instant, finished_at: Instant, entry_count: usize) {
        let Some(trace) = &self.0 else { return };
        let parent = &trace.parent;

        // The commit span starts at the local fsync. Omit it if that fsync has not finished, which is possible because
        // the followers alone can form the quorum that commits the entry.
        if let Some(durable_at) = trace.durable_at.get() {
            parent.record_child("raft commit", *durable_at, started_at, &[]);
        }
        parent.record_child("apply", started_at, finished_at, &[("entries", entry_count as i64)]);
    }
}
