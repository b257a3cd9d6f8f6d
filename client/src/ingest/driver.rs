//! The task that owns the stream.

use std::time::Duration;

use futures::StreamExt;
use futures::stream::BoxStream;
use omma_common::error::Reason;
use omma_common::retry::Backoff;
use omma_common::rpc_span::RpcSpan;
use omma_proto::v1::{IngestImagesRequest, IngestImagesResponse, NewImage, WriteEffect};
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tracing::Instrument;

use super::window::{Pending, Window};
use super::{IngestOptions, Ingested};
use crate::call::{Omma, new_request_id};
use crate::error::{ClientError, Origin, TransportFailure};
use crate::images::UpsertOutcome;
use crate::retry::wait_before_retry;

/// Longest wait for the server to end a stream that has no more images.
const CLOSING: Duration = Duration::from_secs(1);

pub(super) struct Driver {
    omma: Omma,
    collection: String,
    options: IngestOptions,
    window: Window,
    outcomes: mpsc::Sender<Result<Ingested, ClientError>>,
    source_ended: bool,
    /// Time of the last answer, or since when images wait for one.
    last_sign: Instant,
    /// Streams that broke since the last answer.
    failures: u32,
    backoff: Backoff,
}

impl Driver {
    pub(super) fn new(
        omma: Omma,
        collection: String,
        options: IngestOptions,
        outcomes: mpsc::Sender<Result<Ingested, ClientError>>,
    ) -> Self {
        let window = Window::new(options.window_images, options.window_bytes);
        Self {
            omma,
            collection,
            options,
            window,
            outcomes,
            source_ended: false,
            last_sign: Instant::now(),
            failures: 0,
            backoff: reconnect_backoff(),
        }
    }

    pub(super) async fn run(mut self, mut images: BoxStream<'static, NewImage>) {
        loop {
            // Opens a stream only once there is an image: a server may wait for the first message before it answers.
            if self.window.is_empty() {
                let image = tokio::select! {
                    image = images.next() => image,
                    () = self.outcomes.closed() => return,
                };
                let Some(image) = image else { return };
                self.enqueue(image);
            }
            let mut traced = RpcSpan::client("IngestImages", &self.omma.address);
            let served = self.serve(&mut images).instrument(traced.span().clone()).await;
            traced.end(served.as_ref().err().map(|error| (error.code(), error.reason())));
            drop(traced);
            let Err(error) = served else { return };
            self.failures += 1;
            if self.failures > self.options.reconnects || !is_retryable(&error) {
                return self.give_up(error).await;
            }
            let wait = error.retry_after().unwrap_or_default().max(self.backoff.next_wait());
            tokio::select! {
                () = tokio::time::sleep(wait) => {}
                () = self.outcomes.closed() => return,
            }
        }
    }

    fn enqueue(&mut self, image: NewImage) -> IngestImagesRequest {
        let now = Instant::now();
        if self.window.is_empty() {
            self.last_sign = now;
        }
        self.window.push(&self.collection, image, new_request_id(), now)
    }

    /// Opens a stream, and sends all unanswered images on it, then further ones. Returns when all are answered, or when
    /// the receiver of the outcomes is gone. Fails if the stream breaks.
    async fn serve(&mut self, images: &mut BoxStream<'static, NewImage>) -> Result<(), ClientError> {
        // The channel has room for the whole window. Each image is in it at most once, so sending never waits.
        let (requests, outgoing) = mpsc::channel(self.options.window_images.max(1));
        // Fails only if the stream is no longer read. The responses then have the reason.
        let send = |request: IngestImagesRequest| drop(requests.try_send(request));
        self.window.resend().into_iter().for_each(send);
        self.last_sign = Instant::now();
        let mut client = self.omma.images();
        #[cfg_attr(not(feature = "trace"), allow(unused_mut))]
        let mut request = tonic::Request::new(ReceiverStream::new(outgoing));
        #[cfg(feature = "trace")]
        omma_common::telemetry::inject(request.metadata_mut());
        let opened = tokio::time::timeout(self.options.answer_timeout, client.ingest_images(request)).await;
        let mut responses = opened.map_err(|_| self.no_answer())??.into_inner();

        while !(self.source_ended && self.window.is_empty()) {
            let silence_at = self.last_sign + self.options.answer_timeout;
            let retry_at = self.window.next_due();
            tokio::select! {
                biased;
                () = self.outcomes.closed() => return Ok(()),
                answer = responses.message() => match answer? {
                    Some(answer) => self.settle(answer).await,
                    None => return Err(ClientError::transport(TransportFailure::Broken, "the server ended the stream")),
                },
                () = tokio::time::sleep_until(retry_at.unwrap_or(silence_at)), if retry_at.is_some() => {
                    self.window.take_due(Instant::now()).into_iter().for_each(send);
                }
                image = images.next(), if !self.source_ended && self.window.has_room() => match image {
                    Some(image) => send(self.enqueue(image)),
                    None => self.source_ended = true,
                },
                () = tokio::time::sleep_until(silence_at), if !self.window.is_empty() => return Err(self.no_answer()),
            }
        }
        // All images are answered. But the server counts a call as failed if its client leaves before its end.
        drop(requests);
        let _ = tokio::time::timeout(CLOSING, responses.message()).await;
        Ok(())
    }

    /// Passes on the outcome of an image, or schedules a retry.
    async fn settle(&mut self, answer: IngestImagesResponse) {
        let now = Instant::now();
        self.last_sign = now;
        (self.failures, self.backoff) = (0, reconnect_backoff());
        self.window.pin(answer.collection_uid);
        let Some(pending) = self.window.get_mut(answer.sequence) else {
            return;
        };
        let dropped_fields = answer
            .result
            .as_ref()
            .map(|result| result.dropped_fields.clone())
            .unwrap_or_default();
        let outcome = match answer.result {
            Some(result) => UpsertOutcome::from_result(result).result,
            None => Err(ClientError::malformed("result for an image")),
        };
        let age = now.saturating_duration_since(pending.since);
        if let Err(error) = &outcome
            && (self.options.retry_when_full || !matches!(error.reason(), Some(Reason::DiskFull | Reason::MemoryFull)))
            && let Some(wait) = wait_for_refused(error, pending.rejections, age, self.options.answer_timeout)
        {
            pending.rejections += 1;
            pending.due = Some(now + wait);
            return;
        }
        self.omma.remember(answer.session_token.as_ref());
        if let Some(pending) = self.window.answer(answer.sequence) {
            self.deliver(pending, outcome, dropped_fields).await;
        }
    }

    async fn deliver(&self, pending: Pending, result: Result<WriteEffect, ClientError>, dropped_fields: Vec<String>) {
        let position = pending.request.sequence - 1;
        let id = pending.request.image.map(|image| image.id).unwrap_or_default();
        // Fails only if the receiver is gone, which ends the ingest.
        let _ = self
            .outcomes
            .send(Ok(Ingested {
                position,
                id,
                result,
                dropped_fields,
            }))
            .await;
    }

    /// Returns `error` as the outcome of every unanswered image, then the error itself.
    async fn give_up(mut self, error: ClientError) {
        for pending in self.window.drain() {
            self.deliver(pending, Err(error.clone()), Vec::new()).await;
        }
        let _ = self.outcomes.send(Err(error)).await;
    }

    fn no_answer(&self) -> ClientError {
        let waiting = self.window.len();
        let answer_timeout = self.options.answer_timeout;
        let message = format!("{waiting} images are unanswered and none was answered for {answer_timeout:?}");
        ClientError::transport(TransportFailure::NoAnswer, message)
    }
}

fn reconnect_backoff() -> Backoff {
    Backoff::new(Duration::from_millis(50), Duration::from_secs(2))
}

/// Whether to open the stream again after `error`. Proxies and dying servers may return any error, so only errors that
/// would certainly occur again are final.
fn is_retryable(error: &ClientError) -> bool {
    use tonic::Code::{Aborted, Cancelled, DeadlineExceeded, Internal, ResourceExhausted, Unavailable, Unknown};
    match (error.origin(), error.reason()) {
        (Origin::Transport, _) => true,
        (_, Some(_)) if error.code() != DeadlineExceeded => wait_before_retry(error).is_some(),
        _ => matches!(
            error.code(),
            Aborted | Cancelled | DeadlineExceeded | Internal | ResourceExhausted | Unavailable | Unknown
        ),
    }
}

/// Delay before a refused image is sent again; `None` if its error is final. The delay doubles with each rejection.
fn wait_for_refused(error: &ClientError, rejections: u32, age: Duration, answer_timeout: Duration) -> Option<Duration> {
    if error.origin() != Origin::Server {
        return None;
    }
    let hint = wait_before_retry(error)?.max(Duration::from_millis(10));
    let wait = hint.saturating_mul(1 << rejections.min(5)).min(Duration::from_secs(2));
    (age + wait < answer_timeout).then_some(wait)
}

#[cfg(test)]
mod tests {
    use omma_common::error::ApiError;

    use super::*;

    #[test]
    fn rejections_wait_longer_each_time_but_not_for_ever() {
        let error = ClientError::from(ApiError::new(Reason::Overloaded, "full").to_status());
        let answer_timeout = Duration::from_secs(10);
        let wait = |rejections, age| wait_for_refused(&error, rejections, Duration::from_secs(age), answer_timeout);
        assert_eq!(wait(0, 0), Some(Duration::from_millis(100)));
        assert_eq!(wait(2, 0), Some(Duration::from_millis(400)));
        assert_eq!(wait(40, 0), Some(Duration::from_secs(2)));
        assert_eq!(wait(0, 10), None);
        let bad = ClientError::from(ApiError::new(Reason::InvalidImage, "no picture").to_status());
        assert_eq!(wait_for_refused(&bad, 0, Duration::ZERO, answer_timeout), None);
    }

    #[test]
    fn a_stream_that_is_refused_is_not_opened_again() {
        let of = |reason| ClientError::from(ApiError::new(reason, "x").to_status());
        assert!(!is_retryable(&of(Reason::CollectionNotFound)));
        assert!(is_retryable(&of(Reason::ShuttingDown)));
        assert!(is_retryable(&ClientError::transport(TransportFailure::Broken, "reset")));
        assert!(is_retryable(&tonic::Status::cancelled("gone").into()));
        assert!(is_retryable(&tonic::Status::unknown("h2 protocol error").into()));
        assert!(!is_retryable(&tonic::Status::permission_denied("no").into()));
    }
}
