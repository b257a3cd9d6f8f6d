//! Estimates how long a new image waits behind the images of its own flow, from their recent decode and inference
//! times. Other tenants are ignored, so that their slow images never cause a query to be rejected.
//!
//! A flow is the unit of fair queuing: either the queries or the writes of one tenant.

use std::time::Duration;

use quick_cache::sync::Cache;

use super::fair_queue::Flow;

/// The maximum number of flows to track.
const MAX_FLOWS: usize = 1024;

/// Moving averages of the decode and inference times. The slower thread pool determines the throughput. If both pools
/// share the same cores, their times add up.
pub(crate) struct WaitEstimate {
    decoders: u32,
    workers: u32,
    runs_on_cpu: bool,
    decoding: Cache<Flow, Duration>,
    inference: Cache<Flow, Duration>,
}

impl WaitEstimate {
    /// `decoders` and `workers` are the sizes of the two thread pools. If `runs_on_cpu` is set, both pools run on the
    /// same `decoders` cores.
    pub(crate) fn new(decoders: usize, workers: usize, runs_on_cpu: bool) -> Self {
        let [decoders, workers] = [decoders, workers].map(|threads| (threads as u32).max(1));
        Self {
            decoders,
            workers,
            runs_on_cpu,
            decoding: Cache::new(MAX_FLOWS),
            inference: Cache::new(MAX_FLOWS),
        }
    }

    /// Records the time of one decode.
    pub(crate) fn record_decode(&self, flow: Flow, elapsed: Duration) {
        update_average(&self.decoding, flow, elapsed);
    }

    /// Records the inference time of one image. The time of a batch is divided evenly among its images.
    pub(crate) fn record_inference(&self, flow: Flow, elapsed: Duration) {
        update_average(&self.inference, flow, elapsed);
    }

    /// Estimates the processing time of one image, excluding queue time.
    pub(crate) fn processing_time(&self, flow: Flow) -> Duration {
        [&self.decoding, &self.inference]
            .iter()
            .filter_map(|times| times.get(&flow))
            .sum()
    }

    /// Estimates the queue time of an image that has `ahead` images of its flow in front of it.
    pub(crate) fn queue_time(&self, flow: Flow, ahead: usize) -> Duration {
        let [decode, infer] = [&self.decoding, &self.inference].map(|times| times.get(&flow).unwrap_or_default());
        let cpu_time = if self.runs_on_cpu { decode + infer } else { decode };
        (cpu_time / self.decoders)
            .max(infer / self.workers)
            .saturating_mul(ahead as u32)
    }
}

/// Updates an exponential moving average with a weight of 1/8. The average starts at zero rather than at the first
/// sample, because the first image is often slow. Concurrent updates may lose a sample, which is harmless.
fn update_average(averages: &Cache<Flow, Duration>, flow: Flow, elapsed: Duration) {
    averages.insert(flow, (averages.get(&flow).unwrap_or_default() * 7 + elapsed) / 8);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_slower_pool_sets_the_pace_and_on_a_cpu_both_count() {
        for (workers, runs_on_cpu, decode, wait) in [
            (2, false, 8, 15.),
            (2, false, 40, 30.),
            (4, true, 6, 12.),
            (1, true, 6, 30.),
        ] {
            let estimate = WaitEstimate::new(4, workers, runs_on_cpu);
            for _ in 0..99 {
                estimate.record_decode(Flow::DEFAULT, Duration::from_millis(decode));
                estimate.record_inference(Flow::DEFAULT, Duration::from_millis(10));
                estimate.record_decode(
                    Flow {
                        tenant: 9,
                        is_urgent: false,
                    },
                    Duration::from_secs(10),
                );
            }
            assert_eq!(
                (estimate.queue_time(Flow::DEFAULT, 3).as_secs_f64() * 1e3).round(),
                wait
            );
        }
    }
}
