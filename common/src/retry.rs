//! Delays between retries.

use std::time::Duration;

use rand::RngExt;

use crate::deadline::Deadline;

/// Exponential backoff with jitter: each delay is 25 % to 100 % of a ceiling that doubles.
#[derive(Debug, Clone)]
pub struct Backoff {
    ceiling: Duration,
    most: Duration,
}

impl Backoff {
    /// `first` and `most` are the first and the last ceiling.
    pub fn new(first: Duration, most: Duration) -> Self {
        Self { ceiling: first, most }
    }

    /// For calls within a cluster: 10 ms to 100 ms, well below the time of an election.
    pub fn in_cluster() -> Self {
        Self::new(Duration::from_millis(10), Duration::from_millis(100))
    }

    /// The next delay.
    pub fn next_wait(&mut self) -> Duration {
        let wait = self.ceiling.mul_f64(rand::rng().random_range(0.25..=1.0));
        self.ceiling = (self.ceiling * 2).min(self.most);
        wait
    }

    /// Sleeps before a retry. Returns `false` at once if too little time would remain for it: a retry that only runs into
    /// the deadline says less than the last error.
    pub async fn sleep(&mut self, deadline: Deadline) -> bool {
        const TRY: Duration = Duration::from_millis(10);
        let wait = self.next_wait();
        if wait + TRY >= deadline.left() {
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
        let most = Duration::from_millis(80);
        let mut backoff = Backoff::new(Duration::from_millis(10), most);
        let waits: Vec<_> = (0..20).map(|_| backoff.next_wait()).collect();
        assert!(waits[0] <= Duration::from_millis(10));
        assert!(waits.iter().all(|w| *w <= most));
        assert!(waits[10..].iter().all(|w| *w >= most.mul_f64(0.25)));
    }
}
