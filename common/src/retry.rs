//! Delays between retries.

use std::time::Duration;

use rand::RngExt;

use crate::deadline::Deadline;

/// Exponential backoff with jitter: each delay is 25 % to 100 % of a ceiling that doubles.
#[derive(Debug, Clone)]
pub struct Backoff {
    ceiling: Duration,
    max_delay: Duration,
}

impl Backoff {
    /// Creates a backoff whose ceiling starts at `initial_delay` and doubles up to `max_delay`.
    pub fn new(initial_delay: Duration, max_delay: Duration) -> Self {
        Self {
            ceiling: initial_delay,
            max_delay,
        }
    }

    /// Creates the backoff for requests within a cluster: 10 ms to 100 ms, well below the duration of a Raft election.
    pub fn for_internal_rpcs() -> Self {
        Self::new(Duration::from_millis(10), Duration::from_millis(100))
    }

    /// Returns the next delay, and doubles the ceiling.
    pub fn next_delay(&mut self) -> Duration {
        let wait = self.ceiling.mul_f64(rand::rng().random_range(0.25..=1.0));
        self.ceiling = (self.ceiling * 2).min(self.max_delay);
        wait
    }

    /// Sleeps before a retry and returns `true`. Returns `false` immediately if too little time would remain for the
    /// retry, because the last error is more informative than a timeout.
    pub async fn sleep(&mut self, deadline: Deadline) -> bool {
        const MIN_ATTEMPT_TIME: Duration = Duration::from_millis(10);
        let wait = self.next_delay();
        if wait + MIN_ATTEMPT_TIME >= deadline.remaining() {
            return false;
        }
        tokio::time::sleep(wait).await;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waits_grow_up_to_a_limit() {
        let max_delay = Duration::from_millis(80);
        let mut backoff = Backoff::new(Duration::from_millis(10), max_delay);
        let waits: Vec<_> = (0..20).map(|_| backoff.next_delay()).collect();
        assert!(waits[0] <= Duration::from_millis(10));
        assert!(waits.iter().all(|wait| *wait <= max_delay));
        assert!(waits[10..].iter().all(|wait| *wait >= max_delay.mul_f64(0.25)));
    }
}
