//! Estimates how long a new image will wait in the encoder's queues. A query is rejected early if the estimate shows
//! that it would miss its deadline.
//!
//! Estimates are kept per *flow*, the unit of fair queuing: either all queries or all writes of one tenant. Only the
//! recent decode and inference times of the image's own flow count, so that another tenant's slow images never cause a
//! query to be rejected.

use std::time::Duration;

use quick_cache::sync::Cache;

use super::fair_queue::Flow;

/// The maximum number of flows to track.
const MAX_FLOWS: usize = 1024;

/// Moving averages of each flow's decode and inference times.
///
/// Decoding and inference run in separate thread pools, and the slower pool determines the throughput. If the model
/// runs on the CPU, both pools share the same cores, so their times add up.
pub(crate) struct WaitEstimate {
    decode_threads: u32,
    inference_threads: u32,
    runs_on_cpu: bool,
    decode_times: Cache<Flow, Duration>,
    inference_times: Cache<Flow, Duration>,
}

impl WaitEstimate {
    /// Creates an estimate for thread pools of the given sizes. `runs_on_cpu` says that the model runs on the CPU,
    /// which is assumed to have one core per decode thread.
    pub(crate) fn new(decode_threads: usize, inference_threads: usize, runs_on_cpu: bool) -> Self {
        let decode_threads = (decode_threads as u32).max(1);
        let inference_threads = (inference_threads as u32).max(1);
        Self {
            decode_threads,
            inference_threads,
            runs_on_cpu,
            decode_times: Cache::new(MAX_FLOWS),
            inference_times: Cache::new(MAX_FLOWS),
        }
    }

    /// Records the time of one decode.
    pub(crate) fn record_decode(&self, flow: Flow, elapsed: Duration) {
        update_average(&self.decode_times, flow, elapsed);
    }

    /// Records the inference time of one image. The time of a batch is divided evenly among its images.
    pub(crate) fn record_inference(&self, flow: Flow, elapsed: Duration) {
        update_average(&self.inference_times, flow, elapsed);
    }

    /// Estimates the processing time of one image, excluding queue time.
    pub(crate) fn processing_time(&self, flow: Flow) -> Duration {
        [&self.decode_times, &self.inference_times]
            .iter()
            .filter_map(|times| times.get(&flow))
            .sum()
    }

    /// Estimates the queue time of an image that has `queued_count` images of its flow in front of it.
    pub(crate) fn queue_time(&self, flow: Flow, queued_count: usize) -> Duration {
        let decode_time = self.decode_times.get(&flow).unwrap_or_default();
        let inference_time = self.inference_times.get(&flow).unwrap_or_default();
        let cpu_time = if self.runs_on_cpu {
            decode_time + inference_time
        } else {
            decode_time
        };
        (cpu_time / self.decode_threads)
            .max(inference_time / self.inference_threads)
            .saturating_mul(queued_count as u32)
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
    fn queue_time_follows_the_slower_pool_or_the_sum_of_both_on_shared_cores() {
        for (inference_threads, runs_on_cpu, decode_ms, expected_wait_ms) in [
            (2, false, 8, 15.),
            (2, false, 40, 30.),
            (4, true, 6, 12.),
            (1, true, 6, 30.),
        ] {
            let estimate = WaitEstimate::new(4, inference_threads, runs_on_cpu);
            for _ in 0..99 {
                estimate.record_decode(Flow::DEFAULT, Duration::from_millis(decode_ms));
                estimate.record_inference(Flow::DEFAULT, Duration::from_millis(10));
                // Another tenant's slow images must not affect the estimate.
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
                expected_wait_ms
            );
        }
    }
}
