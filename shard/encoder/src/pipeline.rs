//! The encoding pipeline: one pool of threads decodes pictures, and each model has threads that run it on batches across
//! requests. A picture goes through its models one after the other, once for each of its views.
//!
//! Each picture holds a permit until it is answered, and permits for its bytes until it is decoded. Permits are taken
//! without waiting: if none is free, the newest picture of the longest flow is refused, or the new one if no flow is
//! longer. Only a few decoded pictures wait for each model; the others stay in the first queue, where they can be
//! refused, and where pictures for other models pass them.
//!
//! One client occupies at most all decoding threads but one, and one fewer while others are served, so a client that
//! sends a single picture finds a free thread. If decoding and inference share the CPU cores, this limit counts both:
//! otherwise one client could occupy twice as many threads as there are cores.

pub(crate) mod budget;
pub(crate) mod fair_queue;
pub(crate) mod model_queue;
mod picture;
mod wait_estimate;
mod work;

use std::sync::Arc;
use std::time::{Duration, Instant};

use budget::Budget;
use bytes::Bytes;
use fair_queue::{FairQueue, Flow};
use model_queue::{Counters, ModelQueue};
use omma_common::deadline::Deadline;
use omma_common::embeddings::Embeddings;
use omma_common::error::{ApiError, Reason};
use omma_common::file_attributes::Attributes;
use omma_common::telemetry::TracePoint;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};

pub(crate) use self::picture::Order;
use self::picture::{Ticket, Undecoded};
use self::work::{Shared, spawn};
use super::EncoderConfig;
use super::error::{Problem, late, overloaded};
use super::metrics::{PICTURES, PICTURES_OK};

/// Bytes per permit of `waiting_bytes`: a semaphore counts permits in 32 bits.
const BYTES_PER_PERMIT: usize = 1024;
/// Divides the wait limit of a flow that has had a backlog for longer than the limit: that is lasting overload, not a
/// burst.
const BACKLOG_DIVISOR: u32 = 5;

/// Runs the model on batches. Tests replace the real session by their own.
pub(super) trait Infer: Send {
    /// `pictures` holds the inputs of `batch` pictures one after the other; returns one vector for each.
    fn run(&mut self, pictures: &[f32], batch: usize) -> Result<Vec<Vec<f32>>, Problem>;

    /// No picture has come for some time.
    fn rest(&mut self) {}
}

/// Whose pictures a pipeline encodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    Requests,
    /// Its threads have the lowest priority.
    Jobs,
}

/// An encoded picture.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Encoded {
    /// For each model, in their order: its embeddings.
    pub embeddings: Vec<Embeddings>,
    /// A small JPEG of the picture; empty unless requested.
    pub thumbnail: Bytes,
    /// The picture itself; empty unless requested.
    pub pixels: image::RgbImage,
    /// Names of the colours in the middle of the picture, the most common first.
    pub colours: Vec<&'static str>,
    /// What its file knows.
    pub file_attributes: Attributes,
    /// Time for decoding and preprocessing.
    pub decode: Duration,
    /// Time in the queues before decoding and before inference.
    pub queue: Duration,
    /// Time for the inference of the picture's whole batch, summed over the models.
    pub inference: Duration,
}

/// Counters since the start of the encoder, or since a model was loaded.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct EncoderCounters {
    /// Pictures that went through a model.
    pub images: u64,
    /// Runs of a model.
    pub batches: u64,
}

impl std::ops::Add for EncoderCounters {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self { images: self.images + other.images, batches: self.batches + other.batches }
    }
}

/// The threads that decode. Dropping it stops them; waiting pictures get an error.
pub(super) struct Pipeline {
    shared: Arc<Shared>,
    pictures: Arc<Semaphore>,
    waiting_bytes: Arc<Semaphore>,
}

impl Pipeline {
    /// Starts `decode_threads` + 1 threads that decode. `config` has the number in use, not 0.
    pub(super) fn start(mut config: EncoderConfig, purpose: Purpose, budget: Arc<Budget>) -> Result<Self, ApiError> {
        config.queue = config.queue.clamp(1, Semaphore::MAX_PERMITS);
        let waiting = config.waiting_bytes.div_ceil(BYTES_PER_PERMIT).min(Semaphore::MAX_PERMITS);
        let (decode_threads, pictures) = (config.decode_threads, Arc::new(Semaphore::new(config.queue)));
        // Jobs leave no thread free for one another.
        let (name, per_client) = match purpose {
            Purpose::Requests => ("omma-decode", decode_threads),
            Purpose::Jobs => ("omma-job-decode", usize::MAX),
        };
        let shared = Arc::new(Shared {
            purpose,
            to_decode: FairQueue::new(per_client),
            budget,
            config,
            counters: Counters::default(),
        });
        let waiting_bytes = Arc::new(Semaphore::new(waiting));
        let pipeline = Self { shared: Arc::clone(&shared), pictures, waiting_bytes };
        for number in 0..=decode_threads {
            let shared = Arc::clone(&shared);
            spawn(format!("{name}-{number}"), move || shared.decode_loop())?;
        }
        Ok(pipeline)
    }

    /// Number of pictures in the pipeline, and its limit.
    pub(super) fn occupancy(&self) -> (usize, usize) {
        let limit = self.shared.config.queue;
        (limit - self.pictures.available_permits(), limit)
    }

    pub(super) fn counters(&self) -> EncoderCounters {
        self.shared.counters.read()
    }

    /// Estimated time to encode the pictures that wait in `flow`.
    pub(super) fn backlog(&self, flow: Flow) -> Duration {
        self.shared.to_decode.sum(|first, length| match first.ticket.caller == flow {
            true => first.ticket.models.iter().map(|model| model.wait_estimate.wait(length)).sum(),
            false => Duration::ZERO,
        })
    }

    pub(super) async fn encode(
        &self,
        picture: Bytes,
        models: Vec<Arc<ModelQueue>>,
        caller: Flow,
        deadline: Deadline,
        order: Order,
    ) -> Result<Encoded, ApiError> {
        let encoded = self.encode_uncounted(picture, models, caller, deadline, order).await;
        match encoded.as_ref().map_err(|error| error.reason) {
            Ok(_) => PICTURES_OK.inc(),
            // The caller counts refused pictures.
            Err(Reason::Overloaded) => {}
            Err(Reason::InvalidPicture | Reason::UnsupportedPicture | Reason::PictureTooLarge) => {
                PICTURES.with(&["picture"]).inc();
            }
            Err(Reason::DeadlineExceeded) => PICTURES.with(&["late"]).inc(),
            Err(_) => PICTURES.with(&["failed"]).inc(),
        }
        encoded
    }

    async fn encode_uncounted(
        &self,
        picture: Bytes,
        models: Vec<Arc<ModelQueue>>,
        caller: Flow,
        deadline: Deadline,
        order: Order,
    ) -> Result<Encoded, ApiError> {
        let flow = caller.in_lane(models.iter().fold(0, |lane, model| model.lane.wrapping_add(lane)));
        let limit = self.shared.config.max_picture_bytes;
        match picture.len() {
            0 => return Err(ApiError::new(Reason::InvalidPicture, "the picture is empty")),
            bytes if bytes > limit => {
                let message = format!(
                    "the picture has {bytes} bytes; the server takes {limit}: send it smaller, or raise its \
                     --max-picture-bytes"
                );
                return Err(ApiError::new(Reason::PictureTooLarge, message).with_limit("max-picture-bytes", limit));
            }
            _ if deadline.passed() => return Err(late()),
            _ if flow.urgent && self.waits_too_long(flow, &models) => return Err(overloaded()),
            _ => {}
        }
        let permit = self.acquire(&self.pictures, 1, flow)?;
        let permits = u32::try_from(picture.len().div_ceil(BYTES_PER_PERMIT)).unwrap_or(u32::MAX);
        let bytes = self.acquire(&self.waiting_bytes, permits, flow)?;
        let (answer, answered) = oneshot::channel();
        let ticket =
            Ticket { caller, flow, models, answer, deadline, order, trace: TracePoint::here(), _permit: permit };
        let undecoded = Undecoded { picture, ticket, queued_at: Instant::now(), _bytes: bytes };
        self.shared.to_decode.push(flow, undecoded);
        let answered = tokio::time::timeout_at(deadline.instant(), answered).await.map_err(|_| late())?;
        answered.unwrap_or_else(|_| Err(ApiError::new(Reason::ShuttingDown, "the encoder has stopped")))
    }

    /// Whether an urgent picture of `flow` would wait longer than its limit. Each model counts the pictures that are for it.
    fn waits_too_long(&self, flow: Flow, models: &[Arc<ModelQueue>]) -> bool {
        let (limit, mut wait, mut backlog_age) = (self.shared.config.urgent_wait, Duration::ZERO, Duration::ZERO);
        for model in models {
            let competes = |other: &Undecoded| other.ticket.models.iter().any(|theirs| Arc::ptr_eq(theirs, model));
            let (ahead, age) = self.shared.to_decode.forecast(flow, competes);
            (wait, backlog_age) = (wait + model.wait_estimate.wait(ahead), age);
        }
        wait > if backlog_age > limit { limit / BACKLOG_DIVISOR } else { limit }
    }

    /// Takes permits for a picture of `flow`. If none are free, refuses waiting pictures of longer flows.
    fn acquire(&self, from: &Arc<Semaphore>, permits: u32, flow: Flow) -> Result<OwnedSemaphorePermit, ApiError> {
        loop {
            if let Ok(taken) = Arc::clone(from).try_acquire_many_owned(permits) {
                return Ok(taken);
            }
            let evicted = self.shared.to_decode.evict_from_longest(flow).ok_or_else(overloaded)?;
            evicted.ticket.answer(Err(overloaded()));
        }
    }
}

impl Drop for Pipeline {
    fn drop(&mut self) {
        self.shared.to_decode.close();
    }
}

#[cfg(test)]
mod tests;
