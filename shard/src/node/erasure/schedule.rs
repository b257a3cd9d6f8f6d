//! Decides when a node erases deleted data. This module performs no I/O.

use std::time::Duration;

use omma_common::ids::NodeId;
use omma_proto_internal::v1::{CompletedErasure, Metadata};
use tokio::time::Instant;

/// Each node shortens the interval by up to a tenth, so that the replicas of a group are not all busy at once.
const MAX_JITTER: f64 = 0.1;
/// After an erasure, purges wait for this many times its duration. Tenants can purge at will, but they cannot keep the
/// node erasing for more than a tenth of the time.
const PURGE_PAUSE_RATIO: u32 = 9;
/// The wait after a failure doubles from the first to the second of these.
const MIN_RETRY_WAIT: Duration = Duration::from_secs(2);
const MAX_RETRY_WAIT: Duration = Duration::from_secs(600);

/// Why an erasure is due.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Reason {
    Requested,
    Purge,
    Interval,
}

pub(super) struct Schedule {
    interval: Duration,
    purge_pause_end: Instant,
    failure: Option<Failure>,
}

/// The last attempt, if it has failed.
struct Failure {
    wait: Duration,
    wait_end: Instant,
    /// The latest request of a client at the time. A new one ends the wait.
    manual_erasure_id: u64,
}

impl Schedule {
    pub(super) fn new(interval: Duration, node_id: NodeId, now: Instant) -> Self {
        // Node IDs are random.
        let jitter = MAX_JITTER * (node_id % 1000) as f64 / 1000.0;
        Self {
            interval: interval.mul_f64(1.0 - jitter),
            purge_pause_end: now,
            failure: None,
        }
    }

    /// Returns why an erasure is due, if one is. `now_micros` is the wall clock, which also runs while a node is down.
    pub(super) fn reason_to_erase(
        &self,
        metadata: &Metadata,
        completed: &CompletedErasure,
        now_micros: i64,
        now: Instant,
    ) -> Option<Reason> {
        // If the clock was turned back, the age of the last erasure is unknown.
        let age = u64::try_from(now_micros - completed.start_micros).map_or(Duration::MAX, Duration::from_micros);

        if metadata.last_manual_erasure_id > completed.erasure_id {
            Some(Reason::Requested)
        } else if metadata.last_erasure_id > completed.erasure_id && now >= self.purge_pause_end {
            Some(Reason::Purge)
        } else {
            (age >= self.interval).then_some(Reason::Interval)
        }
    }

    /// Returns whether the wait after a failure is over.
    pub(super) fn may_attempt(&self, metadata: &Metadata, now: Instant) -> bool {
        self.failure.as_ref().is_none_or(|failure| {
            now >= failure.wait_end || metadata.last_manual_erasure_id > failure.manual_erasure_id
        })
    }

    pub(super) fn record_success(&mut self, duration: Duration, now: Instant) {
        self.purge_pause_end = now + duration * PURGE_PAUSE_RATIO;
        self.failure = None;
    }

    /// `metadata` is that from the start of the attempt.
    pub(super) fn record_failure(&mut self, metadata: &Metadata, now: Instant) {
        let doubled_wait = |failure: &Failure| MAX_RETRY_WAIT.min(2 * failure.wait);
        let wait = self.failure.as_ref().map_or(MIN_RETRY_WAIT, doubled_wait);
        self.failure = Some(Failure {
            wait,
            wait_end: now + wait,
            manual_erasure_id: metadata.last_manual_erasure_id,
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const INTERVAL: Duration = Duration::from_secs(1000);
    const SECOND: Duration = Duration::from_secs(1);
    const COMPLETED: CompletedErasure = CompletedErasure {
        erasure_id: 7,
        start_micros: 5_000_000,
    };

    fn requests(last_erasure_id: u64, last_manual_erasure_id: u64) -> Metadata {
        Metadata {
            last_erasure_id,
            last_manual_erasure_id,
            ..Metadata::default()
        }
    }

    #[test]
    fn every_node_erases_within_the_interval_and_after_the_clock_was_turned_back() {
        let now = Instant::now();
        for node_id in [0, 500, 999, u64::MAX] {
            let schedule = Schedule::new(INTERVAL, node_id, now);
            let reason_at = |seconds: i64| {
                let now_micros = COMPLETED.start_micros + seconds * 1_000_000;
                schedule.reason_to_erase(&requests(7, 7), &COMPLETED, now_micros, now)
            };
            assert_eq!(reason_at(899), None);
            assert_eq!(reason_at(1000), Some(Reason::Interval));
            assert_eq!(reason_at(-1), Some(Reason::Interval));
        }
    }

    #[test]
    fn only_purges_wait_for_the_pause_after_an_erasure() {
        let now = Instant::now();
        let mut schedule = Schedule::new(INTERVAL, 0, now);
        schedule.record_success(10 * SECOND, now);
        let reason =
            |metadata, wait| schedule.reason_to_erase(&metadata, &COMPLETED, COMPLETED.start_micros, now + wait);

        assert_eq!(reason(requests(8, 7), 89 * SECOND), None);
        assert_eq!(reason(requests(8, 7), 90 * SECOND), Some(Reason::Purge));
        assert_eq!(reason(requests(9, 8), Duration::ZERO), Some(Reason::Requested));
    }

    #[test]
    fn failures_are_retried_ever_less_often_until_a_client_asks_again() {
        let now = Instant::now();
        let mut schedule = Schedule::new(INTERVAL, 0, now);
        for wait in [2, 4, 8, 16, 32, 64, 128, 256, 512, 600, 600] {
            schedule.record_failure(&requests(8, 8), now);
            assert!(!schedule.may_attempt(&requests(9, 8), now + (wait - 1) * SECOND));
            assert!(schedule.may_attempt(&requests(8, 8), now + wait * SECOND));
            assert!(schedule.may_attempt(&requests(9, 9), now));
        }
    }
}
