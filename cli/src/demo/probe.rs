//! Repeats a search during the outage, and measures the longest time without an answer.

use std::time::Duration;

use omma_client::proto::Consistency;
use omma_client::{ClientError, Omma, SearchOptions, query};
use omma_common::shutdown::Shutdown;
use serde_json::{Value, json};
use tokio::time::Instant;

/// Successes and failures over time.
#[derive(Debug, Clone)]
pub(super) struct Gaps {
    last_success: Instant,
    pub(super) successes: u64,
    pub(super) failures: u64,
    /// The longest time from one success to the next.
    pub(super) longest: Duration,
    last_error: Option<String>,
}

impl Gaps {
    fn new(now: Instant) -> Self {
        Self {
            last_success: now,
            successes: 0,
            failures: 0,
            longest: Duration::ZERO,
            last_error: None,
        }
    }

    fn succeeded(&mut self, now: Instant) {
        self.successes += 1;
        self.longest = self.longest.max(now - self.last_success);
        self.last_success = now;
    }

    fn failed(&mut self, error: &ClientError) {
        self.failures += 1;
        self.last_error = Some(error.to_string());
    }

    /// Ends the measurement. The time since the last success counts as a gap, too.
    fn finish(mut self, now: Instant) -> Self {
        self.longest = self.longest.max(now - self.last_success);
        self
    }

    pub(super) fn to_json(&self) -> Value {
        json!({
            "answered": self.successes,
            "failed": self.failures,
            "longest_gap_seconds": self.longest.as_secs_f64(),
            "last_error": self.last_error,
        })
    }
}

/// Pause after a failure. Failures may come at once, and must not use up the CPU.
const PAUSE_AFTER_FAILURE: Duration = Duration::from_millis(5);
/// Pause after a success.
const PAUSE: Duration = Duration::from_millis(2);

/// Repeats a search until `stop`.
pub(super) async fn probe(
    omma: &Omma,
    collection: &str,
    vector: &[f32],
    consistency: Consistency,
    stop: &Shutdown,
) -> Gaps {
    let options = SearchOptions {
        consistency,
        ..SearchOptions::default()
    };
    let mut gaps = Gaps::new(Instant::now());
    while !stop.has_begun() {
        let pause = match omma
            .search(collection, query::embedding(vector.to_vec(), 5), &options)
            .await
        {
            Ok(_) => {
                gaps.succeeded(Instant::now());
                PAUSE
            }
            Err(error) => {
                gaps.failed(&error);
                PAUSE_AFTER_FAILURE
            }
        };
        tokio::time::sleep(pause).await;
    }
    gaps.finish(Instant::now())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_gap_is_between_successes() {
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        let mut gaps = Gaps::new(start);
        gaps.succeeded(at(10));
        gaps.failed(&tonic::Status::unavailable("x").into());
        gaps.succeeded(at(310));
        gaps.succeeded(at(320));
        assert_eq!(
            (gaps.successes, gaps.failures, gaps.longest),
            (3, 1, Duration::from_millis(300))
        );
        assert_eq!(gaps.finish(at(1320)).longest, Duration::from_secs(1));
    }
}
