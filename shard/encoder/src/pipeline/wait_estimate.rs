//! Estimates how long a new picture waits, from the recent times of decoding and inference.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Moving averages for both pools. The slower pool sets the pace; if both share the same cores, their times add up.
pub(crate) struct WaitEstimate {
    decoders: usize,
    workers: usize,
    shared_cores: bool,
    decode_nanos: AtomicU64,
    infer_nanos: AtomicU64,
}

impl WaitEstimate {
    /// `decoders` and `workers` are the numbers of threads. `shared_cores`: both pools share as many cores as there are
    /// `decoders`.
    pub(crate) fn new(decoders: usize, workers: usize, shared_cores: bool) -> Self {
        Self { decoders, workers, shared_cores, decode_nanos: AtomicU64::new(0), infer_nanos: AtomicU64::new(0) }
    }

    /// Records the time of one decode.
    pub(crate) fn decoded(&self, took: Duration) {
        update(&self.decode_nanos, took);
    }

    /// Records the inference time of one picture: its share of the batches of all its views.
    pub(crate) fn inferred(&self, took: Duration) {
        update(&self.infer_nanos, took);
    }

    /// Estimated wait of a picture with `ahead` others before it.
    pub(crate) fn wait(&self, ahead: usize) -> Duration {
        let per = |nanos: &AtomicU64, threads: usize| nanos.load(Ordering::Relaxed) / threads.max(1) as u64;
        let one = match self.shared_cores {
            true => per(&self.decode_nanos, self.decoders) + per(&self.infer_nanos, self.decoders),
            false => per(&self.decode_nanos, self.decoders).max(per(&self.infer_nanos, self.workers)),
        };
        Duration::from_nanos(one.saturating_mul(ahead as u64))
    }
}

/// Updates a moving average. Concurrent updates may lose a value, which does not matter.
fn update(average: &AtomicU64, took: Duration) {
    let (old, new) = (average.load(Ordering::Relaxed), u64::try_from(took.as_nanos()).unwrap_or(u64::MAX));
    let mixed = if old == 0 { new } else { old - old / 8 + new / 8 };
    average.store(mixed, Ordering::Relaxed);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_slower_pool_sets_the_pace() {
        let (wait_estimate, millis) = (WaitEstimate::new(4, 2, false), Duration::from_millis);
        assert_eq!(wait_estimate.wait(9), Duration::ZERO);
        wait_estimate.decoded(millis(8));
        assert_eq!(wait_estimate.wait(3), millis(6));
        wait_estimate.inferred(millis(10));
        assert_eq!(wait_estimate.wait(3), millis(15));
        (0..60).for_each(|_| wait_estimate.decoded(millis(40)));
        assert!((millis(29)..=millis(30)).contains(&wait_estimate.wait(3)), "{:?}", wait_estimate.wait(3));
    }

    #[test]
    fn on_shared_cores_both_count() {
        let (wait_estimate, millis) = (WaitEstimate::new(2, 2, true), Duration::from_millis);
        wait_estimate.decoded(millis(4));
        wait_estimate.inferred(millis(10));
        assert_eq!(wait_estimate.wait(3), millis(21));
    }
}
