//! Measures recall in production by repeating a sample of queries with an exact search.
//!
//! This uses a fraction of one core: only one query is measured at a time, and the measurement sleeps most of the time.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use omma_engine::images::ImageState;
use omma_engine::images::recall::RecallSample;
use tokio::sync::Mutex;

use crate::metrics::{RECALL_EXPECTED, RECALL_FOUND, RECALL_QUERIES};

/// How long a measurement runs before it sleeps.
const TIME_SLICE: Duration = Duration::from_millis(2);
/// The ratio of sleep time to run time. 19 limits a measurement to 5% of one core.
const SLEEP_RATIO: u32 = 19;
/// The time limit for measuring one query, including sleeps.
const MEASUREMENT_TIMEOUT: Duration = Duration::from_secs(300);

pub(crate) struct RecallSampler {
    /// The fraction of queries to measure, from 0 to 1.
    sample_rate: f64,
    /// Locked during a measurement.
    measurement_lock: Arc<Mutex<()>>,
    is_stopped: Arc<AtomicBool>,
}

impl RecallSampler {
    pub(crate) fn new(sample_rate: f64) -> Self {
        Self {
            sample_rate,
            measurement_lock: Arc::default(),
            is_stopped: Arc::default(),
        }
    }

    /// Measures the recall of a query in the background, if the query is sampled and no other measurement is running.
    /// `make_sample` returns `None` if the query is unsuitable.
    pub(crate) fn maybe_measure(&self, state: &ImageState, make_sample: impl FnOnce() -> Option<RecallSample>) {
        if rand::random::<f64>() >= self.sample_rate {
            return;
        }
        let Ok(guard) = self.measurement_lock.clone().try_lock_owned() else {
            return;
        };
        let Some(sample) = make_sample() else { return };

        let state = state.clone();
        let is_stopped = self.is_stopped.clone();
        tokio::task::spawn_blocking(move || {
            measure(state, &sample, &is_stopped);
            // `stop` waits for this lock, and its caller then closes the store. Release the lock only now that
            // `measure` has dropped `state`, which holds a handle to the store.
            drop(guard);
        });
    }

    /// Cancels the running measurement, and waits for it to end.
    pub(crate) async fn stop(&self) {
        self.is_stopped.store(true, Ordering::Relaxed);
        drop(self.measurement_lock.lock().await);
    }
}

fn measure(state: ImageState, sample: &RecallSample, is_stopped: &AtomicBool) {
    let deadline = Instant::now() + MEASUREMENT_TIMEOUT;
    let mut slice_start = Instant::now();
    let may_continue = || {
        if slice_start.elapsed() > TIME_SLICE {
            std::thread::sleep(slice_start.elapsed() * SLEEP_RATIO);
            slice_start = Instant::now();
        }
        !is_stopped.load(Ordering::Relaxed) && slice_start < deadline
    };

    match state.measure_recall(sample, may_continue) {
        Ok(Some(recall)) => {
            RECALL_QUERIES.inc();
            RECALL_EXPECTED.add(recall.expected as u64);
            RECALL_FOUND.add(recall.found as u64);
        }
        Ok(None) => {}
        Err(error) => tracing::warn!(%error, "the recall of a query could not be measured"),
    }
}
