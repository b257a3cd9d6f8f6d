//! The pictures in the queues of the pipeline, and their callers.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use omma_common::boxes;
use omma_common::deadline::Deadline;
use omma_common::embeddings::Embeddings;
use omma_common::error::{ApiError, Reason};
use omma_common::telemetry::TracePoint;
use omma_common::vector::{InvalidVector, normalise};
use tokio::sync::oneshot;

use super::Encoded;
use super::fair_queue::Lane;
use super::latest_start::LatestStart;
use super::model_queue::ModelQueue;
use super::places::Place;
use super::work::Shared;
use crate::error::late;
use crate::picture::decoder::{Input, Options};
use crate::picture::framing::{Framing, SQUASHED_SHARE, View};

/// What a caller wants of a picture.
pub(crate) struct Order {
    /// One for each model.
    pub(crate) framings: Vec<Framing>,
    pub(crate) options: Options,
}

/// The request for one picture, through which its caller is answered.
pub(super) struct Ticket {
    pub(super) lane: Lane,
    /// The models, through which the picture goes in this order.
    pub(super) models: Vec<Arc<ModelQueue>>,
    pub(super) answer: oneshot::Sender<Result<Encoded, ApiError>>,
    pub(super) deadline: Deadline,
    pub(super) order: Order,
    pub(super) trace: TracePoint,
    pub(super) _place: Place,
}

/// A picture that waits to be decoded.
pub(super) struct Undecoded {
    pub(super) picture: Bytes,
    pub(super) ticket: Ticket,
    pub(super) queued_at: Instant,
    /// Only a query has one.
    pub(super) latest_start: Option<LatestStart>,
    pub(super) _bytes: Place,
    /// See [`ModelQueue::announce`].
    pub(super) _announced: Vec<Arc<()>>,
}

/// A picture that waits for inference.
pub(super) struct Decoded {
    /// The runs that are left. Each waits for its turn, so that a picture with many does not hold up others.
    pub(super) inputs: VecDeque<Input>,
    /// Its share of the time of the current model's runs so far.
    pub(super) spent: Duration,
    /// The answer, with the embeddings so far.
    pub(super) encoded: Encoded,
    pub(super) ticket: Ticket,
    pub(super) queued_at: Instant,
    pub(super) _turn: Option<Turn>,
    /// No helper gets it: it has come from another node, or back from one.
    pub(super) stays_here: bool,
    /// See [`super::loan::Inference::is_last_view`].
    pub(super) is_counted: bool,
}

/// While this exists, a decoded picture still counts among those that its tenant has in progress.
pub(super) struct Turn(Arc<Shared>, Lane);

impl Turn {
    pub(super) fn hold(shared: &Arc<Shared>, lane: Lane) -> Self {
        shared.to_decode.hold(lane);
        Self(Arc::clone(shared), lane)
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        self.0.to_decode.release(self.1);
    }
}

impl Decoded {
    /// Whether the first input is the last one for its model.
    pub(super) fn is_last_run_of_model(&self) -> bool {
        self.inputs.get(1).map(|next| next.model) != self.inputs.front().map(|first| first.model)
    }

    /// Adds the `embedding`, of unit length, that the first input has got.
    fn add(&mut self, embedding: Vec<f32>) -> Result<(), InvalidVector> {
        let Some(Input { model, view, .. }) = self.inputs.pop_front() else {
            return Ok(());
        };
        let Embeddings { whole, parts } = &mut self.encoded.embeddings[model];
        match view {
            View::Published => *whole = embedding,
            View::Part(window) => parts.push((boxes::from_array(window), embedding)),
            View::Squashed => {
                whole
                    .iter_mut()
                    .zip(&embedding)
                    .for_each(|(sum, new)| *sum += SQUASHED_SHARE * (new - *sum));
                normalise(whole, embedding.len())?;
            }
        }
        Ok(())
    }

    /// Passes the picture on with the `embedding` that its first input has got `now`.
    pub(super) fn go_on(mut self, mut embedding: Vec<f32>, now: Instant) {
        let dimension = self
            .inputs
            .front()
            .map_or(0, |input| self.ticket.models[input.model].setup.dimension);
        match normalise(&mut embedding, dimension).and_then(|()| self.add(embedding)) {
            Ok(()) => Self { queued_at: now, ..self }.pass_on(),
            Err(problem) => {
                self.ticket.answer(Err(ApiError::new(
                    Reason::Internal,
                    format!("the model's output {problem}"),
                )));
            }
        }
    }

    /// Queues the picture for its next run, or answers if there is none.
    pub(super) fn pass_on(self) {
        match self
            .inputs
            .front()
            .map(|input| Arc::clone(&self.ticket.models[input.model]))
        {
            Some(model) => model.dispatch(self),
            None => self.ticket.answer(Ok(self.encoded)),
        }
    }
}

impl Ticket {
    pub(super) fn answer(self, result: Result<Encoded, ApiError>) {
        // Sending fails if the caller has gone: nobody needs the answer then.
        let _ = self.answer.send(result);
    }

    /// Returns the ticket if its caller still waits. Else drops it; if only the deadline has passed, the caller gets an
    /// error.
    pub(super) fn wanted(self) -> Option<Self> {
        if self.answer.is_closed() {
            None
        } else if self.deadline.passed() {
            self.answer(Err(late()));
            None
        } else {
            Some(self)
        }
    }
}
