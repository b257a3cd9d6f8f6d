//! How long to wait for one replica before a second one is asked too.

use std::time::Duration;

use parking_lot::Mutex;

/// The share of calls that should be answered within the delay.
const QUANTILE: f64 = 0.95;
/// Smallest delay: a second call costs as much as the first.
const MIN_DELAY: Duration = Duration::from_millis(2);
/// Largest delay: waiting longer for a frozen replica helps nobody.
const MAX_DELAY: Duration = Duration::from_millis(200);
/// The delay before the first measurement.
const INITIAL_DELAY: Duration = Duration::from_millis(50);
/// The relative change of the estimate by one answer.
const STEP: f64 = 0.05;

/// An estimate of a high quantile of answer times, by stochastic approximation (Robbins and Monro, "A stochastic
/// approximation method", 1951). A slower answer raises it by the quantile's share of a step, a faster one lowers it by
/// the rest. So it settles where that share of the answers is faster.
#[derive(Debug)]
pub(crate) struct HedgeDelay(Mutex<f64>);

impl Default for HedgeDelay {
    fn default() -> Self {
        Self(Mutex::new(INITIAL_DELAY.as_secs_f64()))
    }
}

impl HedgeDelay {
    /// The current delay: 2 to 200 ms.
    pub(crate) fn now(&self) -> Duration {
        Duration::from_secs_f64(*self.0.lock())
    }

    /// Updates the estimate with an answer that took `elapsed`.
    pub(crate) fn learn(&self, elapsed: Duration) {
        let mut estimate = self.0.lock();
        *estimate = moved(*estimate, elapsed.as_secs_f64());
    }
}

fn moved(estimate: f64, sample: f64) -> f64 {
    let step = STEP * estimate;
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
        // 1 to 100 ms in a scrambled order, many times over.
        let mut estimate = INITIAL_DELAY.as_secs_f64();
        for i in 0..20_000u64 {
            estimate = moved(estimate, ((i * 37) % 100 + 1) as f64 / 1e3);
        }
        assert!((0.085..0.105).contains(&estimate), "{estimate}");
    }

    #[test]
    fn the_delay_has_a_minimum_and_a_maximum() {
        let delay = HedgeDelay::default();
        assert_eq!(delay.now(), INITIAL_DELAY);
        (0..10_000).for_each(|_| delay.learn(Duration::ZERO));
        assert_eq!(delay.now(), MIN_DELAY);
        (0..10_000).for_each(|_| delay.learn(Duration::from_secs(9)));
        assert_eq!(delay.now(), MAX_DELAY);
    }
}
