//! Sends requests in a closed loop or at a fixed rate, and measures their latency.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::Result;
use omma_client::ClientError;
use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use crate::report::Stats;

/// The expected inaccuracy of timers. If a request is delayed by more than this, its latency is measured from its
/// scheduled time, which avoids coordinated omission.
const TIMER_TOLERANCE: Duration = Duration::from_millis(2);

#[derive(Debug, Clone, Copy)]
pub(crate) struct Schedule {
    /// The request rate per second for an open loop. If `None`, each client sends its next request when the previous
    /// one completes.
    pub(crate) rate: Option<f64>,
    /// The maximum number of requests.
    pub(crate) requests: Option<u64>,
    /// The time after which no more requests are scheduled.
    pub(crate) duration: Option<Duration>,
}

impl Schedule {
    /// Returns when request `i` should start, or `None` if the run is over. With a fixed rate, this does not depend on
    /// the responses, so a slow cluster receives the same load as a fast one.
    fn scheduled_time(&self, i: u64, start: Instant) -> Option<Instant> {
        let scheduled_time = self
            .rate
            .map_or_else(Instant::now, |rate| start + Duration::from_secs_f64(i as f64 / rate));
        let is_within_run = self.requests.is_none_or(|limit| i < limit)
            && self.duration.is_none_or(|duration| scheduled_time - start < duration);
        is_within_run.then_some(scheduled_time)
    }
}

/// The result of a successful request.
pub(crate) struct Completion {
    /// The number of images or queries in the request.
    item_count: u64,
    /// When the response arrived. Work after that time, such as computing recall, does not count as latency.
    received_at: Instant,
}

impl Completion {
    /// Records that the response to a request with `item_count` images or queries has just arrived.
    pub(crate) fn new(item_count: u64) -> Self {
        Self {
            item_count,
            received_at: Instant::now(),
        }
    }
}

/// Calls `request(request_index, client_index)` according to `schedule`, from `client_count` concurrent tasks.
pub(crate) async fn run_load<F, R>(schedule: Schedule, client_count: usize, request: F) -> Result<Stats>
where
    F: Fn(u64, usize) -> R + Clone + Send + 'static,
    R: Future<Output = Result<Completion, ClientError>> + Send,
{
    let next_index = Arc::new(AtomicU64::new(0));
    let stats = Arc::new(Mutex::new(Stats::new()?));
    let start = Instant::now();
    let mut tasks = JoinSet::new();
    for client in 0..client_count {
        let next_index = next_index.clone();
        let stats = stats.clone();
        let request = request.clone();
        tasks.spawn(async move {
            loop {
                let i = next_index.fetch_add(1, Ordering::Relaxed);
                let Some(scheduled_time) = schedule.scheduled_time(i, start) else {
                    return;
                };
                if scheduled_time > Instant::now() {
                    sleep_until(scheduled_time).await;
                }
                let actual_start = Instant::now();
                let start_delay = actual_start - scheduled_time;
                let measured_from = if start_delay > TIMER_TOLERANCE {
                    scheduled_time
                } else {
                    actual_start
                };
                let outcome = request(i, client).await;
                let mut stats = stats.lock();
                stats.max_start_delay = stats.max_start_delay.max(start_delay);
                match outcome {
                    Ok(completion) => {
                        let latency = completion.received_at - measured_from;
                        stats.record_success(completion.item_count, latency);
                    }
                    Err(error) => stats.record_failure(&error),
                }
            }
        });
    }

    tasks.join_all().await;
    let stats = std::mem::replace(&mut *stats.lock(), Stats::new()?);
    Ok(Stats {
        elapsed: start.elapsed(),
        ..stats
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn each_request_is_sent_once() {
        let sent_indexes = Arc::new(Mutex::new(Vec::new()));
        let schedule = Schedule {
            rate: None,
            requests: Some(50),
            duration: None,
        };
        let request = {
            let sent_indexes = sent_indexes.clone();
            move |i, _| {
                sent_indexes.lock().push(i);
                let make_error = || tonic::Status::unavailable("x").into();
                async move {
                    if i == 7 {
                        Err(make_error())
                    } else {
                        Ok(Completion::new(2))
                    }
                }
            }
        };
        let stats = run_load(schedule, 4, request).await.unwrap();
        sent_indexes.lock().sort_unstable();
        assert_eq!(*sent_indexes.lock(), (0..50).collect::<Vec<_>>());
        assert_eq!(
            (stats.latencies.len(), stats.item_count, stats.error_count()),
            (49, 98, 1)
        );
    }

    /// If one request stalls, the latencies of the requests that queue behind it include their waiting time.
    #[tokio::test(start_paused = true)]
    async fn fixed_rate_avoids_coordinated_omission() {
        let schedule = Schedule {
            rate: Some(100.0),
            requests: None,
            duration: Some(Duration::from_secs(1)),
        };
        let request = |i, _| async move {
            if i == 20 {
                tokio::time::sleep(Duration::from_millis(500)).await;
            }
            Ok(Completion::new(1))
        };
        let stats = run_load(schedule, 1, request).await.unwrap();
        assert_eq!(stats.item_count, 100);

        // The stall delays half of the requests (20 to 69), by between 500 ms and 10 ms. The 90th percentile is
        // therefore about 400 ms. The histogram's unit is microseconds.
        assert!(
            stats.latencies.value_at_quantile(0.9) >= 350_000,
            "{:?}",
            stats.latencies
        );
        assert_eq!(stats.max_start_delay.as_millis(), 490);
        assert_eq!(stats.elapsed.as_millis(), 990);
    }
}
