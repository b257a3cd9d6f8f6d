//! Lets other nodes run a model on this node's decoded pictures, and runs it on theirs.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use omma_common::deadline::Deadline;
use omma_common::error::ApiError;

use crate::error::Problem;
use crate::inference::gpu::{cosine, sample};
use crate::picture::preprocess::Preprocessing;
use crate::pipeline::Infer;
use crate::pipeline::model_queue::ModelQueue;
use crate::{Encoder, Flow, Framing, Helper, Inference, Load, LoadedModel, Loan};

/// Least cosine between two nodes' embeddings of the test picture. One may compute in 8 bits, and the other in 16.
const MIN_AGREEMENT: f32 = 0.95;

/// A picture, and the embedding that a helper must make of it.
pub(crate) struct KnownAnswer {
    pixels: Bytes,
    embedding: Vec<f32>,
}

impl KnownAnswer {
    /// Also returns how long the `session` has taken. Blocks.
    pub(crate) fn of(session: &mut dyn Infer, steps: &Preprocessing) -> Result<(Self, Duration), Problem> {
        let (width, height) = steps.output().unwrap_or_default();
        let planes = Vec::from_iter(sample([3, height as usize, width as usize], 1));
        let byte = |at: usize| (128.0 + 100.0 * planes[at % 3 * (planes.len() / 3) + at / 3]) as u8;
        let pixels = Bytes::from_iter((0..planes.len()).map(byte));
        let mut numbers = Vec::new();
        steps.normalise(&pixels, &mut numbers);
        let begun = Instant::now();
        Ok((
            Self {
                pixels,
                embedding: session.run(&numbers, 1)?.pop().unwrap_or_default(),
            },
            begun.elapsed(),
        ))
    }
}

impl LoadedModel {
    fn queue(&self, is_of_job: bool) -> &Arc<ModelQueue> {
        if is_of_job {
            &self.0.for_jobs.queue
        } else {
            &self.0.for_requests.queue
        }
    }

    /// A test for a helper.
    pub fn test_picture(&self, deadline: Deadline) -> Inference {
        let pixels = self.0.known_answer.pixels.clone();
        Inference {
            pixels,
            flow: Flow::COMMON,
            is_of_job: false,
            is_last_view: true,
            deadline,
        }
    }

    /// Checks a helper's `embedding` of the [`LoadedModel::test_picture`].
    ///
    /// # Errors
    /// With its cosine to the right one.
    pub fn check_test(&self, embedding: Vec<f32>) -> Result<(), f32> {
        let agreement = cosine(embedding, self.0.known_answer.embedding.clone());
        if agreement >= MIN_AGREEMENT {
            Ok(())
        } else {
            Err(agreement)
        }
    }

    /// Lets `send` have those pictures of jobs, or of requests, that a node with this `load` would finish first. It must not block.
    pub fn add_helper(&self, is_of_job: bool, load: Load, send: impl Fn(Loan) + Send + Sync + 'static) -> Helper {
        Helper::new(self.queue(is_of_job), load, Box::new(send))
    }

    /// Whether `helper` was added to this very model, and not to one that was loaded earlier.
    pub fn has_helper(&self, helper: &Helper) -> bool {
        [false, true]
            .into_iter()
            .any(|is_of_job| helper.serves(self.queue(is_of_job)))
    }

    /// How busy it is on this node with the pictures of jobs, or of requests.
    pub fn load(&self, is_of_job: bool) -> Load {
        self.queue(is_of_job).offered_load()
    }

    /// The highest rate that it has kept up on this node, without decoding. A model that crops needs two runs to see a whole picture.
    pub fn images_per_second(&self) -> f64 {
        let interval = match self.gpu_failure() {
            None => self
                .queue(false)
                .best_speed()
                .interval
                .min(self.queue(true).best_speed().interval),
            Some(_) => self.0.speed_on_cpu.interval,
        };
        (interval * Framing::Whole.views(&self.0.model.preprocessing, (1, 1)).len() as f64)
            .max(1e-6)
            .recip()
    }

    /// How many pictures of a job must be under way to keep this node and its helpers busy.
    pub fn job_capacity(&self) -> usize {
        self.queue(true).capacity()
    }
}

impl Encoder {
    /// Runs `model` for another node. Returns an embedding of unit length.
    ///
    /// # Errors
    /// If the pixels do not fit the model; else as [`Encoder::encode`].
    pub async fn infer(&self, inference: Inference, model: &LoadedModel) -> Result<Vec<f32>, ApiError> {
        let pipeline = if inference.is_of_job {
            &self.0.jobs
        } else {
            &self.0.requests
        };
        let queue = model.queue(inference.is_of_job);
        pipeline.infer(inference, queue).await
    }
}
