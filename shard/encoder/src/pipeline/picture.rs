//! The pictures in the queues of the pipeline, and their callers.

use std::time::Instant;

use bytes::Bytes;
use omma_common::deadline::Deadline;
use omma_common::error::ApiError;
use omma_common::telemetry::TracePoint;
use tokio::sync::{OwnedSemaphorePermit, oneshot};

use super::Encoded;
use super::fair_queue::Flow;
use crate::error::late;

/// The request for one picture, through which its caller is answered.
pub(super) struct Ticket {
    pub(super) flow: Flow,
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
    /// The model's input.
    pub(super) input: Vec<f32>,
    /// The answer, still without an embedding.
    pub(super) encoded: Encoded,
    pub(super) ticket: Ticket,
    pub(super) queued_at: Instant,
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
