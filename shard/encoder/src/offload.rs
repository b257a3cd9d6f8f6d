//! Offloads inference to remote encoders, and runs inference on behalf of other nodes.
//!
//! A remote encoder is another node, usually with a GPU, that runs inference for this node.
//! A view is one crop of an image, resized to the input size of a model. Each view takes one inference run.

use std::sync::Arc;

use omma_common::deadline::Deadline;
use omma_common::error::ApiError;
use omma_media::prepare::CropMode;

use crate::inference::gpu::cosine;
use crate::pipeline::model_queue::ModelQueue;
use crate::{Encoder, Flow, InferenceRequest, Load, LoadedModel, OffloadedTask, RemoteEncoderHandle};

/// The minimum cosine similarity between two nodes' embeddings of the test image. It allows for one node computing in 8
/// bits and the other in 16.
const MIN_SIMILARITY: f32 = 0.95;
/// A lower bound on the measured time per image, which keeps the throughput finite.
const MIN_SECONDS_PER_IMAGE: f64 = 1e-6;

impl LoadedModel {
    fn queue(&self, is_background: bool) -> &Arc<ModelQueue> {
        if is_background {
            &self.inner.job_workers.queue
        } else {
            &self.inner.request_workers.queue
        }
    }

    /// Returns a request with a test image, which verifies that a remote encoder computes correct embeddings.
    pub fn self_test_request(&self, deadline: Deadline) -> InferenceRequest {
        let pixels = self.inner.reference.pixels.clone();
        InferenceRequest {
            pixels,
            // The flow identifies the tenant for fair queuing. The test belongs to no tenant.
            flow: Flow::DEFAULT,
            is_background: false,
            is_last_view: true,
            deadline,
        }
    }

    /// Checks the `embedding` that a remote encoder returned for [`LoadedModel::self_test_request`].
    ///
    /// # Errors
    /// Returns the cosine similarity to the local embedding if it is too low.
    pub fn check_self_test(&self, embedding: Vec<f32>) -> Result<(), f32> {
        let similarity = cosine(embedding, self.inner.reference.embedding.clone());
        if similarity >= MIN_SIMILARITY {
            Ok(())
        } else {
            Err(similarity)
        }
    }

    /// Registers a remote encoder for background jobs or for requests. `send` receives the tasks that the remote
    /// encoder is expected to finish sooner than any other node, given its `load`. `send` must not block.
    pub fn add_remote_encoder(
        &self,
        is_background: bool,
        load: Load,
        send: impl Fn(OffloadedTask) + Send + Sync + 'static,
    ) -> RemoteEncoderHandle {
        RemoteEncoderHandle::new(self.queue(is_background), load, Box::new(send))
    }

    /// Whether `remote` is registered with this instance of the model, rather than one that was loaded earlier.
    pub fn has_remote_encoder(&self, remote: &RemoteEncoderHandle) -> bool {
        remote.is_registered_with(&self.inner.request_workers.queue)
            || remote.is_registered_with(&self.inner.job_workers.queue)
    }

    /// Returns the model's load on this node, either from background jobs or from requests.
    pub fn current_load(&self, is_background: bool) -> Load {
        self.queue(is_background).advertised_load()
    }

    /// Returns the highest throughput that the model has sustained on this node, excluding decoding. A model that crops
    /// its input needs two runs per image: one for the center crop, and one for the whole image.
    pub fn images_per_second(&self) -> f64 {
        let seconds_per_run = match self.gpu_failure() {
            None => {
                let request_speed = self.inner.request_workers.queue.best_speed();
                let job_speed = self.inner.job_workers.queue.best_speed();
                request_speed.seconds_per_image.min(job_speed.seconds_per_image)
            }
            Some(_) => self.inner.speed_on_cpu.seconds_per_image,
        };
        // The number of runs does not depend on the image size, so any size will do.
        let runs_per_image = CropMode::WholeImage
            .views(&self.inner.model.preprocessing, (1, 1))
            .len();
        (seconds_per_run * runs_per_image as f64)
            .max(MIN_SECONDS_PER_IMAGE)
            .recip()
    }

    /// Returns how many images a job must keep in flight to saturate this node and its remote encoders.
    pub fn job_concurrency(&self) -> usize {
        self.inner.job_workers.queue.target_concurrency()
    }
}

impl Encoder {
    /// Runs `model` for another node. Returns an embedding of unit length, or a detector's predictions.
    ///
    /// # Errors
    /// Fails like [`Encoder::encode`], or if the pixels do not match the model's input size.
    pub async fn infer(&self, request: InferenceRequest, model: &LoadedModel) -> Result<Vec<f32>, ApiError> {
        let pipeline = if request.is_background {
            &self.0.job_pipeline
        } else {
            &self.0.request_pipeline
        };
        let queue = model.queue(request.is_background);
        pipeline.infer(request, queue).await
    }
}
