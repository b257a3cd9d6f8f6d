//! Estimates how long to wait for a replica before sending a hedged request to a second one.

use std::time::Duration;

use parking_lot::Mutex;

/// The fraction of requests that should complete without a hedge.
const QUANTILE: f64 = 0.95;
/// The lower bound avoids duplicating requests that are fast anyway.
const MIN_DELAY: Duration = Duration::from_millis(2);
/// The upper bound limits the latency that a frozen replica adds.
const MAX_DELAY: Duration = Duration::from_millis(200);
/// The delay before the first measurement.
const INITIAL_DELAY: Duration = Duration::from_millis(50);
/// The step size of an update, relative to the estimate.
const STEP_SIZE: f64 = 0.05;

/// A running estimate of a latency quantile in seconds, by stochastic approximation (Robbins and Monro, "A stochastic
/// approximation method", 1951). A slower response raises the estimate by `QUANTILE * step`, and a faster one lowers it
/// by `(1 - QUANTILE) * step`, so it converges to the quantile.
#[derive(Debug)]
pub struct HedgeDelay(Mutex<f64>);

impl Default for HedgeDelay {
    fn default() -> Self {
        Self(Mutex::new(INITIAL_DELAY.as_secs_f64()))
    }
}

impl HedgeDelay {
    /// Returns the current delay, between 2 and 200 ms.
    pub fn delay(&self) -> Duration {
        Duration::from_secs_f64(*self.0.lock())
    }

    /// Updates the estimate with the latency of one response.
    pub fn record_latency(&self, elapsed: Duration) {
        let mut estimate = self.0.lock();
        *estimate = update_estimate(*estimate, elapsed.as_secs_f64());
    }
}

fn update_estimate(estimate: f64, sample: f64) -> f64 {
    let step = STEP_SIZE * estimate;
    let next = if sample > estimate {
        estimate + step * QUANTILE
    } else {
        estimate - step * (1.0 - QUANTILE)
    };
    next.clamp(MIN_DELAY.as_secs_f64(), MAX_DELAY.as_secs_f64())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_delay_approaches_the_95th_percentile() {
        // The samples are uniform from 1 to 100 ms. Multiplying by 37, which is coprime to 100, shuffles their order.
        let mut estimate = INITIAL_DELAY.as_secs_f64();
        for i in 0..20_000u64 {
            estimate = update_estimate(estimate, ((i * 37) % 100 + 1) as f64 / 1e3);
        }
        assert!((0.085..0.105).contains(&estimate), "{estimate}");
    }

    #[test]
    fn the_delay_has_a_minimum_and_a_maximum() {
        let hedge = HedgeDelay::default();
        assert_eq!(hedge.delay(), INITIAL_DELAY);
        for _ in 0..10_000 {
            hedge.record_latency(Duration::ZERO);
        }
        assert_eq!(hedge.delay(), MIN_DELAY);
        for _ in 0..10_000 {
            hedge.record_latency(Duration::from_secs(9));
        }
        assert_eq!(hedge.delay(), MAX_DELAY);
    }
}
