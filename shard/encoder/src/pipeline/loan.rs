//! A decoded picture while a helper has it. Whatever becomes of the helper, the picture is not lost.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use omma_common::deadline::Deadline;
use omma_common::vector::normalise;

use super::fair_queue::Flow;
use super::helpers::HelperState;
use super::model_queue::ModelQueue;
use super::picture::Decoded;
use crate::metrics::LENT;

/// A helper has failed if it takes this much longer than three times what was expected.
const PATIENCE: Duration = Duration::from_secs(1);

/// One run of a model, as one node asks another for it.
#[derive(Debug, Clone)]
pub struct Inference {
    /// What the model is to see: RGB, row by row.
    pub pixels: Bytes,
    /// Where it is to wait.
    pub flow: Flow,
    /// Jobs have queues of their own.
    pub is_of_job: bool,
    /// A picture is counted by the node that runs its last view.
    pub is_last_view: bool,
    /// That of its request.
    pub deadline: Deadline,
}

/// One view of a picture, for a helper. If it is dropped, the helper has failed, and another node gets the picture.
pub struct Loan {
    /// What the helper is to do.
    pub inference: Inference,
    job: Option<Box<Decoded>>,
    queue: Arc<ModelQueue>,
    helper: Arc<HelperState>,
    lent_at: Instant,
    expected: Duration,
}

impl Loan {
    pub(super) fn new(job: Decoded, queue: Arc<ModelQueue>, helper: Arc<HelperState>, expected_seconds: f64) -> Self {
        let pixels = job.inputs.front().map(|input| input.pixels.clone()).unwrap_or_default();
        let flow = job.ticket.lane.flow;
        let deadline = job.ticket.deadline;
        let is_of_job = queue.is_for_jobs();
        let is_last_view = job.is_last_run_of_model();
        let inference = Inference {
            pixels,
            flow,
            is_of_job,
            is_last_view,
            deadline,
        };
        let expected = Duration::try_from_secs_f64(expected_seconds).unwrap_or_default();
        Self {
            inference,
            job: Some(Box::new(job)),
            queue,
            helper,
            lent_at: Instant::now(),
            expected,
        }
    }

    fn take(&mut self) -> Option<Decoded> {
        let job = *self.job.take()?;
        self.helper
            .account
            .lock()
            .returned((self.inference.flow, job.inputs.len()));
        Some(job)
    }

    /// Takes the helper's answer: the `embedding`, how long it has `held` the picture, and how many are `ahead` of a further one.
    /// An unusable embedding counts as its failure.
    pub fn finish(mut self, mut embedding: Vec<f32>, held: Duration, ahead: usize) {
        let is_usable = normalise(&mut embedding, self.queue.setup.dimension).is_ok();
        let Some(mut job) = Some(&mut self).filter(|_| is_usable).and_then(Self::take) else {
            return;
        };
        let end = Instant::now();
        job.spent += self
            .helper
            .account
            .lock()
            .answered((end - self.lent_at).saturating_sub(held), ahead, end);
        if job.is_last_run_of_model() {
            self.queue
                .wait_estimate
                .inferred(self.inference.flow, std::mem::take(&mut job.spent));
        }
        LENT.with(&["done"]).inc();
        job.ticket
            .trace
            .interval("inference on another node", self.lent_at, end, &[]);
        job.encoded.inference += end - self.lent_at;
        self.queue.wake_decoders();
        job.go_on(embedding, end);
    }

    /// Runs the picture on this node after all. The helper is not blamed: any client can send pictures that it must refuse.
    pub fn take_back(mut self) {
        if let Some(job) = self.take() {
            LENT.with(&["taken_back"]).inc();
            Decoded {
                stays_here: true,
                ..job
            }
            .pass_on();
        }
    }

    /// Returns the loan if its answer is still worth waiting for.
    #[must_use]
    pub fn unless_overdue(self) -> Option<Self> {
        let waited = self.lent_at.elapsed();
        if waited > 3 * self.expected + PATIENCE {
            None
        } else if waited > 2 * self.expected && waited > self.inference.deadline.left() {
            self.take_back();
            None
        } else {
            Some(self)
        }
    }
}

impl Drop for Loan {
    fn drop(&mut self) {
        if let Some(job) = self.take() {
            LENT.with(&["failed"]).inc();
            self.helper.account.lock().failed(Instant::now());
            job.pass_on();
        }
    }
}
