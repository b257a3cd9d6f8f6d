//! Serves the ingest stream. Each message is a separate write, and gets its response as soon as it completes. A window
//! limits the number of messages in flight, which applies backpressure to the client. Images with the same ID are
//! written in stream order.
//!
//! Clients form the batches, not the server. A retry thus has the same images as the first attempt, and a shard group
//! saves one response for each batch instead of one for each image.

mod destination;
mod message;
mod order;
pub(crate) mod registration;
mod write;

use std::collections::HashMap;
use std::future::ready;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::OptionFuture;
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt};
use omma_common::error::{ApiError, Reason, error_metadata, reason_of};
use omma_common::limits::MAX_MESSAGE_BYTES;
use omma_common::telemetry;
use omma_proto::v1 as pb;
use omma_server::fair::QuotaGuard;
use omma_server::log_limit::{LogLimit, LogPermit};
use omma_server::serve::ConnectInfo;
use omma_validate as validate;
use tokio::sync::mpsc;
use tokio::task::{Id, JoinError, JoinSet};
use tokio_stream::wrappers::ReceiverStream;
use tonic::codegen::http::HeaderMap;
use tonic::{Request, Response, Status, Streaming};
use tracing::Instrument;

use self::destination::Destination;
use self::message::{check_image_count, detach_content, image_bytes, memory_bytes, missing_collection_error};
use self::order::WriteOrder;
use self::write::{WriteOutput, write_message};
use crate::access::{AuditEvent, RejectionCost, RequestTimeout, Role};
use crate::api::Api;
use crate::api::rpc::RpcResult;
use crate::api::rpc::request::PublicRequest;
use crate::api::rpc::response::PublicResponse;
use crate::context::Context;

/// The fixed memory cost of the task and the RPCs that write one message.
const WRITE_OVERHEAD_BYTES: usize = 128 << 10;
/// How often the caller's credentials are checked again.
const CREDENTIAL_CHECK_INTERVAL: Duration = Duration::from_secs(30);
/// The number of concurrent writes at the start of a stream.
const INITIAL_WINDOW: usize = 8;
/// The window grows after a write with a lower latency than this.
const LOW_LATENCY: Duration = Duration::from_secs(2);
/// The window shrinks after a write with a higher latency than this. It is far below the deadline of a write.
const HIGH_LATENCY: Duration = Duration::from_secs(5);

/// The responses, in order of completion.
pub(crate) type IngestStream = BoxStream<'static, Result<pb::IngestImagesResponse, Status>>;

/// The state of a stream. It is dropped when the client disconnects, which cancels its writes.
struct IngestState {
    /// The context of the whole stream.
    context: Context,
    inbound: Streaming<pb::IngestImagesRequest>,
    /// Set once no more messages are read, because the client has finished or failed, or the server is shutting down.
    /// An error is only sent after the responses for all accepted images.
    end_result: Option<Result<(), ApiError>>,
    /// The current collection; empty before the first message.
    destination: Arc<Destination>,
    /// The name of the current collection in the audit log.
    collection_name: String,
    timeout: RequestTimeout,
    connection: Option<ConnectInfo>,
    writes: JoinSet<Result<WriteOutput, ApiError>>,
    /// The message that each task in `writes` is writing, by task ID.
    pending: HashMap<Id, PendingMessage>,
    order: WriteOrder,
    /// The total size of the images in flight.
    pending_bytes: usize,
    /// The current maximum number of concurrent writes.
    window: usize,
    /// The request headers, which contain the caller's credentials.
    headers: HeaderMap,
    credentials_checked_at: Instant,
    /// When the last message was received or the last response was produced.
    last_activity: Instant,
    /// No messages are read until this time, because too much of the client's data was rejected.
    paused_until: Instant,
    span: tracing::Span,
    started_at: Instant,
    completed_count: u64,
}

/// A message in flight, with enough information to respond even if its task panics.
#[derive(Default)]
struct PendingMessage {
    /// The client's sequence number, which the response repeats.
    sequence: u64,
    audit_event: AuditEvent,
    ids: Vec<String>,
    /// The size of each image in memory.
    image_sizes: Vec<usize>,
    /// The size of the whole message in memory.
    bytes: usize,
    started_at: Option<Instant>,
    /// The message's reservation in the client's memory quota, which is released on drop.
    _memory: Option<QuotaGuard>,
}

/// Starts serving a stream. It runs in a separate task, so that its idle timeout fires even if the client reads
/// nothing, in which case tonic would never poll the response stream.
pub(crate) fn open(api: &Api, request: Request<Streaming<pb::IngestImagesRequest>>) -> RpcResult<IngestStream> {
    let now = Instant::now();
    let ingest = IngestState {
        context: Context::new(&api.0, &request)?,
        timeout: RequestTimeout::from_request(&request),
        connection: request.extensions().get().cloned(),
        headers: request.metadata().clone().into_headers(),
        inbound: request.into_inner(),
        end_result: None,
        destination: Arc::default(),
        collection_name: String::new(),
        writes: JoinSet::new(),
        pending: HashMap::new(),
        order: WriteOrder::default(),
        pending_bytes: 0,
        window: INITIAL_WINDOW.min(api.0.limits.ingest_window),
        credentials_checked_at: now,
        last_activity: now,
        paused_until: now,
        // The server's span, which lives as long as the stream.
        span: tracing::Span::current(),
        started_at: now,
        completed_count: 0,
    };

    let (sender, responses) = mpsc::channel(1);
    let span = ingest.span.clone();
    let serve = async move {
        tokio::select! {
            // The client has disconnected.
            () = sender.closed() => Ok(()),
            outcome = ingest.serve(&sender) => outcome,
        }
    };
    let final_error = tokio::spawn(serve.instrument(span)).map(|outcome| {
        let outcome =
            outcome.unwrap_or_else(|_| Err(ApiError::new(Reason::Internal, "the stream failed unexpectedly")));
        outcome.err().map(|error| Err(error.to_status()))
    });
    let responses = ReceiverStream::new(responses)
        .map(Ok)
        .chain(final_error.into_stream().filter_map(ready));
    Ok(Response::new(responses.boxed()))
}

/// Returns the window size after a write with this `latency`. A slow model can take a second per image, and a large
/// window would then queue images until their deadlines pass.
fn adjust_window(window: usize, max_window: usize, latency: Duration) -> usize {
    if latency < LOW_LATENCY {
        (window + 1).min(max_window)
    } else if latency > HIGH_LATENCY {
        (window - 1).max(1)
    } else {
        window
    }
}

impl IngestState {
    /// Serves the stream until it ends. Each response waits, up to the idle timeout, for the client to read the
    /// previous one.
    async fn serve(mut self, sender: &mpsc::Sender<pb::IngestImagesResponse>) -> Result<(), ApiError> {
        let idle_timeout = Duration::from_secs(self.context.coordinator.limits.idle_stream_seconds);
        while let Ok(permit) = tokio::time::timeout(idle_timeout, sender.reserve()).await {
            match (permit, self.next_response(idle_timeout).await?) {
                (Ok(permit), Some(response)) => permit.send(response),
                _ => return Ok(()),
            }
        }

        let error = idle_error(
            format!("a response of the stream was not read for {idle_timeout:?}"),
            idle_timeout,
        );
        self.end_result = Some(Err(error.clone()));
        Err(error)
    }

    /// Returns whether another message may be read: the window is not full, and the client has memory left for a
    /// message of the maximum size. One message is always allowed.
    fn has_capacity(&self) -> bool {
        if self.writes.is_empty() {
            return true;
        }

        let coordinator = &self.context.coordinator;
        self.writes.len() < self.window
            && self.pending_bytes < coordinator.limits.ingest_bytes
            && coordinator
                .limiters
                .memory
                .has_room(self.context.client.0, MAX_MESSAGE_BYTES)
    }

    /// Reads messages and starts their writes until one completes, and returns its response. Returns `None` at the end
    /// of the stream.
    async fn next_response(&mut self, idle_timeout: Duration) -> Result<Option<pb::IngestImagesResponse>, ApiError> {
        loop {
            if let Some(end_result) = &self.end_result
                && self.writes.is_empty()
            {
                return end_result.clone().map(|()| None);
            }

            let pause = self.paused_until.saturating_duration_since(Instant::now());
            let is_open = self.end_result.is_none();
            let should_read = is_open && pause.is_zero() && self.has_capacity();
            let idle = tokio::time::sleep(idle_timeout.saturating_sub(self.last_activity.elapsed()));
            tokio::select! {
                biased;
                Some(task_result) = self.writes.join_next_with_id() => {
                    self.last_activity = Instant::now();
                    return Ok(Some(self.finish_write(task_result)));
                }
                () = self.context.coordinator.shutdown.clone().wait(), if is_open => {
                    self.end_result = Some(Err(ApiError::new(Reason::ShuttingDown, "this coordinator is shutting down")));
                }
                Some(()) = OptionFuture::from(self.connection.as_ref().map(ConnectInfo::wait_until_draining)), if is_open => {
                    let message = "this connection has reached its maximum age: continue on a new one";
                    self.end_result = Some(Err(ApiError::new(Reason::ShuttingDown, message)));
                }
                message = self.inbound.message(), if should_read => {
                    self.last_activity = Instant::now();
                    // `end_result` stays `None`, and the stream stays open, only if a write was started.
                    self.end_result = match message {
                        Ok(Some(message)) => match self.start_write(message) {
                            Ok(()) => None,
                            Err(error) => Some(Err(error)),
                        },
                        Ok(None) => Some(Ok(())),
                        Err(status) => Some(Err(read_error(&status))),
                    };
                }
                () = tokio::time::sleep(pause), if is_open && !pause.is_zero() => self.last_activity = Instant::now(),
                () = idle, if should_read && self.writes.is_empty() => {
                    let message = format!("the stream sent nothing for {idle_timeout:?}");
                    self.end_result = Some(Err(idle_error(message, idle_timeout)));
                }
            }
        }
    }

    /// Starts writing the images in `message`.
    fn start_write(&mut self, mut message: pb::IngestImagesRequest) -> Result<(), ApiError> {
        self.recheck_credentials()?;
        if message.collection.is_empty() && self.collection_name.is_empty() {
            return Err(ApiError::invalid_field(
                "collection",
                "must be set in the stream's first message",
            ));
        }
        if let Some(destination) = self.destination.new_if_changed(&message) {
            // Set these before the checks, so that the audit log names the collection that was denied.
            self.collection_name = self.context.collection_name_for_audit(destination.scope());
            self.destination = Arc::new(destination);
            self.context.authorize(&self.destination.scope())?;
            validate::resource_name("collection", &self.destination.name)?;
        }

        check_image_count(&message)?;
        if let Some(namespace) = &self.context.caller.namespace {
            message.check_write_in(namespace)?;
        }
        detach_content(&mut message);

        let context = self.context.with_deadline(self.timeout.message_deadline());
        let bytes = memory_bytes(&message);
        let mut audit_event = self.audit_event();
        audit_event.record_write(|| message.describe().into_change());
        let pending = PendingMessage {
            sequence: message.sequence,
            audit_event,
            ids: message.images.iter().map(|image| image.id.clone()).collect(),
            image_sizes: message.images.iter().map(image_bytes).collect(),
            bytes,
            started_at: Some(Instant::now()),
            // The reservation can fail if another stream has taken the memory since `has_capacity` checked it. The
            // message has already been read, so it is then written without a reservation.
            _memory: context
                .coordinator
                .limiters
                .memory
                .try_reserve(context.client.0, bytes + WRITE_OVERHEAD_BYTES),
        };

        // Each message has its own trace, because a stream may have millions.
        let span = tracing::debug_span!(parent: None, "ingest message");
        telemetry::link(&span, &self.span);
        let order = self.order.enqueue(&pending.ids);
        let write = write_message(context, self.destination.clone(), message, order).instrument(span);
        self.pending_bytes += bytes;
        self.pending.insert(self.writes.spawn(write).id(), pending);
        Ok(())
    }

    fn audit_event(&self) -> AuditEvent {
        AuditEvent::new(
            &self.context.caller,
            self.context.address,
            "IngestImages",
            &self.collection_name,
        )
    }

    /// Periodically authenticates the caller again, because a stream can outlive its credentials.
    fn recheck_credentials(&mut self) -> Result<(), ApiError> {
        let authenticator = &self.context.coordinator.authenticator;
        if !authenticator.requires_credentials()
            || self.collection_name.is_empty()
            || self.credentials_checked_at.elapsed() < CREDENTIAL_CHECK_INTERVAL
        {
            return Ok(());
        }

        self.credentials_checked_at = Instant::now();
        let caller = authenticator.authenticate(&self.headers)?;
        caller.check_role(Role::Write)?;
        self.context.caller = caller;
        self.context.authorize(&self.destination.scope())
    }

    /// Updates the stream's state after a write has ended, and returns the response for its message.
    fn finish_write(
        &mut self,
        task_result: Result<(Id, Result<WriteOutput, ApiError>), JoinError>,
    ) -> pb::IngestImagesResponse {
        let (task, write_result) = task_result.unwrap_or_else(|error| {
            let message = format!("the write of this image failed unexpectedly: {error}");
            (error.id(), Err(ApiError::new(Reason::Internal, message)))
        });
        let pending = self.pending.remove(&task).unwrap_or_default();
        self.pending_bytes -= pending.bytes;
        self.completed_count += pending.ids.len() as u64;
        self.order.remove_finished(&pending.ids);

        let latency = pending.started_at.map(|start| start.elapsed()).unwrap_or_default();
        self.window = adjust_window(self.window, self.context.coordinator.limits.ingest_window, latency);

        let output = write_result.unwrap_or_else(|error| WriteOutput::from_error(&error, pending.ids.len()));
        let response = output.into_response(pending.sequence, pending.ids, self.timeout);
        pending.audit_event.finish(Ok(response.effect()));

        let mut rejected_bytes = pending.bytes;
        for (result, size) in response.results.iter().zip(pending.image_sizes) {
            self.end_if_collection_is_missing(result);
            if result.error.is_none() {
                rejected_bytes -= size;
            }
        }

        // Throttle a client that sends large invalid images, by not reading from its stream for a while.
        let mut errors = response.results.iter().filter_map(|result| result.error.as_ref());
        let cost = errors.find_map(|error| RejectionCost::from_code(error.code.into(), rejected_bytes));
        let wait = self.context.record_rejection(cost);
        self.paused_until = self.paused_until.max(Instant::now() + wait);
        response
    }

    fn end_if_collection_is_missing(&mut self, result: &pb::WriteResult) {
        let error = result.error.as_ref();
        if let Some(error) = error.and_then(|error| missing_collection_error(error, &self.destination.name))
            && self.end_result.as_ref().is_none_or(|end| end.is_ok())
        {
            self.end_result = Some(Err(error));
        }
    }
}

impl Drop for IngestState {
    fn drop(&mut self) {
        static END_LOG_LIMIT: LogLimit = LogLimit::new();
        let millis = self.started_at.elapsed().as_secs_f64() * 1e3;
        let completed_count = self.completed_count;
        let pending_count: usize = self.pending.values().map(|message| message.ids.len()).sum();
        if let Some(LogPermit { skipped }) = END_LOG_LIMIT.try_acquire() {
            self.span
                .in_scope(|| tracing::info!(millis, completed_count, pending_count, skipped, "ingest stream ended"));
        }

        // Log the error that ended the stream, even if the client disconnected before receiving it. The messages that
        // are still pending log themselves as cancelled.
        if let Some(Err(error)) = &self.end_result {
            self.audit_event().finish(Err(error));
        }
    }
}

/// Returns the error for a client that has stopped sending or reading.
fn idle_error(message: String, idle_timeout: Duration) -> ApiError {
    ApiError::new(Reason::DeadlineExceeded, message).with_limit("idle-stream-seconds", idle_timeout.as_secs())
}

/// Converts a failure to read the stream: the client disconnected, or sent an invalid or oversized message.
fn read_error(status: &Status) -> ApiError {
    let reason = match (reason_of(status), status.code()) {
        (Some(reason), _) => reason,
        (None, tonic::Code::OutOfRange | tonic::Code::ResourceExhausted) => Reason::MessageTooLarge,
        (None, tonic::Code::Internal | tonic::Code::InvalidArgument) => Reason::InvalidArgument,
        _ => Reason::NodeUnreachable,
    };
    let mut error = ApiError::new(
        reason,
        format!("the stream could not be read any further: {}", status.message()),
    );
    for key in ["limit_name", "limit"] {
        if let Some(value) = error_metadata(status, key) {
            error = error.with_metadata(key, value);
        }
    }
    error
}

#[cfg(test)]
mod tests;
