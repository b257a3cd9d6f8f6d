//! Repeats a search while the demo kills a node, and measures the longest time without a successful response.

use std::time::Duration;

use omma_client::proto::Consistency;
use omma_client::{ClientError, Omma, SearchOptions, query};
use omma_common::shutdown::Shutdown;
use serde_json::{Value, json};
use tokio::time::Instant;

/// The outcomes of the repeated searches.
#[derive(Debug, Clone)]
pub(super) struct ProbeStats {
    last_success: Instant,
    pub(super) success_count: u64,
    pub(super) failure_count: u64,
    /// The longest time from one success to the next.
    pub(super) longest_gap: Duration,
    last_error: Option<String>,
}

impl ProbeStats {
    fn new(now: Instant) -> Self {
        Self {
            last_success: now,
            success_count: 0,
            failure_count: 0,
            longest_gap: Duration::ZERO,
            last_error: None,
        }
    }

    fn record_success(&mut self, now: Instant) {
        self.success_count += 1;
        self.longest_gap = self.longest_gap.max(now - self.last_success);
        self.last_success = now;
    }

    fn record_failure(&mut self, error: &ClientError) {
        self.failure_count += 1;
        self.last_error = Some(error.to_string());
    }

    /// Ends the measurement. The time since the last success counts as a gap, too.
    fn finish(mut self, now: Instant) -> Self {
        self.longest_gap = self.longest_gap.max(now - self.last_success);
        self
    }

    pub(super) fn to_json(&self) -> Value {
        json!({
            "succeeded": self.success_count,
            "failed": self.failure_count,
            "longest_gap_seconds": self.longest_gap.as_secs_f64(),
            "last_error": self.last_error,
        })
    }
}

/// The delay after a failed search, which prevents a busy loop if requests fail immediately.
const RETRY_INTERVAL: Duration = Duration::from_millis(5);
/// The delay after a successful search.
const PROBE_INTERVAL: Duration = Duration::from_millis(2);
const HITS_PER_SEARCH: u32 = 5;

/// Repeats a search for `vector` until the `stop` signal fires.
pub(super) async fn probe(
    omma: &Omma,
    collection: &str,
    vector: &[f32],
    consistency: Consistency,
    stop: &Shutdown,
) -> ProbeStats {
    let options = SearchOptions {
        consistency,
        ..SearchOptions::default()
    };
    let mut stats = ProbeStats::new(Instant::now());
    while !stop.has_begun() {
        let delay = match omma
            .search(collection, query::embedding(vector.to_vec(), HITS_PER_SEARCH), &options)
            .await
        {
            Ok(_) => {
                stats.record_success(Instant::now());
                PROBE_INTERVAL
            }
            Err(error) => {
                stats.record_failure(&error);
                RETRY_INTERVAL
            }
        };
        tokio::time::sleep(delay).await;
    }
    stats.finish(Instant::now())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_gap_is_between_successes() {
        let start = Instant::now();
        let after_millis = |ms| start + Duration::from_millis(ms);
        let mut stats = ProbeStats::new(start);
        stats.record_success(after_millis(10));
        stats.record_failure(&tonic::Status::unavailable("x").into());
        stats.record_success(after_millis(310));
        stats.record_success(after_millis(320));
        assert_eq!(
            (stats.success_count, stats.failure_count, stats.longest_gap),
            (3, 1, Duration::from_millis(300))
        );
        assert_eq!(stats.finish(after_millis(1320)).longest_gap, Duration::from_secs(1));
    }
}
