//! Tracks an image while a remote encoder works on it, and reschedules the image if that encoder fails.
//!
//! A remote encoder is another node, usually with a GPU, that runs inference for this node.
//! A view is one crop of an image, resized to the input size of a model. Each view takes one inference run.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use omma_common::deadline::Deadline;

use super::fair_queue::Flow;
use super::model_queue::ModelQueue;
use super::remote_encoders::RemoteEncoder;
use super::task::InferenceTask;
use crate::metrics::OFFLOADED;

/// A remote encoder has failed if it takes longer than three times the expected time plus this period.
const GRACE_PERIOD: Duration = Duration::from_secs(1);

/// A request from one node to another to run a model on one view of an image.
#[derive(Debug, Clone)]
pub struct InferenceRequest {
    /// The resized and cropped RGB pixels, in row-major order.
    pub pixels: Bytes,
    /// The tenant and the priority, for fair queuing.
    pub flow: Flow,
    /// Whether the request belongs to a background job. Jobs have separate queues.
    pub is_background: bool,
    /// Whether this is the image's last view. The node that runs it counts the image in its statistics.
    pub is_last_view: bool,
    /// The deadline of the original request.
    pub deadline: Deadline,
}

/// One view of an image that was sent to a remote encoder. Dropping it unfinished counts as a failure of that encoder,
/// and reschedules the image.
pub struct OffloadedTask {
    /// The request to send to the remote encoder.
    pub request: InferenceRequest,
    /// The image's local state. `None` once the view has been completed or rescheduled.
    task: Option<Box<InferenceTask>>,
    queue: Arc<ModelQueue>,
    remote: Arc<RemoteEncoder>,
    sent_at: Instant,
    expected_time: Duration,
}

impl OffloadedTask {
    pub(super) fn new(
        task: InferenceTask,
        queue: Arc<ModelQueue>,
        remote: Arc<RemoteEncoder>,
        expected_seconds: f64,
    ) -> Self {
        let pixels = task
            .inputs
            .front()
            .map(|input| input.pixels.clone())
            .unwrap_or_default();
        let flow = task.context.lane.flow;
        let deadline = task.context.deadline;
        let is_background = queue.is_for_jobs();
        let is_last_view = task.is_last_view_for_model();
        let request = InferenceRequest {
            pixels,
            flow,
            is_background,
            is_last_view,
            deadline,
        };
        let expected_time = Duration::try_from_secs_f64(expected_seconds).unwrap_or_default();
        Self {
            request,
            task: Some(Box::new(task)),
            queue,
            remote,
            sent_at: Instant::now(),
            expected_time,
        }
    }

    /// Takes the task out, and removes it from the remote encoder's images in flight. Returns `None` on later calls.
    fn take_task(&mut self) -> Option<InferenceTask> {
        let task = *self.task.take()?;
        self.remote
            .stats
            .lock()
            .remove_in_flight(self.request.flow, task.inputs.len());
        Some(task)
    }

    /// Completes the task with the remote encoder's `embedding`. An invalid embedding counts as a failure.
    ///
    /// `remote_time` is how long the task spent on the remote node, and `queue_length` is that node's backlog.
    pub fn finish(mut self, mut embedding: Vec<f32>, remote_time: Duration, queue_length: usize) {
        if self.queue.setup.finish_output(&mut embedding).is_err() {
            // Dropping `self` records the failure and reschedules the image.
            return;
        }
        let Some(mut task) = self.take_task() else { return };

        let end = Instant::now();
        let network_time = (end - self.sent_at).saturating_sub(remote_time);
        let time_per_image = self
            .remote
            .stats
            .lock()
            .record_response(network_time, queue_length, end);
        // Sum the time over all views that this model embeds. The total is used to estimate queue waiting times.
        task.inference_time += time_per_image;
        if task.is_last_view_for_model() {
            self.queue
                .wait_estimate
                .record_inference(self.request.flow, std::mem::take(&mut task.inference_time));
        }

        OFFLOADED.with(&["done"]).inc();
        task.context
            .trace
            .record_child("inference on another node", self.sent_at, end, &[]);
        task.encoded.inference_time += end - self.sent_at;
        // Decoder threads wait until an encoder has room for another image, which may now be the case.
        self.queue.wake_decoders();
        task.complete_run(embedding, end);
    }

    /// Runs the task locally, after the remote encoder rejected it or was too slow for its deadline. This does not
    /// count as a failure of the remote encoder, because a healthy encoder also rejects a tenant that exceeds its share
    /// of the queue.
    pub fn run_locally(mut self) {
        if let Some(task) = self.take_task() {
            OFFLOADED.with(&["taken_back"]).inc();
            InferenceTask {
                is_local_only: true,
                ..task
            }
            .schedule_next();
        }
    }

    /// Returns the task if its response is still worth waiting for. Otherwise, reschedules the image.
    #[must_use]
    pub fn check_timeout(self) -> Option<Self> {
        let elapsed = self.sent_at.elapsed();
        if elapsed > 3 * self.expected_time + GRACE_PERIOD {
            // Dropping the task records the failure and reschedules the image.
            None
        } else if elapsed > 2 * self.expected_time && elapsed > self.request.deadline.remaining() {
            // The response is overdue, and more than half of the time until the deadline is gone. Use the remaining
            // time to run the model locally.
            self.run_locally();
            None
        } else {
            Some(self)
        }
    }
}

impl Drop for OffloadedTask {
    fn drop(&mut self) {
        if let Some(task) = self.take_task() {
            OFFLOADED.with(&["failed"]).inc();
            self.remote.stats.lock().record_failure(Instant::now());
            task.schedule_next();
        }
    }
}
