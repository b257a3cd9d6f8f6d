//! The main loop of the decode threads. Each thread drives one sandboxed child process.
//!
//! A flow is the unit of fair queuing: either the queries or the writes of one tenant.
//! A lane is the sub-queue for the images of one flow that need the same set of models.

use std::collections::VecDeque;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use omma_cluster::embeddings::Embeddings;
use omma_common::error::ApiError;
use omma_media::prepare::Request;
use omma_server::fair::Budget;

use super::decoder::{Decoder, ModelInput};
use super::fair_queue::FairQueue;
use super::latest_start::LatestStart;
use super::model_queue::Counters;
use super::task::{DecodeTask, InferenceTask, RequestContext, TenantPermit};
use super::{EncodedImage, Workload};
use crate::EncoderConfig;
use crate::cores::{Purpose, RunningTask};
use crate::error::{deadline_exceeded, spawn_error};
use crate::metrics::DECODE_SECONDS;

/// State that the threads of a pipeline share.
pub(super) struct PipelineState {
    pub(super) config: EncoderConfig,
    pub(super) workload: Workload,
    pub(super) decode_queue: FairQueue<DecodeTask>,
    /// Limits the total memory of the images that are being decoded.
    pub(super) budget: Arc<Budget>,
    /// The numbers of images and batches, summed over all models.
    pub(super) counters: Counters,
}

impl PipelineState {
    /// Decodes until the queue closes.
    pub(super) fn decode_loop(self: &Arc<Self>) {
        if self.workload == Workload::Jobs {
            omma_server::os::lower_to_job_priority();
        }

        let mut decoder = Decoder::new(self.config.decode_timeout);
        // Backpressure: only decode an image if the inference queues of all its models have room for it.
        let has_room = |next: &DecodeTask| {
            next.context
                .models
                .iter()
                .all(|model| model.has_room(next.context.lane))
        };
        let batch_size = 1;
        let batch_wait = Duration::ZERO;
        while let Some((lane, task)) = self
            .decode_queue
            .pop_ready(batch_size, batch_wait, has_room)
            .and_then(|mut batch| batch.pop())
        {
            let start = Instant::now();
            self.decode(&mut decoder, task, start);
            self.decode_queue.finish(lane, start.elapsed());
        }
    }

    /// Decodes an image and schedules its inference, or responds with the error.
    fn decode(self: &Arc<Self>, decoder: &mut Decoder, task: DecodeTask, start: Instant) {
        let DecodeTask {
            content,
            context,
            queued_at,
            latest_start,
            _bytes_reservation,
            _undecoded_guards,
        } = task;
        // Each model counts the images that are waiting to be decoded for it. Remove this image from those counts.
        drop(_undecoded_guards);

        let Some(context) = context.check_active() else { return };
        // Reject a query that has waited so long that it is unlikely to finish before its deadline.
        if let Some(Err(error)) = latest_start.map(LatestStart::check) {
            return context.respond(Err(error));
        }

        context.trace.record_child("decode queue", queued_at, start, &[]);
        let result = self.prepare(decoder, &content, &context);
        let end = Instant::now();
        let queue_time = start - queued_at;
        let decode_time = end - start;
        context.trace.record_child("decode", start, end, &[]);
        for model in &context.models {
            model.wait_estimate.record_decode(context.lane.flow, decode_time);
        }

        match result {
            Ok((inputs, encoded)) => {
                if self.workload == Workload::Requests {
                    DECODE_SECONDS.observe_duration(decode_time);
                }
                // Inference on the CPU uses the same cores as decoding, so the image keeps counting toward its tenant's
                // concurrency limit.
                let _tenant_permit = context
                    .models
                    .iter()
                    .any(|model| model.setup.runs_on_cpu)
                    .then(|| TenantPermit::hold(self, context.lane));
                let embeddings = vec![Embeddings::default(); context.models.len()];
                let encoded = EncodedImage {
                    decode_time,
                    queue_time,
                    embeddings,
                    ..encoded
                };
                InferenceTask {
                    inputs,
                    inference_time: Duration::ZERO,
                    encoded,
                    context,
                    queued_at: end,
                    _tenant_permit,
                    _claim: None,
                    is_local_only: false,
                    increments_image_counter: true,
                }
                .schedule_next();
            }
            Err(error) => context.respond(Err(error)),
        }
    }

    /// Decodes and preprocesses `file`. Returns the model inputs, and a result that has no embeddings yet.
    fn prepare(
        &self,
        decoder: &mut Decoder,
        file: &[u8],
        context: &RequestContext,
    ) -> Result<(VecDeque<ModelInput>, EncodedImage), ApiError> {
        let models = context
            .models
            .iter()
            .map(|model| model.setup.preprocessing.clone())
            .zip(context.spec.crop_modes.clone());
        let max_pixels = self.config.max_image_pixels;
        let options = context.spec.options;
        let request = Request {
            max_pixels,
            models: models.collect(),
            options,
        };

        let tenant = context.lane.flow.tenant;
        let mut memory_permit = None;
        // All background jobs share a limited number of cores, so a job must first wait for a free core.
        let _core_permit = match self.workload {
            Workload::Jobs => {
                let permit = self.config.background.acquire_job_cores(tenant, 1, context.deadline);
                Some(permit.ok_or_else(deadline_exceeded)?)
            }
            Workload::Requests => None,
        };
        let _task = RunningTask::new(Purpose::Write);
        // The decoder calls the closure to reserve memory. Each call replaces the previous reservation.
        decoder.prepare(&request, file, context.deadline, &mut |bytes| {
            // Release the previous reservation first, or this thread could wait for memory that it holds itself.
            drop(memory_permit.take());
            let permit = self.budget.acquire(tenant, bytes, context.deadline)?;
            Some(memory_permit.insert(permit).size)
        })
    }
}

/// Starts a thread of the pipeline.
pub(super) fn spawn(name: String, run: impl FnOnce() + Send + 'static) -> Result<JoinHandle<()>, ApiError> {
    std::thread::Builder::new().name(name).spawn(run).map_err(spawn_error)
}
