//! Limits the rate at which a node sends snapshots, so that they leave bandwidth for writes and searches.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// Timers cannot wait for less than this.
const MIN_DELAY: Duration = Duration::from_millis(1);

/// A rate limit that all transfers of a node share. They are served in the order of their requests.
pub(super) struct Throttle {
    /// 0 means no limit.
    bytes_per_second: u64,
    /// When all bytes that have been reserved so far will have been sent.
    busy_until: Mutex<Instant>,
}

impl Throttle {
    pub(super) fn new(bytes_per_second: u64) -> Self {
        Self {
            bytes_per_second,
            busy_until: Mutex::new(Instant::now()),
        }
    }

    /// Waits until `bytes` may be sent.
    pub(super) async fn acquire(&self, bytes: usize) {
        let delay = self.reserve(bytes, Instant::now());
        if delay >= MIN_DELAY {
            tokio::time::sleep(delay).await;
        }
    }

    /// Reserves the time for sending `bytes`, and returns how long after `now` it begins.
    fn reserve(&self, bytes: usize, now: Instant) -> Duration {
        if self.bytes_per_second == 0 {
            return Duration::ZERO;
        }

        let mut busy_until = self.busy_until.lock();
        let start = now.max(*busy_until);
        *busy_until = start + Duration::from_secs_f64(bytes as f64 / self.bytes_per_second as f64);
        start - now
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_chunk_waits_for_the_earlier_ones_and_idle_time_is_not_saved_up() {
        let throttle = Throttle::new(1_000);
        let start = Instant::now();
        let delay_millis = |bytes, seconds| {
            throttle
                .reserve(bytes, start + Duration::from_secs(seconds))
                .as_millis()
        };

        assert_eq!([500, 1_500, 250].map(|bytes| delay_millis(bytes, 0)), [0, 500, 2_000]);
        assert_eq!(delay_millis(0, 2), 250);
        assert_eq!([1_000, 1_000].map(|bytes| delay_millis(bytes, 60)), [0, 1_000]);

        let unlimited = Throttle::new(0);
        assert_eq!(
            [1 << 30, 1].map(|bytes| unlimited.reserve(bytes, start)),
            [Duration::ZERO; 2]
        );
    }
}
