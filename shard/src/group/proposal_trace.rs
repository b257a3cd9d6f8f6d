//! Traces a proposal through the log. What is measured for a whole batch appears in the trace of each proposal.

use std::sync::{Arc, OnceLock};
use std::time::Instant;

use omma_common::telemetry::TracePoint;

use crate::log::queue::FlushStats;

/// Accompanies a command through Raft, in this process only. Empty if the trace is not recorded.
#[derive(Debug, Clone, Default)]
pub(super) struct ProposalTrace(Option<Arc<Inner>>);

#[derive(Debug)]
struct Inner {
    point: TracePoint,
    proposed: Instant,
    durable: OnceLock<Instant>,
}

/// The trace is not part of a command's value.
impl PartialEq for ProposalTrace {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for ProposalTrace {}

impl ProposalTrace {
    /// For a proposal of the current span.
    pub(super) fn here() -> Self {
        let point = TracePoint::here();
        let recorded = point.is_recorded();
        let inner = || {
            Arc::new(Inner {
                point,
                proposed: Instant::now(),
                durable: OnceLock::new(),
            })
        };
        Self(recorded.then(inner))
    }

    pub(super) fn is_recorded(&self) -> bool {
        self.0.is_some()
    }

    /// The entry was given to the log at `appended` and is now on disk.
    pub(super) fn flushed(&self, appended: Instant, flush: FlushStats) {
        let Some(inner) = &self.0 else { return };
        inner.point.interval("raft append", inner.proposed, appended, &[]);
        inner.point.interval("log queue", appended, flush.started_at, &[]);
        inner.point.interval(
            "log fsync",
            flush.started_at,
            flush.finished_at,
            &[("entries", flush.entry_count as i64)],
        );
        // An entry is flushed only once.
        let _ = inner.durable.set(flush.finished_at);
    }

    /// The command was applied in a chunk of `entries`.
    pub(super) fn applied(&self, begun: Instant, done: Instant, entries: usize) {
        let Some(inner) = &self.0 else { return };
        // The other replicas may have been faster than this replica's own disk.
        if let Some(durable) = inner.durable.get() {
            inner.point.interval("raft commit", *durable, begun, &[]);
        }
        inner
            .point
            .interval("apply", begun, done, &[("entries", entries as i64)]);
    }
}
