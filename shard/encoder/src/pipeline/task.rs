//! The tasks that represent an image in the decode queue and the inference queues.
//!
//! A view is one crop of an image, resized to the input size of a model. Each view takes one inference run.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use omma_cluster::embeddings::Embeddings;
use omma_common::boxes;
use omma_common::deadline::Deadline;
use omma_common::error::{ApiError, Reason};
use omma_common::telemetry::ParentSpan;
use omma_common::vector::{InvalidVector, normalize};
use omma_media::prepare::{CropMode, Options, STRETCHED_WEIGHT, View};
use omma_server::fair::QuotaGuard;
use tokio::sync::oneshot;

use super::EncodedImage;
use super::decode::PipelineState;
use super::decoder::ModelInput;
use super::fair_queue::Lane;
use super::latest_start::LatestStart;
use super::model_queue::ModelQueue;
use crate::cores::PendingQuery;
use crate::error::deadline_exceeded;

/// Specifies what to compute for an image.
pub(crate) struct EncodeSpec {
    /// For each model, which views to embed.
    pub(crate) crop_modes: Vec<CropMode>,
    pub(crate) options: Options,
}

/// The state of the request for one image, including the channel for its result.
pub(super) struct RequestContext {
    /// The sub-queue in which the image waits. It depends on the tenant, the priority and the set of models.
    pub(super) lane: Lane,
    /// The models to run, in order.
    pub(super) models: Vec<Arc<ModelQueue>>,
    pub(super) sender: oneshot::Sender<Result<EncodedImage, ApiError>>,
    pub(super) deadline: Deadline,
    pub(super) spec: EncodeSpec,
    pub(super) trace: ParentSpan,
    /// Counts the image toward the pipeline's limit on images until the request ends.
    pub(super) _reservation: QuotaGuard,
}

/// An image that waits to be decoded.
pub(super) struct DecodeTask {
    pub(super) content: Bytes,
    pub(super) context: RequestContext,
    pub(super) queued_at: Instant,
    /// The time by which decoding must start for a query to meet its deadline. `None` for writes.
    pub(super) latest_start: Option<LatestStart>,
    /// Counts `content` toward the pipeline's limit on queued bytes.
    pub(super) _bytes_reservation: QuotaGuard,
    /// Counts the image as waiting to be decoded, with one guard for each model. See [`ModelQueue::track_undecoded`].
    pub(super) _undecoded_guards: Vec<Arc<()>>,
}

/// An image that waits for inference.
pub(super) struct InferenceTask {
    /// The views that remain to be embedded, grouped by model. The task is queued again for each view, so that an image
    /// with many views does not block other images.
    pub(super) inputs: VecDeque<ModelInput>,
    /// The time that the current model has spent on this image so far. The images of a batch share the batch's time.
    pub(super) inference_time: Duration,
    /// The result, with the embeddings computed so far.
    pub(super) encoded: EncodedImage,
    pub(super) context: RequestContext,
    pub(super) queued_at: Instant,
    pub(super) _tenant_permit: Option<TenantPermit>,
    /// The cores that a query needs, while it is queued for this node's CPU or runs on it.
    pub(super) _claim: Option<PendingQuery>,
    /// Whether the task must run locally, because it came from another node, or offloading it has been tried already.
    pub(super) is_local_only: bool,
    /// Whether finishing this task increments the image counter. If another node sends several views of an image, only
    /// the last view does.
    pub(super) increments_image_counter: bool,
}

/// While this guard exists, a decoded image still counts toward its tenant's limit on images in progress.
pub(super) struct TenantPermit {
    pipeline: Arc<PipelineState>,
    lane: Lane,
}

impl TenantPermit {
    pub(super) fn hold(pipeline: &Arc<PipelineState>, lane: Lane) -> Self {
        pipeline.decode_queue.hold(lane);
        Self {
            pipeline: Arc::clone(pipeline),
            lane,
        }
    }
}

impl Drop for TenantPermit {
    fn drop(&mut self) {
        self.pipeline.decode_queue.release(self.lane);
    }
}

impl InferenceTask {
    /// Whether the current model has no more views to embed after the view at the front of `inputs`.
    pub(super) fn is_last_view_for_model(&self) -> bool {
        self.inputs.get(1).map(|next| next.model) != self.inputs.front().map(|first| first.model)
    }

    /// Removes the first input, and adds its `embedding` to the result.
    fn add_embedding(&mut self, mut embedding: Vec<f32>) -> Result<(), InvalidVector> {
        let Some(ModelInput { model, view, .. }) = self.inputs.pop_front() else {
            return Ok(());
        };
        self.context.models[model].setup.finish_output(&mut embedding)?;

        let Embeddings { whole_image, parts } = &mut self.encoded.embeddings[model];
        match view {
            View::ModelDefault => *whole_image = embedding,
            View::Region(window) => parts.push((boxes::from_array(window), embedding)),
            View::Stretched => {
                // This view is the uncropped image, stretched to the model's input size. The result already holds the
                // embedding of the model's default view, a center crop. Replace it with a weighted mean of the two.
                for (value, stretched_value) in whole_image.iter_mut().zip(&embedding) {
                    *value += STRETCHED_WEIGHT * (stretched_value - *value);
                }
                normalize(whole_image, embedding.len())?;
            }
        }
        Ok(())
    }

    /// Records the `embedding` of the first input, and schedules the next run.
    pub(super) fn complete_run(mut self, embedding: Vec<f32>, now: Instant) {
        match self.add_embedding(embedding) {
            Ok(()) => Self { queued_at: now, ..self }.schedule_next(),
            Err(error) => {
                self.context.respond(Err(ApiError::new(
                    Reason::Internal,
                    format!("the model's output {error}"),
                )));
            }
        }
    }

    /// Queues the next run, or sends the result if no input remains.
    pub(super) fn schedule_next(self) {
        match self
            .inputs
            .front()
            .map(|input| Arc::clone(&self.context.models[input.model]))
        {
            Some(model) => model.dispatch(self),
            None => self.context.respond(Ok(self.encoded)),
        }
    }
}

impl RequestContext {
    pub(super) fn respond(self, result: Result<EncodedImage, ApiError>) {
        // Sending only fails if the caller no longer waits for the result.
        let _ = self.sender.send(result);
    }

    /// Returns `None` if the caller has gone away, or if the deadline has passed, in which case the caller gets an
    /// error.
    pub(super) fn check_active(self) -> Option<Self> {
        if self.sender.is_closed() {
            None
        } else if self.deadline.has_passed() {
            self.respond(Err(deadline_exceeded()));
            None
        } else {
            Some(self)
        }
    }
}
