//! The loops of the threads that decode, and of their watchdog.

use std::sync::{Arc, mpsc};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use omma_common::deadline::Deadline;
use omma_common::error::{ApiError, Reason};
use omma_decode::{Decode, DecodeError};
use omma_resize::Resizer;

use super::budget::Budget;
use super::fair_queue::FairQueue;
use super::model_queue::{Counters, ModelQueue};
use super::picture::{Decoded, Ticket, Turn, Undecoded};
use super::watchdog::{Watchdog, Worker};
use super::{Encoded, Purpose, priority};
use crate::EncoderConfig;
use crate::error::{no_thread, not_prepared};
use crate::metrics::DECODE_SECONDS;
use crate::os::{self, Clock};
use crate::picture::named_colours;
use crate::picture::panics::catch_panic;
use crate::picture::thumbnail::{self, thumbnail};

/// A picture that needs more memory is decoded at a lower priority. It occupies a core for so long that other clients'
/// pictures would otherwise take more than three times as long (`docs/security.md`).
const HUGE_PICTURE_BYTES: u64 = 96 << 20;

/// State that the threads of a pipeline share.
pub(super) struct Shared {
    pub(super) config: EncoderConfig,
    pub(super) purpose: Purpose,
    pub(super) to_decode: FairQueue<Undecoded>,
    pub(super) budget: Arc<Budget>,
    pub(super) watchdog: Watchdog<Ticket>,
    /// Of all models together.
    pub(super) counters: Counters,
}

impl Shared {
    pub(super) fn decode_loop(self: &Arc<Self>) {
        if self.purpose == Purpose::Jobs {
            os::take_lowest_priority();
        }
        priority::repeat_on_new_threads(|| self.decode_pictures());
    }

    /// Decodes until the queue closes, or this thread is replaced or has lowered its priority. Returns whether another thread
    /// must go on.
    fn decode_pictures(self: &Arc<Self>) -> bool {
        // A job's thread may be kept waiting for any time, which is not the picture's fault.
        let clock = if self.purpose == Purpose::Jobs { Clock::of_this_thread() } else { Clock::wall() };
        let (worker, mut resizer) = (self.watchdog.worker(clock), Resizer::new());
        let has_room = |next: &Undecoded| next.ticket.models.iter().all(|model| model.has_room(next.ticket.flow));
        while !worker.is_replaced()
            && !priority::is_lowered()
            && let Some((flow, undecoded)) =
                self.to_decode.pop_ready(1, Duration::ZERO, has_room).and_then(|mut one| one.pop())
        {
            let Undecoded { picture, ticket, queued_at, _bytes } = undecoded;
            let Some(ticket) = ticket.wanted() else {
                self.to_decode.done(flow);
                continue;
            };
            let start = Instant::now();
            let queue = start - queued_at;
            ticket.trace.interval("decode queue", queued_at, start, &[]);
            let (deadline, thumbnail, models) = (ticket.deadline, ticket.thumbnail, ticket.models.clone());
            worker.begin(ticket);
            let prepared = self.prepare(&picture, &models, &mut resizer, deadline, thumbnail, &worker);
            let end = Instant::now();
            let Some(ticket) = worker.end() else { continue };
            let decode = end - start;
            ticket.trace.interval("decode", start, end, &[]);
            models.iter().for_each(|model| model.wait_estimate.decoded(decode));
            let turn = Turn(Arc::clone(self), flow);
            match prepared {
                Ok((inputs, encoded)) => {
                    if self.purpose == Purpose::Requests {
                        DECODE_SECONDS.observe_duration(decode);
                    }
                    let _turn = models.iter().any(|model| model.setup.shared_cores).then_some(turn);
                    let encoded = Encoded { decode, queue, ..encoded };
                    Decoded { inputs, encoded, ticket, queued_at: end, _turn }.pass_on();
                }
                Err(error) => ticket.answer(Err(error)),
            }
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

    /// Each model's input for a picture, and the answer without embeddings.
    fn prepare(
        &self,
        file: &[u8],
        models: &[Arc<ModelQueue>],
        resizer: &mut Resizer,
        deadline: Deadline,
        with_thumbnail: bool,
        worker: &Worker<Ticket>,
    ) -> Result<(Vec<Vec<f32>>, Encoded), ApiError> {
        let preprocessings = || models.iter().map(|model| &model.setup.preprocessing);
        let mut share = None;
        let decode = Decode {
            max_pixels: self.config.max_picture_pixels,
            // Also without a thumbnail, so that the same file always gives the same embedding.
            needed: preprocessings().map(|steps| steps.min_side()).fold(thumbnail::SHORT_SIDE, u32::max),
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
            let inputs = preprocessings().map(|steps| steps.apply(&picture, resizer)).collect::<Result<_, _>>()?;
            let thumbnail = match with_thumbnail {
                true => thumbnail(file, &picture.pixels, picture.colours.as_ref(), resizer)?,
                false => Vec::new(),
            };
            let colours = named_colours::dominant(&picture.pixels, picture.colours.as_ref());
            Ok((inputs, Encoded { thumbnail: thumbnail.into(), colours, ..Encoded::default() }))
        });
        prepared.unwrap_or_else(|| Err("the resizer failed".to_owned())).map_err(|reason| {
            // A panic may have left the buffers in any state.
            *resizer = Resizer::new();
            not_prepared(reason)
        })
    }
}

/// Starts a thread of the pipeline.
pub(super) fn spawn(name: String, run: impl FnOnce() + Send + 'static) -> Result<JoinHandle<()>, ApiError> {
    std::thread::Builder::new().name(name).spawn(run).map_err(no_thread)
}
