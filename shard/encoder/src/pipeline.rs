//! The encoding pipeline: one pool of threads decodes pictures, another runs the model on batches across requests.
//!
//! Each picture holds a permit until it is answered, and permits for its bytes until it is decoded. Permits are taken
//! without waiting: if none is free, the newest picture of the longest flow is refused, or the new one if no flow is
//! longer. Only a few decoded pictures wait for inference; the others stay in the first queue, where they can be
//! refused.
//!
//! One client occupies at most all decoding threads but one, and one fewer while others are served, so a client that
//! sends a single picture finds a free thread. If decoding and inference share the CPU cores, this limit counts both:
//! otherwise one client could occupy twice as many threads as there are cores.

pub(crate) mod budget;
pub(crate) mod fair_queue;
mod picture;
mod priority;
mod wait_estimate;
mod watchdog;
mod work;

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use bytes::Bytes;
use omma_common::deadline::Deadline;
use omma_common::error::{ApiError, Reason};
use omma_common::telemetry::TracePoint;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};

use self::picture::{Ticket, Undecoded};
use self::work::{Shared, spawn};
use super::error::{Problem, late, overloaded};
use super::metrics::{PICTURES, PICTURES_OK};
use super::picture::preprocess::Preprocessing;
use super::{Device, EncoderConfig};
use budget::Budget;
use fair_queue::{FairQueue, Flow};
use wait_estimate::WaitEstimate;
use watchdog::Watchdog;

/// Bytes per permit of `waiting_bytes`: a semaphore counts permits in 32 bits.
const BYTES_PER_PERMIT: usize = 1024;
/// Divides the wait limit of a flow that has had a backlog for longer than the limit: that is lasting overload, not a
/// burst.
const BACKLOG_DIVISOR: u32 = 5;

/// Runs the model on batches. Tests replace the real session by their own.
pub(super) trait Infer: Send {
    /// `pictures` holds the inputs of `batch` pictures one after the other; returns one vector for each.
    fn run(&mut self, pictures: &[f32], batch: usize) -> Result<Vec<Vec<f32>>, Problem>;
}

/// An encoded picture.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Encoded {
    /// Embedding of unit length, in the model's dimension.
    pub embedding: Vec<f32>,
    /// A small JPEG of the picture; empty unless requested.
    pub thumbnail: Bytes,
    /// Names of the colours in the middle of the picture, the most common first.
    pub colours: Vec<&'static str>,
    /// Time for decoding and preprocessing.
    pub decode: Duration,
    /// Time in the queues before decoding and before inference.
    pub queue: Duration,
    /// Time for the inference of the picture's whole batch.
    pub inference: Duration,
}

/// Counters since the start of the encoder.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct EncoderCounters {
    /// Pictures that went through the model.
    pub images: u64,
    /// Runs of the model.
    pub batches: u64,
}

/// The two thread pools. Dropping it stops the threads; waiting pictures get an error.
pub(super) struct Pipeline {
    shared: Arc<Shared>,
    pictures: Arc<Semaphore>,
    waiting_bytes: Arc<Semaphore>,
    /// Dropping this ends the watchdog thread.
    _stop_watchdog: mpsc::Sender<()>,
}

impl Pipeline {
    /// Starts the threads: one per worker, `decode_threads` + 1 that decode, and the watchdog. `config` has the device
    /// and the numbers in use, not 0 or [`Device::Auto`]. Embeddings have `dimension` numbers.
    pub(super) fn start(
        mut config: EncoderConfig,
        preprocessing: Preprocessing,
        dimension: usize,
        workers: Vec<Box<dyn Infer>>,
    ) -> Result<Self, ApiError> {
        config.queue = config.queue.clamp(1, Semaphore::MAX_PERMITS);
        let waiting = config.waiting_bytes.div_ceil(BYTES_PER_PERMIT).min(Semaphore::MAX_PERMITS);
        let (decode_threads, shared_cores) = (config.decode_threads, config.device == Device::Cpu);
        let pictures = Arc::new(Semaphore::new(config.queue));
        let shared = Arc::new(Shared {
            preprocessing,
            dimension,
            shared_cores,
            to_decode: FairQueue::new(decode_threads),
            to_infer: FairQueue::new(usize::MAX),
            budget: Budget::new(config.decode_memory),
            watchdog: Watchdog::new(config.decode_timeout),
            max_decoded: workers.len() * config.max_batch,
            wait_estimate: WaitEstimate::new(decode_threads, workers.len(), shared_cores),
            config,
            images: AtomicU64::new(0),
            batches: AtomicU64::new(0),
        });
        let (stop_watchdog, stopped) = mpsc::channel();
        let waiting_bytes = Arc::new(Semaphore::new(waiting));
        let pipeline = Self { shared: Arc::clone(&shared), pictures, waiting_bytes, _stop_watchdog: stop_watchdog };
        for number in 0..=decode_threads {
            let shared = Arc::clone(&shared);
            spawn(format!("omma-decode-{number}"), move || shared.decode_loop())?;
        }
        let watchdog = Arc::clone(&shared);
        spawn("omma-decode-watch".to_owned(), move || watchdog.watchdog_loop(&stopped))?;
        for (number, worker) in workers.into_iter().enumerate() {
            let shared = Arc::clone(&shared);
            spawn(format!("omma-infer-{number}"), move || shared.infer_loop(worker))?;
        }
        Ok(pipeline)
    }

    /// Number of pictures in the pipeline, and its limit.
    pub(super) fn occupancy(&self) -> (usize, usize) {
        let limit = self.shared.config.queue;
        (limit - self.pictures.available_permits(), limit)
    }

    pub(super) fn counters(&self) -> EncoderCounters {
        EncoderCounters {
            images: self.shared.images.load(Ordering::Relaxed),
            batches: self.shared.batches.load(Ordering::Relaxed),
        }
    }

    /// Estimated time to encode the pictures that wait in `flow`.
    pub(super) fn backlog(&self, flow: Flow) -> Duration {
        self.shared.wait_estimate.wait(self.shared.to_decode.waiting(flow))
    }

    pub(super) async fn encode(
        &self,
        picture: Bytes,
        flow: Flow,
        deadline: Deadline,
        thumbnail: bool,
    ) -> Result<Encoded, ApiError> {
        let encoded = self.encode_uncounted(picture, flow, deadline, thumbnail).await;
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
        flow: Flow,
        deadline: Deadline,
        thumbnail: bool,
    ) -> Result<Encoded, ApiError> {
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
            _ if flow.urgent && self.waits_too_long(flow) => return Err(overloaded()),
            _ => {}
        }
        let permit = self.acquire(&self.pictures, 1, flow)?;
        let permits = u32::try_from(picture.len().div_ceil(BYTES_PER_PERMIT)).unwrap_or(u32::MAX);
        let bytes = self.acquire(&self.waiting_bytes, permits, flow)?;
        let (answer, answered) = oneshot::channel();
        let ticket = Ticket { flow, answer, deadline, thumbnail, trace: TracePoint::here(), _permit: permit };
        let undecoded = Undecoded { picture, ticket, queued_at: Instant::now(), _bytes: bytes };
        self.shared.to_decode.push(flow, undecoded, usize::MAX);
        let answered = tokio::time::timeout_at(deadline.instant(), answered).await.map_err(|_| late())?;
        answered.unwrap_or_else(|_| Err(ApiError::new(Reason::ShuttingDown, "the encoder has stopped")))
    }

    /// Whether an urgent picture of `flow` would wait longer than its limit.
    fn waits_too_long(&self, flow: Flow) -> bool {
        let limit = self.shared.config.urgent_wait;
        let (ahead, backlog_age) = self.shared.to_decode.forecast(flow);
        let limit = if backlog_age > limit { limit / BACKLOG_DIVISOR } else { limit };
        self.shared.wait_estimate.wait(ahead) > limit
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
        self.shared.to_infer.close();
    }
}

#[cfg(test)]
mod tests;
