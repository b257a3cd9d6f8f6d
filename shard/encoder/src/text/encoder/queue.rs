//! The request queue of a text encoder, and its worker threads.
//!
//! A *flow* is the unit of fair queuing in the encoder: either the queries ("urgent") or the writes of one tenant.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use omma_common::deadline::Deadline;
use omma_common::error::{ApiError, Reason};
use omma_server::fair::{FairQuota, QuotaGuard};
use quick_cache::sync::Cache;
use tokio::sync::oneshot;

use crate::MAX_TEXT_BYTES;
use crate::cores::{PendingQuery, Purpose, RunningTask};
use crate::error::{BoxError, queue_full, spawn_error};
use crate::pipeline::fair_queue::{FairQueue, Flow};
use crate::pipeline::latest_start::LatestStart;

/// The maximum number of texts that are queued or in progress.
const MAX_QUEUED_TEXTS: usize = 1024;
/// Queries repeat, so the embeddings of recent texts are cached, up to this many bytes.
const CACHE_BYTES: usize = 32 << 20;

struct TextRequest {
    text: String,
    /// The latest time at which encoding may start and still meet the deadline. After that, the request is rejected.
    latest_start: LatestStart,
    sender: oneshot::Sender<Result<Vec<f32>, ApiError>>,
    /// Holds the request's share of the queue's capacity until the request is dropped.
    _reservation: QuotaGuard,
}

/// The queue and cache of a text encoder. Dropping it blocks until the workers have stopped and freed the encoder.
pub(super) struct TextQueue {
    pending_requests: Arc<FairQueue<TextRequest>>,
    capacity: Arc<FairQuota>,
    pub(super) embedding_cache: Arc<Cache<String, Vec<f32>>>,
    /// The most threads that share the work on one text.
    threads_per_text: usize,
    workers: Vec<JoinHandle<()>>,
}

impl TextQueue {
    /// Starts threads for `workers` queries, and for as many other texts. `infer` returns embeddings of this `dimension`.
    pub(super) fn start(
        dimension: usize,
        workers: usize,
        threads_per_text: usize,
        infer: impl Fn(&str) -> Result<Vec<f32>, BoxError> + Send + Sync + 'static,
    ) -> Result<Self, ApiError> {
        let embedding_cache = Arc::new(Cache::new(
            CACHE_BYTES / (size_of::<f32>() * dimension + MAX_TEXT_BYTES),
        ));
        let cache = Arc::clone(&embedding_cache);

        let handle_request = Arc::new(move |flow: Flow, request: TextRequest| {
            let compute = || {
                request.latest_start.check()?;
                let _task = RunningTask::new(if flow.is_urgent {
                    Purpose::Query
                } else {
                    Purpose::Background
                });
                catch_unwind(AssertUnwindSafe(|| infer(&request.text)))
                    .unwrap_or_else(|_| Err("the runtime panicked".into()))
                    .map_err(|error| ApiError::new(Reason::Internal, format!("the text could not be encoded: {error}")))
            };
            if !request.sender.is_closed() {
                let embedding = if flow.is_urgent {
                    // Check the cache again: an equal text may have been encoded while this request was queued.
                    cache.get_or_insert_with(request.text.as_str(), compute)
                } else {
                    compute()
                };
                let _ = request.sender.send(embedding);
            }
        });

        let mut queue = Self {
            pending_requests: Arc::new(FairQueue::new(workers).with_limit_per_urgency(workers)),
            capacity: FairQuota::new(MAX_QUEUED_TEXTS),
            embedding_cache,
            threads_per_text,
            workers: Vec::new(),
        };
        for index in 0..2 * workers {
            let requests = Arc::clone(&queue.pending_requests);
            let handle_request = Arc::clone(&handle_request);
            let worker = std::thread::Builder::new()
                .name(format!("omma-text-{index}"))
                .spawn(move || requests.serve(&*handle_request));
            queue.workers.push(worker.map_err(spawn_error)?);
        }
        Ok(queue)
    }

    /// Embeds `text`. Only urgent flows, which carry search queries, use the cache.
    pub(super) async fn embed(&self, text: String, flow: Flow, deadline: Deadline) -> Result<Vec<f32>, ApiError> {
        let deadline_exceeded =
            || ApiError::new(Reason::DeadlineExceeded, "the text was not encoded before the deadline");
        if deadline.has_passed() {
            return Err(deadline_exceeded());
        }
        if flow.is_urgent
            && let Some(embedding) = self.embedding_cache.get(&text)
        {
            return Ok(embedding);
        }

        self.pending_requests
            .remove_cancelled(|request| request.sender.is_closed());
        let (sender, receiver) = oneshot::channel();
        // There are no estimates of the queue time and the processing time for texts, so both are passed as zero.
        let latest_start = LatestStart::admit(deadline, Duration::ZERO, Duration::ZERO)?;
        let _reservation = flow
            .try_reserve(&self.capacity, 1)
            .ok_or_else(|| queue_full(MAX_QUEUED_TEXTS, "texts that wait for a model", None))?;
        let _claim = flow.is_urgent.then(|| PendingQuery::new(self.threads_per_text));
        self.pending_requests.push(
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
        self.pending_requests.close();
        for worker in self.workers.drain(..) {
            let _ = worker.join();
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[tokio::test]
    async fn a_background_text_is_not_cached() {
        let queue = TextQueue::start(1, 1, 1, |_: &str| Ok(vec![1.0])).unwrap();
        let deadline = Deadline::after(Duration::from_secs(60));
        assert_eq!(queue.embed("dog".into(), Flow::DEFAULT, deadline).await.unwrap(), [1.0]);
        assert!(queue.embedding_cache.is_empty());
    }

    #[tokio::test]
    async fn one_tenants_texts_run_on_all_workers_at_once() {
        let barrier = std::sync::Barrier::new(3);
        let wait_for_the_others = move |_: &str| Ok(vec![f32::from(barrier.wait().is_leader())]);
        // Dropping the queue would block if the workers were stuck at the barrier.
        let queue = Box::leak(Box::new(TextQueue::start(1, 3, 1, wait_for_the_others).unwrap()));
        let deadline = Deadline::after(Duration::from_secs(60));
        let texts = ["a", "b", "c"].map(|text| queue.embed(text.into(), Flow::DEFAULT, deadline));
        let results = futures::future::try_join_all(texts).await.unwrap();
        assert_eq!(results.concat().iter().sum::<f32>(), 1.0);
    }

    #[tokio::test]
    async fn a_text_overtakes_another_tenants_backlog_even_if_it_contains_the_same_text() {
        let (release, blocker) = std::sync::mpsc::channel::<()>();
        let state = parking_lot::Mutex::new((blocker, 0.0));
        // The fake encoder blocks until `release` is dropped. Its "embedding" is the sequence number of the run.
        let count_runs = move |_: &str| {
            let (blocker, runs) = &mut *state.lock();
            let _ = blocker.recv_timeout(Duration::from_secs(60));
            *runs += 1.0;
            Ok(vec![*runs])
        };
        let queue = TextQueue::start(1, 1, 1, count_runs).unwrap();
        let deadline = Deadline::after(Duration::from_secs(60));
        let flow = |tenant| Flow {
            tenant,
            is_urgent: true,
        };
        let request = |text: usize, tenant| Box::pin(queue.embed(text.to_string(), flow(tenant), deadline));
        // Tenant 1 fills its share of the queue, which is about half. Tenant 2 then sends tenant 1's last text.
        let mut requests: Vec<_> = (0..513).map(|text| request(text, 1)).chain([request(512, 2)]).collect();
        assert!(requests.iter_mut().all(|request| request.now_or_never().is_none()));
        let error = request(999, 1).await.unwrap_err();
        assert!(
            error.reason == Reason::Overloaded && error.message.contains("1024 texts"),
            "{error}"
        );
        drop(release);
        // Tenant 2's text is encoded second, and tenant 1's last request gets that result from the cache.
        assert_eq!(
            futures::future::try_join_all(requests).await.unwrap()[512..],
            [[2.0], [2.0]]
        );
    }
}
