//! Measures the recall of real queries: a small share of them is answered a second time, exactly. This takes a fraction of one
//! core: one query is measured at a time, and those that come meanwhile are skipped.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use tokio::sync::Mutex;

use crate::images::ImageState;
use crate::images::recall::AnsweredQuery;
use crate::metrics::{RECALL_EXPECTED, RECALL_FOUND, RECALL_QUERIES};

/// A measurement works for this long, then rests.
const WORK_TIME: Duration = Duration::from_millis(2);
/// A rest takes this many times as long as the work before it.
const REST_FACTOR: u32 = 19;
/// Time limit for one query, including rests.
const QUERY_TIME_LIMIT: Duration = Duration::from_secs(300);

pub(crate) struct RecallSampler {
    /// Share of the queries to measure, 0 to 1.
    share: f64,
    /// Locked during a measurement.
    running: Arc<Mutex<()>>,
    stopped: Arc<AtomicBool>,
}

impl RecallSampler {
    pub(super) fn new(share: f64) -> Self {
        Self {
            share,
            running: Arc::default(),
            stopped: Arc::default(),
        }
    }

    /// Measures the recall of a query in the background, if it is one of the share and no other is being measured.
    /// `answered` returns `None` if it cannot be measured.
    pub(crate) fn offer(&self, state: &ImageState, answered: impl FnOnce() -> Option<AnsweredQuery>) {
        if rand::random::<f64>() >= self.share {
            return;
        }
        let Ok(running) = self.running.clone().try_lock_owned() else {
            return;
        };
        let Some(answered) = answered() else { return };
        let state = state.clone();
        let stopped = self.stopped.clone();
        tokio::task::spawn_blocking(move || {
            measure(state, &answered, &stopped);
            // Only now: whoever waits for the lock closes the state.
            drop(running);
        });
    }

    /// Ends the measurement, and waits for that.
    pub(super) async fn stop(&self) {
        self.stopped.store(true, Ordering::Relaxed);
        drop(self.running.lock().await);
    }
}

fn measure(state: ImageState, answered: &AnsweredQuery, stopped: &AtomicBool) {
    let end = Instant::now() + QUERY_TIME_LIMIT;
    let mut since = Instant::now();
    let may_continue = || {
        if since.elapsed() > WORK_TIME {
            std::thread::sleep(since.elapsed() * REST_FACTOR);
            since = Instant::now();
        }
        !stopped.load(Ordering::Relaxed) && since < end
    };
    match state.recall(answered, may_continue) {
        Ok(Some(recall)) => {
            RECALL_QUERIES.inc();
            RECALL_EXPECTED.add(recall.expected as u64);
            RECALL_FOUND.add(recall.found as u64);
        }
        Ok(None) => {}
        Err(error) => tracing::warn!(%error, "the recall of a query could not be measured"),
    }
}
