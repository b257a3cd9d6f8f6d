//! Sends requests, one after the other or at given times, and measures them.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::Result;
use omma_client::ClientError;
use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use crate::report::Tally;

/// Tolerated delay of the runtime's timers. The latency of a request that starts later counts from its due time.
const TIMER: Duration = Duration::from_millis(2);

#[derive(Debug, Clone, Copy)]
pub(crate) struct Schedule {
    /// Requests per second that start even if earlier ones are still running. `None`: each client starts the next
    /// request when its last one ends.
    pub(crate) rate: Option<f64>,
    /// Most requests.
    pub(crate) requests: Option<u64>,
    /// No request is due later than this.
    pub(crate) lasts: Option<Duration>,
}

impl Schedule {
    /// When request `i` is due; `None` if it is not part of the run. With a rate this does not depend on the answers,
    /// so that a slow cluster gets the same requests as a fast one.
    fn due(&self, i: u64, begun: Instant) -> Option<Instant> {
        let due = self
            .rate
            .map_or_else(Instant::now, |rate| begun + Duration::from_secs_f64(i as f64 / rate));
        let is_wanted = self.requests.is_none_or(|most| i < most) && self.lasts.is_none_or(|lasts| due - begun < lasts);
        is_wanted.then_some(due)
    }
}

/// Number of stored images or answered queries, and the time of the answer. Later work on it is not measured.
pub(crate) type Answered = (u64, Instant);

/// Runs `request(number, client)` as scheduled, with `clients` clients.
pub(crate) async fn drive<F, R>(schedule: Schedule, clients: usize, request: F) -> Result<Tally>
where
    F: Fn(u64, usize) -> R + Clone + Send + 'static,
    R: Future<Output = Result<Answered, ClientError>> + Send,
{
    let next = Arc::new(AtomicU64::new(0));
    let tally = Arc::new(Mutex::new(Tally::new()?));
    let begun = Instant::now();
    let mut running = JoinSet::new();
    for client in 0..clients {
        let next = next.clone();
        let tally = tally.clone();
        let request = request.clone();
        running.spawn(async move {
            loop {
                let i = next.fetch_add(1, Ordering::Relaxed);
                let Some(due) = schedule.due(i, begun) else { return };
                if due > Instant::now() {
                    sleep_until(due).await;
                }
                let started = Instant::now();
                let late = started - due;
                let since = if late > TIMER { due } else { started };
                let outcome = request(i, client).await;
                let mut tally = tally.lock();
                tally.latest_start = tally.latest_start.max(late);
                match outcome {
                    Ok((images, at)) => tally.succeeded(images, at - since),
                    Err(error) => tally.failed(&error),
                }
            }
        });
    }
    running.join_all().await;
    let tally = std::mem::replace(&mut *tally.lock(), Tally::new()?);
    Ok(Tally {
        took: begun.elapsed(),
        ..tally
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn each_request_is_sent_once() {
        let seen = Arc::new(Mutex::new(Vec::new()));
        let schedule = Schedule {
            rate: None,
            requests: Some(50),
            lasts: None,
        };
        let request = {
            let seen = seen.clone();
            move |i, _| {
                seen.lock().push(i);
                let failed = || tonic::Status::unavailable("x").into();
                async move { if i == 7 { Err(failed()) } else { Ok((2, Instant::now())) } }
            }
        };
        let tally = drive(schedule, 4, request).await.unwrap();
        seen.lock().sort_unstable();
        assert_eq!(*seen.lock(), (0..50).collect::<Vec<_>>());
        assert_eq!((tally.latencies.len(), tally.images, tally.error_count()), (49, 98, 1));
    }

    /// One request stalls. The latencies of requests that were due meanwhile include their wait.
    #[tokio::test(start_paused = true)]
    async fn a_rate_omits_nothing() {
        let schedule = Schedule {
            rate: Some(100.0),
            requests: None,
            lasts: Some(Duration::from_secs(1)),
        };
        let request = |i, _| async move {
            if i == 20 {
                tokio::time::sleep(Duration::from_millis(500)).await;
            }
            Ok((1, Instant::now()))
        };
        let tally = drive(schedule, 1, request).await.unwrap();
        assert_eq!(tally.images, 100);
        // Requests 20 to 69 waited from 500 ms down to 0: half of all, with a median of 250 ms.
        assert!(
            tally.latencies.value_at_quantile(0.9) >= 350_000,
            "{:?}",
            tally.latencies
        );
        assert_eq!(tally.latest_start.as_millis(), 490);
        assert_eq!(tally.took.as_millis(), 990);
    }
}
