//! The pictures in the queues of the pipeline, and their callers.

use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use omma_common::deadline::Deadline;
use omma_common::error::ApiError;
use omma_common::telemetry::TracePoint;
use tokio::sync::{OwnedSemaphorePermit, oneshot};

use super::Encoded;
use super::fair_queue::Flow;
use super::model_queue::ModelQueue;
use super::work::Shared;
use crate::error::late;

/// The request for one picture, through which its caller is answered.
pub(super) struct Ticket {
    /// The caller's flow, and the lane of it in which the picture waits.
    pub(super) caller: Flow,
    pub(super) flow: Flow,
    /// The models, through which the picture goes in this order.
    pub(super) models: Vec<Arc<ModelQueue>>,
    pub(super) answer: oneshot::Sender<Result<Encoded, ApiError>>,
    pub(super) deadline: Deadline,
    /// Whether a thumbnail is requested.
    pub(super) thumbnail: bool,
    pub(super) trace: TracePoint,
    pub(super) _permit: OwnedSemaphorePermit,
}

/// A picture that waits to be decoded.
pub(super) struct Undecoded {
    pub(super) picture: Bytes,
    pub(super) ticket: Ticket,
    pub(super) queued_at: Instant,
    pub(super) _bytes: OwnedSemaphorePermit,
}

/// A picture that waits for inference.
pub(super) struct Decoded {
    /// The input of each model; empty once it is used.
    pub(super) inputs: Vec<Vec<f32>>,
    /// The answer, with the embeddings of the models so far.
    pub(super) encoded: Encoded,
    pub(super) ticket: Ticket,
    pub(super) queued_at: Instant,
    pub(super) _turn: Option<Turn>,
}

/// While this exists, a decoded picture still counts among those that its client has in progress.
pub(super) struct Turn(pub(super) Arc<Shared>, pub(super) Flow);

impl Drop for Turn {
    fn drop(&mut self) {
        self.0.to_decode.done(self.1);
    }
}

impl Decoded {
    /// Queues the picture for its next model, or answers if there is none.
    pub(super) fn pass_on(self) {
        match self.ticket.models.get(self.encoded.embeddings.len()).cloned() {
            Some(model) => model.waiting.push(self.ticket.flow, self),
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
