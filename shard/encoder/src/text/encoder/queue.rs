//! The request queue of a text encoder, and its worker thread. There is only one worker, because a session's token
//! embeddings can take gigabytes.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use omma_common::deadline::Deadline;
use omma_common::error::{ApiError, Reason};
use quick_cache::sync::Cache;
use tokio::sync::oneshot;

use crate::MAX_TEXT_BYTES;
use crate::error::{BoxError, spawn_error};
use crate::pipeline::capacity::{QueueCapacity, Reservation};
use crate::pipeline::fair_queue::{FairQueue, Flow};
use crate::pipeline::latest_start::LatestStart;

/// The maximum number of texts that are queued or in progress.
const MAX_QUEUED_TEXTS: usize = 1024;
/// Queries repeat, so the embeddings of recent texts are cached, up to this many bytes.
const CACHE_BYTES: usize = 32 << 20;

struct TextRequest {
    text: String,
    latest_start: LatestStart,
    sender: oneshot::Sender<Result<Vec<f32>, ApiError>>,
    _reservation: Reservation,
}

/// The queue and cache of a text encoder. Dropping it blocks until the worker has stopped and freed the encoder.
pub(super) struct TextQueue {
    waiting: Arc<FairQueue<TextRequest>>,
    capacity: Arc<QueueCapacity>,
    pub(super) embeddings: Arc<Cache<String, Vec<f32>>>,
    thread: Option<JoinHandle<()>>,
}

impl TextQueue {
    /// Starts the thread. `infer` returns embeddings of this `dimension`.
    pub(super) fn start(
        dimension: usize,
        mut infer: impl FnMut(&str) -> Result<Vec<f32>, BoxError> + Send + 'static,
    ) -> Result<Self, ApiError> {
        let embeddings = Arc::new(Cache::new(
            CACHE_BYTES / (size_of::<f32>() * dimension + MAX_TEXT_BYTES),
        ));
        let max_per_tenant = 1;
        let waiting = Arc::new(FairQueue::new(max_per_tenant));
        let queue = Arc::clone(&waiting);
        let cache = Arc::clone(&embeddings);

        let handle_request = move |_, request: TextRequest| {
            let compute = || {
                request.latest_start.check()?;
                catch_unwind(AssertUnwindSafe(|| infer(&request.text)))
                    .unwrap_or_else(|_| Err("the runtime panicked".into()))
                    .map_err(|error| ApiError::new(Reason::Internal, format!("the text could not be encoded: {error}")))
            };
            if !request.sender.is_closed() {
                // Equal texts that arrive together are encoded once.
                let embedding = cache.get_or_insert_with(request.text.as_str(), compute);
                let _ = request.sender.send(embedding);
            }
        };

        let thread = std::thread::Builder::new()
            .name("omma-text".to_owned())
            .spawn(move || queue.serve(handle_request));
        let capacity = QueueCapacity::new(MAX_QUEUED_TEXTS, "texts that wait for a model", None);
        Ok(Self {
            waiting,
            capacity,
            embeddings,
            thread: Some(thread.map_err(spawn_error)?),
        })
    }

    pub(super) async fn embed(&self, text: String, tenant: u64, deadline: Deadline) -> Result<Vec<f32>, ApiError> {
        let deadline_exceeded =
            || ApiError::new(Reason::DeadlineExceeded, "the text was not encoded before the deadline");
        if deadline.has_passed() {
            return Err(deadline_exceeded());
        }
        if let Some(embedding) = self.embeddings.get(&text) {
            return Ok(embedding);
        }

        self.waiting.remove_cancelled(|request| request.sender.is_closed());
        let flow = Flow {
            tenant,
            is_urgent: true,
        };
        let (sender, receiver) = oneshot::channel();
        // There are no estimates of the queue time and the processing time for texts.
        let latest_start = LatestStart::admit(deadline, Duration::ZERO, Duration::ZERO)?;
        let _reservation = self.capacity.try_reserve(flow, 1)?;
        self.waiting.push(
            flow.into(),
            deadline,
            TextRequest {
                text,
                latest_start,
                sender,
                _reservation,
            },
        );

        let result = tokio::time::timeout_at(deadline.instant(), receiver)
            .await
            .map_err(|_| deadline_exceeded())?;
        result.unwrap_or_else(|_| Err(ApiError::new(Reason::ShuttingDown, "the encoder has stopped")))
    }
}

impl Drop for TextQueue {
    fn drop(&mut self) {
        self.waiting.close();
        drop(self.thread.take().map(JoinHandle::join));
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[tokio::test]
    async fn a_text_overtakes_another_tenants_backlog_even_if_it_contains_the_same_text() {
        let (release, blocker) = std::sync::mpsc::channel::<()>();
        let mut runs = 0.0;
        let count_runs = move |_: &str| {
            let _ = blocker.recv_timeout(Duration::from_secs(60));
            runs += 1.0;
            Ok(vec![runs])
        };
        let queue = TextQueue::start(1, count_runs).unwrap();
        let deadline = Deadline::after(Duration::from_secs(60));
        let request = |text: usize, tenant| Box::pin(queue.embed(text.to_string(), tenant, deadline));
        let mut requests: Vec<_> = (0..513).map(|text| request(text, 1)).chain([request(512, 2)]).collect();
        assert!(requests.iter_mut().all(|request| request.now_or_never().is_none()));
        let error = request(999, 1).await.unwrap_err();
        assert!(
            error.reason == Reason::Overloaded && error.message.contains("1024 texts"),
            "{error}"
        );
        drop(release);
        assert_eq!(
            futures::future::try_join_all(requests).await.unwrap()[512..],
            [[2.0], [2.0]]
        );
    }
}
