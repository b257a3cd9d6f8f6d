//! The loop of the threads that decode. Each has a child process for that.

use std::collections::VecDeque;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use omma_common::embeddings::Embeddings;
use omma_common::error::ApiError;

use super::budget::Budget;
use super::fair_queue::FairQueue;
use super::latest_start::LatestStart;
use super::model_queue::Counters;
use super::picture::{Decoded, Ticket, Turn, Undecoded};
use super::{Encoded, Purpose, job_share};
use crate::error::no_thread;
use crate::metrics::DECODE_SECONDS;
use crate::picture::decoder::{Decoder, Input, Request};
use crate::{EncoderConfig, os};

/// State that the threads of a pipeline share.
pub(super) struct Shared {
    pub(super) config: EncoderConfig,
    pub(super) purpose: Purpose,
    pub(super) to_decode: FairQueue<Undecoded>,
    pub(super) budget: Arc<Budget>,
    /// Of all models together.
    pub(super) counters: Counters,
}

impl Shared {
    /// Decodes until the queue closes.
    pub(super) fn decode_loop(self: &Arc<Self>) {
        if self.purpose == Purpose::Jobs {
            os::lower_priority(job_share::NICENESS);
        }

        let mut decoder = Decoder::new(self.config.decode_timeout);
        let has_room = |next: &Undecoded| next.ticket.models.iter().all(|model| model.has_room(next.ticket.lane));
        while let Some((lane, undecoded)) = self
            .to_decode
            .pop_ready(1, Duration::ZERO, has_room)
            .and_then(|mut one| one.pop())
        {
            let start = Instant::now();
            self.decode(&mut decoder, undecoded, start);
            self.to_decode.done(lane, start.elapsed());
        }
    }

    /// Decodes a picture and passes it on, or answers with its error.
    fn decode(self: &Arc<Self>, decoder: &mut Decoder, undecoded: Undecoded, start: Instant) {
        let Undecoded {
            picture,
            ticket,
            queued_at,
            latest_start,
            _bytes,
            _announced,
        } = undecoded;
        drop(_announced);
        let Some(ticket) = ticket.wanted() else { return };
        if let Some(Err(error)) = latest_start.map(LatestStart::check) {
            return ticket.answer(Err(error));
        }
        ticket.trace.interval("decode queue", queued_at, start, &[]);
        let prepared = self.prepare(decoder, &picture, &ticket);
        let end = Instant::now();
        let queue = start - queued_at;
        let decode = end - start;
        ticket.trace.interval("decode", start, end, &[]);
        ticket
            .models
            .iter()
            .for_each(|model| model.wait_estimate.decoded(ticket.lane.flow, decode));
        match prepared {
            Ok((inputs, encoded)) => {
                if self.purpose == Purpose::Requests {
                    DECODE_SECONDS.observe_duration(decode);
                }
                let _turn = ticket
                    .models
                    .iter()
                    .any(|model| model.setup.shared_cores)
                    .then(|| Turn::hold(self, ticket.lane));
                let embeddings = vec![Embeddings::default(); ticket.models.len()];
                let encoded = Encoded {
                    decode,
                    queue,
                    embeddings,
                    ..encoded
                };
                Decoded {
                    inputs,
                    spent: Duration::ZERO,
                    encoded,
                    ticket,
                    queued_at: end,
                    _turn,
                    stays_here: false,
                    is_counted: true,
                }
                .pass_on();
            }
            Err(error) => ticket.answer(Err(error)),
        }
    }

    /// The inputs of the models for a picture, and the answer without embeddings.
    fn prepare(
        &self,
        decoder: &mut Decoder,
        file: &[u8],
        ticket: &Ticket,
    ) -> Result<(VecDeque<Input>, Encoded), ApiError> {
        let models = ticket
            .models
            .iter()
            .map(|model| model.setup.preprocessing.clone())
            .zip(ticket.order.framings.clone());
        let max_pixels = self.config.max_image_pixels;
        let options = ticket.order.options;
        let request = Request {
            max_pixels,
            models: models.collect(),
            options,
        };
        let tenant = ticket.lane.flow.client;
        let mut share = None;
        let _core = (self.purpose == Purpose::Jobs)
            .then(|| job_share::take_cores(tenant, 1, ticket.deadline))
            .transpose()?;
        decoder.prepare(&request, file, ticket.deadline, &mut |bytes| {
            // First, since it could otherwise wait for the memory that it holds itself.
            drop(share.take());
            Some(share.insert(self.budget.take(tenant, bytes, ticket.deadline)?).size)
        })
    }
}

/// Starts a thread of the pipeline.
pub(super) fn spawn(name: String, run: impl FnOnce() + Send + 'static) -> Result<JoinHandle<()>, ApiError> {
    std::thread::Builder::new().name(name).spawn(run).map_err(no_thread)
}
