//! The texts that wait for a tower, and the thread that runs it. There is one for all texts, since the weights of a vocabulary can
//! take gigabytes.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use omma_common::deadline::Deadline;
use omma_common::error::{ApiError, Reason};
use quick_cache::sync::Cache;
use tokio::sync::oneshot;

use crate::MAX_TEXT_BYTES;
use crate::error::{Problem, no_thread};
use crate::pipeline::fair_queue::{FairQueue, Flow};
use crate::pipeline::latest_start::LatestStart;
use crate::pipeline::places::{Place, Places};

/// Most texts that wait for the tower or are in it.
const MAX_WAITING: usize = 1024;
/// Queries repeat, so the embeddings of recent texts are cached, up to this many bytes.
const CACHE_BYTES: usize = 32 << 20;

struct Call {
    text: String,
    latest_start: LatestStart,
    answer: oneshot::Sender<Result<Vec<f32>, ApiError>>,
    _place: Place,
}

/// Dropping it blocks until the thread has ended and freed the tower.
pub(super) struct TextQueue {
    waiting: Arc<FairQueue<Call>>,
    places: Arc<Places>,
    pub(super) embeddings: Arc<Cache<String, Vec<f32>>>,
    thread: Option<JoinHandle<()>>,
}

impl TextQueue {
    /// Starts the thread. `infer` returns embeddings of this `dimension`.
    pub(super) fn start(
        dimension: usize,
        mut infer: impl FnMut(&str) -> Result<Vec<f32>, Problem> + Send + 'static,
    ) -> Result<Self, ApiError> {
        let embeddings = Arc::new(Cache::new(
            CACHE_BYTES / (size_of::<f32>() * dimension + MAX_TEXT_BYTES),
        ));
        let waiting = Arc::new(FairQueue::new(1));
        let queue = Arc::clone(&waiting);
        let cache = Arc::clone(&embeddings);
        let answer = move |_, call: Call| {
            let compute = || {
                call.latest_start.check()?;
                catch_unwind(AssertUnwindSafe(|| infer(&call.text)))
                    .unwrap_or_else(|_| Err("the runtime panicked".into()))
                    .map_err(|e| ApiError::new(Reason::Internal, format!("the text could not be encoded: {e}")))
            };
            if !call.answer.is_closed() {
                // Equal texts that arrive together are encoded once.
                let embedding = cache.get_or_insert_with(call.text.as_str(), compute);
                let _ = call.answer.send(embedding);
            }
        };
        let thread = std::thread::Builder::new()
            .name("omma-text".to_owned())
            .spawn(move || queue.serve(answer));
        let places = Places::new(MAX_WAITING, "texts that wait for a model", None);
        Ok(Self {
            waiting,
            places,
            embeddings,
            thread: Some(thread.map_err(no_thread)?),
        })
    }

    pub(super) async fn embed(&self, text: String, tenant: u64, deadline: Deadline) -> Result<Vec<f32>, ApiError> {
        let late = || ApiError::new(Reason::DeadlineExceeded, "the text was not encoded before the deadline");
        if deadline.passed() {
            return Err(late());
        }
        if let Some(known) = self.embeddings.get(&text) {
            return Ok(known);
        }
        self.waiting.forget(|call| call.answer.is_closed());
        let flow = Flow {
            client: tenant,
            urgent: true,
        };
        let (answer, answered) = oneshot::channel();
        let latest_start = LatestStart::admit(deadline, Duration::ZERO, Duration::ZERO)?;
        let _place = self.places.take(flow, 1)?;
        self.waiting.push(
            flow.into(),
            deadline,
            Call {
                text,
                latest_start,
                answer,
                _place,
            },
        );
        let answered = tokio::time::timeout_at(deadline.instant(), answered)
            .await
            .map_err(|_| late())?;
        answered.unwrap_or_else(|_| Err(ApiError::new(Reason::ShuttingDown, "the encoder has stopped")))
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
    async fn a_text_passes_the_flood_of_another_tenant_even_if_that_has_the_same_text() {
        let (release, held) = std::sync::mpsc::channel::<()>();
        let mut runs = 0.0;
        let count_runs = move |_: &str| {
            let _ = held.recv_timeout(Duration::from_secs(60));
            runs += 1.0;
            Ok(vec![runs])
        };
        let queue = TextQueue::start(1, count_runs).unwrap();
        let deadline = Deadline::after(Duration::from_secs(60));
        let call = |text: usize, tenant| Box::pin(queue.embed(text.to_string(), tenant, deadline));
        let mut calls: Vec<_> = (0..513).map(|text| call(text, 1)).chain([call(512, 2)]).collect();
        assert!(calls.iter_mut().all(|waiting| waiting.now_or_never().is_none()));
        let refused = call(999, 1).await.unwrap_err();
        assert!(
            refused.reason == Reason::Overloaded && refused.message.contains("1024 texts"),
            "{refused}"
        );
        drop(release);
        assert_eq!(
            futures::future::try_join_all(calls).await.unwrap()[512..],
            [[2.0], [2.0]]
        );
    }
}
