//! The loops of the threads: decoding, its watchdog, inference.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use omma_common::deadline::Deadline;
use omma_common::error::{ApiError, Reason};
use omma_common::vector::normalise;
use omma_decode::{Decode, DecodeError};
use omma_resize::Resizer;

use super::budget::Budget;
use super::fair_queue::{FairQueue, Flow};
use super::picture::{Decoded, Ticket, Undecoded};
use super::priority;
use super::wait_estimate::WaitEstimate;
use super::watchdog::{Watchdog, Worker};
use super::{Encoded, Infer};
use crate::EncoderConfig;
use crate::error::{no_thread, not_prepared};
use crate::metrics::{BATCH_PICTURES, DECODE_SECONDS, ENCODER_QUEUE_SECONDS, INFERENCE_SECONDS};
use crate::picture::named_colours;
use crate::picture::panics::catch_panic;
use crate::picture::preprocess::Preprocessing;
use crate::picture::thumbnail::{self, thumbnail};

/// How long a GPU worker waits for a full batch.
const CUDA_BATCH_WAIT: Duration = Duration::from_millis(1);
/// A picture that needs more memory is decoded at a lower priority. It occupies a core for so long that other clients'
/// pictures would otherwise take more than three times as long (`docs/security.md`).
const HUGE_PICTURE_BYTES: u64 = 96 << 20;

/// State that the threads of both pools share.
pub(super) struct Shared {
    pub(super) config: EncoderConfig,
    pub(super) preprocessing: Preprocessing,
    /// Dimension of the embeddings.
    pub(super) dimension: usize,
    /// Whether inference runs on the cores that decode. `decode_threads` then limits one client's pictures in both
    /// together.
    pub(super) shared_cores: bool,
    pub(super) to_decode: FairQueue<Undecoded>,
    pub(super) to_infer: FairQueue<Decoded>,
    pub(super) budget: Budget,
    pub(super) watchdog: Watchdog<Ticket>,
    /// Most decoded pictures that wait for inference.
    pub(super) max_decoded: usize,
    pub(super) wait_estimate: WaitEstimate,
    pub(super) images: AtomicU64,
    pub(super) batches: AtomicU64,
}

impl Shared {
    pub(super) fn decode_loop(&self) {
        priority::repeat_on_new_threads(|| self.decode_pictures());
    }

    /// Decodes until the queue closes, or this thread is replaced or has lowered its priority. Returns whether another thread
    /// must go on.
    fn decode_pictures(&self) -> bool {
        let (worker, mut resizer) = (self.watchdog.worker(), Resizer::new());
        while !worker.is_replaced()
            && !priority::is_lowered()
            && let Some((flow, undecoded)) = self.to_decode.pop(1, Duration::ZERO).and_then(|mut one| one.pop())
        {
            let Undecoded { picture, ticket, queued_at, _bytes } = undecoded;
            let Some(ticket) = ticket.wanted() else {
                self.to_decode.done(flow);
                continue;
            };
            let start = Instant::now();
            let queue = start - queued_at;
            ticket.trace.interval("decode queue", queued_at, start, &[]);
            let (deadline, thumbnail) = (ticket.deadline, ticket.thumbnail);
            worker.begin(ticket);
            let prepared = self.prepare(&picture, &mut resizer, deadline, thumbnail, &worker);
            let end = Instant::now();
            let Some(ticket) = worker.end() else { continue };
            let decode = end - start;
            ticket.trace.interval("decode", start, end, &[]);
            self.wait_estimate.decoded(decode);
            match prepared {
                Ok((input, encoded)) => {
                    DECODE_SECONDS.observe_duration(decode);
                    let encoded = Encoded { decode, queue, ..encoded };
                    self.to_infer.push(flow, Decoded { input, encoded, ticket, queued_at: end }, self.max_decoded);
                    if self.shared_cores {
                        // Still in progress: `infer_loop` calls `done`.
                        continue;
                    }
                }
                Err(error) => ticket.answer(Err(error)),
            }
            // Only now: while a thread waits for room in `to_infer`, it counts as occupied by its client.
            self.to_decode.done(flow);
        }
        priority::is_lowered() && !worker.is_replaced()
    }

    /// Answers pictures that exceed the decoding time limit, and replaces the threads that still decode them.
    pub(super) fn watchdog_loop(self: &Arc<Self>, stopped: &mpsc::Receiver<()>) {
        let limit = self.watchdog.limit;
        // Short compared to the limit, so that a decode exceeds it only slightly.
        let period = (limit / 8).clamp(Duration::from_millis(5), Duration::from_secs(1));
        while stopped.recv_timeout(period) == Err(mpsc::RecvTimeoutError::Timeout) {
            for (ticket, replace) in self.watchdog.take_overdue() {
                tracing::warn!(?limit, replace, "refused a picture that takes too long to decode");
                // The stuck thread may never finish, so it no longer counts as occupied by its client.
                self.to_decode.done(ticket.flow);
                let message = format!(
                    "the picture takes longer than {} s to decode: send it smaller, or raise --max-decode-seconds",
                    limit.as_secs_f32()
                );
                let error = ApiError::new(Reason::PictureTooLarge, message);
                ticket.answer(Err(error.with_limit("max-decode-seconds", limit.as_secs())));
                let shared = Arc::clone(self);
                if replace && let Err(error) = spawn("omma-decode-new".to_owned(), move || shared.decode_loop()) {
                    tracing::error!(%error, "cannot replace a thread that decodes pictures");
                }
            }
        }
    }

    /// The model's input for a picture, and the answer without an embedding.
    fn prepare(
        &self,
        file: &[u8],
        resizer: &mut Resizer,
        deadline: Deadline,
        with_thumbnail: bool,
        worker: &Worker<Ticket>,
    ) -> Result<(Vec<f32>, Encoded), ApiError> {
        let mut share = None;
        let decode = Decode {
            max_pixels: self.config.max_picture_pixels,
            // Also without a thumbnail, so that the same file always gives the same embedding.
            needed: self.preprocessing.min_side().max(thumbnail::SHORT_SIDE),
            reserve: &mut |bytes| {
                // First, since it could otherwise wait for the memory that it holds itself.
                drop(share.take());
                share = Some(worker.pause(|| self.budget.take(bytes, deadline)).ok_or(DecodeError::Cancelled)?);
                if bytes > HUGE_PICTURE_BYTES {
                    priority::lower();
                }
                Ok(())
            },
        };
        let picture = crate::picture::decode(decode, file)?;
        let prepared = catch_panic(|| {
            let input = self.preprocessing.apply(&picture, resizer)?;
            let thumbnail = match with_thumbnail {
                true => thumbnail(file, &picture.pixels, picture.colours.as_ref(), resizer)?,
                false => Vec::new(),
            };
            let colours = named_colours::dominant(&picture.pixels, picture.colours.as_ref());
            Ok((input, Encoded { thumbnail: thumbnail.into(), colours, ..Encoded::default() }))
        });
        prepared.unwrap_or_else(|| Err("the resizer failed".to_owned())).map_err(|reason| {
            // A panic may have left the buffers in any state.
            *resizer = Resizer::new();
            not_prepared(reason)
        })
    }

    pub(super) fn infer_loop(&self, mut worker: Box<dyn Infer>) {
        let batch_wait = if self.shared_cores { Duration::ZERO } else { CUDA_BATCH_WAIT };
        while let Some(batch) = self.to_infer.pop(self.config.max_batch, batch_wait) {
            let (flows, batch): (Vec<Flow>, Vec<Decoded>) = batch.into_iter().unzip();
            let wanted: Vec<Decoded> =
                batch.into_iter().filter_map(|job| Some(Decoded { ticket: job.ticket.wanted()?, ..job })).collect();
            if !wanted.is_empty() {
                self.infer(worker.as_mut(), wanted);
            }
            for flow in flows {
                self.to_infer.done(flow);
                if self.shared_cores {
                    self.to_decode.done(flow);
                }
            }
        }
    }

    fn infer(&self, worker: &mut dyn Infer, mut batch: Vec<Decoded>) {
        let start = Instant::now();
        let joined: Vec<f32> = match batch.as_mut_slice() {
            [one] => std::mem::take(&mut one.input),
            many => many.iter().map(|job| job.input.as_slice()).collect::<Vec<_>>().concat(),
        };
        let result = catch_unwind(AssertUnwindSafe(|| worker.run(&joined, batch.len())))
            .unwrap_or_else(|_| Err("the runtime panicked".into()));
        let end = Instant::now();
        let inference = end - start;
        self.wait_estimate.inferred(inference / u32::try_from(batch.len()).unwrap_or(1));
        let vectors = match result {
            Ok(vectors) => vectors,
            Err(problem) => {
                let error = ApiError::new(Reason::Internal, format!("inference failed: {problem}"));
                return batch.into_iter().for_each(|job| job.ticket.answer(Err(error.clone())));
            }
        };
        self.batches.fetch_add(1, Ordering::Relaxed);
        self.images.fetch_add(batch.len() as u64, Ordering::Relaxed);
        INFERENCE_SECONDS.observe_duration(inference);
        BATCH_PICTURES.observe(batch.len() as f64);
        let pictures = batch.len() as i64;
        for (job, mut embedding) in batch.into_iter().zip(vectors) {
            let queue = job.encoded.queue + start.saturating_duration_since(job.queued_at);
            ENCODER_QUEUE_SECONDS.observe_duration(queue);
            job.ticket.trace.interval("inference queue", job.queued_at, start, &[]);
            job.ticket.trace.interval("inference", start, end, &[("pictures", pictures)]);
            let checked = normalise(&mut embedding, self.dimension);
            let checked = checked.map_err(|e| ApiError::new(Reason::Internal, format!("the model's output {e}")));
            job.ticket.answer(checked.map(|()| Encoded { embedding, queue, inference, ..job.encoded }));
        }
    }
}

/// Starts a thread of the pipeline.
pub(super) fn spawn(name: String, run: impl FnOnce() + Send + 'static) -> Result<(), ApiError> {
    std::thread::Builder::new().name(name).spawn(run).map(drop).map_err(no_thread)
}
