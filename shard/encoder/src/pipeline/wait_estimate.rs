//! Estimates how long a new picture waits for those of its own flow, from their recent times of decoding and inference. What
//! other tenants send is left out, so that their slow pictures never get a query refused.

use std::time::Duration;

use quick_cache::sync::Cache;

use super::fair_queue::Flow;

/// Most flows whose times are remembered.
const MAX_FLOWS: usize = 1024;

/// Moving averages for both pools. The slower pool sets the pace; if both share the same cores, their times add up.
pub(crate) struct WaitEstimate {
    decoders: u32,
    workers: u32,
    shared_cores: bool,
    decoding: Cache<Flow, Duration>,
    inference: Cache<Flow, Duration>,
}

impl WaitEstimate {
    /// `decoders` and `workers` are the numbers of threads. `shared_cores`: both pools share as many cores as there are
    /// `decoders`.
    pub(crate) fn new(decoders: usize, workers: usize, shared_cores: bool) -> Self {
        let [decoders, workers] = [decoders, workers].map(|threads| (threads as u32).max(1));
        Self {
            decoders,
            workers,
            shared_cores,
            decoding: Cache::new(MAX_FLOWS),
            inference: Cache::new(MAX_FLOWS),
        }
    }

    /// Records the time of one decode.
    pub(crate) fn decoded(&self, flow: Flow, took: Duration) {
        update(&self.decoding, flow, took);
    }

    /// Records the inference time of one picture: its share of the batches of all its views.
    pub(crate) fn inferred(&self, flow: Flow, took: Duration) {
        update(&self.inference, flow, took);
    }

    /// Estimated time of one picture, once its turn has come.
    pub(crate) fn work(&self, flow: Flow) -> Duration {
        [&self.decoding, &self.inference]
            .iter()
            .filter_map(|times| times.get(&flow))
            .sum()
    }

    /// Estimated wait of a picture with `ahead` others of its flow before it.
    pub(crate) fn wait(&self, flow: Flow, ahead: usize) -> Duration {
        let [decode, infer] = [&self.decoding, &self.inference].map(|times| times.get(&flow).unwrap_or_default());
        let on_cores = if self.shared_cores { decode + infer } else { decode };
        (on_cores / self.decoders)
            .max(infer / self.workers)
            .saturating_mul(ahead as u32)
    }
}

/// Updates a moving average. It begins at zero, because a first picture is often slow. Concurrent updates may lose a value,
/// which does not matter.
fn update(averages: &Cache<Flow, Duration>, flow: Flow, took: Duration) {
    averages.insert(flow, (averages.get(&flow).unwrap_or_default() * 7 + took) / 8);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_slower_pool_sets_the_pace_and_on_shared_cores_both_count() {
        for (workers, shared_cores, decode, wait) in [
            (2, false, 8, 15.),
            (2, false, 40, 30.),
            (4, true, 6, 12.),
            (1, true, 6, 30.),
        ] {
            let estimate = WaitEstimate::new(4, workers, shared_cores);
            for _ in 0..99 {
                estimate.decoded(Flow::COMMON, Duration::from_millis(decode));
                estimate.inferred(Flow::COMMON, Duration::from_millis(10));
                estimate.decoded(
                    Flow {
                        client: 9,
                        urgent: false,
                    },
                    Duration::from_secs(10),
                );
            }
            assert_eq!((estimate.wait(Flow::COMMON, 3).as_secs_f64() * 1e3).round(), wait);
        }
    }
}
