//! The ingest stream. Each image is a write of its own and is answered when it completes. The number of unanswered
//! images is limited, so that a client is read only as fast as the cluster stores. Images with the same id are written
//! in their order in the stream.

mod destination;
mod image;
pub(crate) mod row;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::future::ready;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::OptionFuture;
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt};
use omma_common::error::{ApiError, Reason, metadata_of, reason_of};
use omma_common::fair::QuotaGuard;
use omma_common::limits::MAX_MESSAGE_BYTES;
use omma_common::log_limit::{LogLimit, LogPermit};
use omma_common::serve::ConnectInfo;
use omma_common::telemetry;
use omma_proto::v1 as pb;
use tokio::sync::oneshot::error::TryRecvError;
use tokio::sync::{mpsc, oneshot};
use tokio::task::{Id, JoinError, JoinSet};
use tokio_stream::wrappers::ReceiverStream;
use tonic::codegen::http::HeaderMap;
use tonic::{Request, Response, Status, Streaming};
use tracing::Instrument;

use self::destination::Destination;
use self::image::{Written, answered, maybe_stored, missing_collection, write_image};
use crate::access::{AuditEvent, CANCELLED, RejectionCost, RequestTimeout, Role};
use crate::api::Api;
use crate::api::call::RpcResult;
use crate::context::Context;
use crate::validate;

/// Memory of the task and the call that write one image, however small that is.
const BYTES_OF_WRITE: usize = 128 << 10;
/// Interval of checks of a caller's credentials.
const CHECK_EVERY: Duration = Duration::from_secs(30);
/// Images that are written at once when a stream begins.
const FIRST_AT_ONCE: usize = 8;
/// If an answer took less time, more images are written at once.
const SOON: Duration = Duration::from_secs(2);
/// If an answer took more time, fewer images are written at once. Far below the deadline of an image.
const LATE: Duration = Duration::from_secs(5);

/// The answers, in the order of their completion.
pub(crate) type IngestStream = BoxStream<'static, Result<pb::IngestImagesResponse, Status>>;

/// A running stream. Dropping it cancels its writes, because the client is gone.
struct Ingest {
    /// The context of the whole stream.
    context: Context,
    inbound: Streaming<pb::IngestImagesRequest>,
    /// Set when nothing more is read: the client has finished or failed, or the process stops. An error ends the stream
    /// after all accepted images are answered.
    end: Option<Result<(), ApiError>>,
    /// The current collection; empty before the first message.
    destination: Arc<Destination>,
    /// Its name in the audit log.
    collection: Arc<str>,
    /// Collections with a stored image that are in the audit log. Only existing collections get here, so that this is
    /// bounded.
    audited: BTreeSet<Arc<str>>,
    /// Collections that may have a stored image, and why that is unknown.
    maybe_stored: BTreeMap<Arc<str>, &'static str>,
    time: RequestTimeout,
    connection: Option<ConnectInfo>,
    writes: JoinSet<Result<Written, ApiError>>,
    /// The image that each task writes.
    pending: HashMap<Id, PendingImage>,
    /// For each id with a running write, the end of the newest one.
    newest_writes: HashMap<String, PreviousWrite>,
    /// Bytes of all unanswered images.
    bytes: usize,
    /// How many images may be written at once now.
    at_once: usize,
    /// With the caller's credentials, and the time of their last check.
    headers: HeaderMap,
    credentials_checked_at: Instant,
    /// Time of the last message or answer.
    last_activity: Instant,
    /// Nothing is read until this time, because too much of the client's data was refused.
    paused_until: Instant,
    span: tracing::Span,
    begun: Instant,
    answered: u64,
}

/// An unanswered image: what is needed to answer it even if its write panics.
#[derive(Default)]
struct PendingImage {
    sequence: u64,
    collection: Arc<str>,
    id: String,
    bytes: usize,
    /// When its write began.
    since: Option<Instant>,
    _memory: Option<QuotaGuard>,
}

/// Completes, with an error, when the previous write of the same id has ended in any way.
type PreviousWrite = oneshot::Receiver<()>;

/// Starts serving a stream, in a task of its own: gRPC does not poll an answer stream while the client reads nothing,
/// but such a stream must end too.
pub(crate) fn open(api: &Api, request: Request<Streaming<pb::IngestImagesRequest>>) -> RpcResult<IngestStream> {
    let now = Instant::now();
    let ingest = Ingest {
        context: Context::new(&api.0, &request)?,
        time: RequestTimeout::from_request(&request),
        connection: request.extensions().get().cloned(),
        headers: request.metadata().clone().into_headers(),
        inbound: request.into_inner(),
        end: None,
        destination: Arc::default(),
        collection: "".into(),
        audited: BTreeSet::new(),
        maybe_stored: BTreeMap::new(),
        writes: JoinSet::new(),
        pending: HashMap::new(),
        newest_writes: HashMap::new(),
        bytes: 0,
        at_once: FIRST_AT_ONCE.min(api.0.limits.ingest_window),
        credentials_checked_at: now,
        last_activity: now,
        paused_until: now,
        // The server's span, which lives as long as the stream.
        span: tracing::Span::current(),
        begun: now,
        answered: 0,
    };
    let (to, responses) = mpsc::channel(1);
    let span = ingest.span.clone();
    let serve = async move {
        tokio::select! {
            // The client is gone.
            () = to.closed() => Ok(()),
            ended = ingest.serve(&to) => ended,
        }
    };
    let ended = tokio::spawn(serve.instrument(span)).map(|ended| {
        let ended = ended.unwrap_or_else(|_| Err(ApiError::new(Reason::Internal, "the stream failed unexpectedly")));
        ended.err().map(|error| Err(error.to_status()))
    });
    let responses = ReceiverStream::new(responses)
        .map(Ok)
        .chain(ended.into_stream().filter_map(ready));
    Ok(Response::new(responses.boxed()))
}

/// How many images are written at once, after an answer that took this time: as many as are answered soon. A model may
/// take a second for a picture. Too many at once would then wait for it until their deadlines.
fn paced(at_once: usize, most: usize, took: Duration) -> usize {
    match took {
        took if took < SOON => (at_once + 1).min(most),
        took if took > LATE => (at_once - 1).max(1),
        _ => at_once,
    }
}

impl Ingest {
    /// Serves the stream to its end. Each answer waits until the client has read the one before, for no longer than the
    /// stream may be idle.
    async fn serve(mut self, to: &mpsc::Sender<pb::IngestImagesResponse>) -> Result<(), ApiError> {
        let idle_timeout = Duration::from_secs(self.context.coordinator.limits.idle_stream_seconds);
        while let Ok(permit) = tokio::time::timeout(idle_timeout, to.reserve()).await {
            match (permit, self.next(idle_timeout).await?) {
                (Ok(permit), Some(response)) => permit.send(response),
                _ => return Ok(()),
            }
        }
        let error = idle_error(
            format!("an answer of the stream was not read for {idle_timeout:?}"),
            idle_timeout,
        );
        self.end = Some(Err(error.clone()));
        Err(error)
    }

    /// Whether another image may be read: few enough are unanswered, and the client has enough memory left for the
    /// largest message. One image is always allowed.
    fn has_room(&self) -> bool {
        let limits = &self.context.coordinator.limits;
        let client = self.context.client.0;
        self.writes.is_empty()
            || self.writes.len() < self.at_once
                && self.bytes < limits.ingest_bytes
                && self
                    .context
                    .coordinator
                    .limiters
                    .memory
                    .has_room(client, MAX_MESSAGE_BYTES)
    }

    /// Returns the next answer; `None` at the end of the stream, which is idle after `idle_timeout`.
    async fn next(&mut self, idle_timeout: Duration) -> Result<Option<pb::IngestImagesResponse>, ApiError> {
        loop {
            if let Some(end) = self.end.as_ref().filter(|_| self.writes.is_empty()) {
                return end.clone().map(|()| None);
            }
            let pause = self.paused_until.saturating_duration_since(Instant::now());
            let is_open = self.end.is_none();
            let reading = is_open && pause.is_zero() && self.has_room();
            let idle = tokio::time::sleep(idle_timeout.saturating_sub(self.last_activity.elapsed()));
            tokio::select! {
                biased;
                Some(done) = self.writes.join_next_with_id() => {
                    self.answered += 1;
                    self.last_activity = Instant::now();
                    return Ok(Some(self.response(done)));
                }
                () = self.context.coordinator.shutdown.clone().begun(), if is_open => {
                    self.end = Some(Err(ApiError::new(Reason::ShuttingDown, "this coordinator is shutting down")));
                }
                Some(()) = OptionFuture::from(self.connection.as_ref().map(ConnectInfo::retired)), if is_open => {
                    let text = "this connection has reached its maximum age: continue on a new one";
                    self.end = Some(Err(ApiError::new(Reason::ShuttingDown, text)));
                }
                message = self.inbound.message(), if reading => {
                    self.last_activity = Instant::now();
                    self.end = match message {
                        Ok(Some(message)) => self.take(message).err().map(Err),
                        Ok(None) => Some(Ok(())),
                        Err(status) => Some(Err(unreadable(&status))),
                    };
                }
                () = tokio::time::sleep(pause), if is_open && !pause.is_zero() => self.last_activity = Instant::now(),
                () = idle, if reading && self.writes.is_empty() => {
                    let text = format!("the stream sent nothing for {idle_timeout:?}");
                    self.end = Some(Err(idle_error(text, idle_timeout)));
                }
            }
        }
    }

    /// Starts the write of a message.
    fn take(&mut self, mut message: pb::IngestImagesRequest) -> Result<(), ApiError> {
        image::copy_picture(&mut message);
        self.recheck_credentials()?;
        if message.collection.is_empty() && self.collection.is_empty() {
            return Err(ApiError::field(
                "collection",
                "must be set in the stream's first message",
            ));
        }
        if let Some(other) = self.destination.changed_by(&message) {
            // Set before the checks, so that the audit log has the denied collection.
            self.collection = self.context.audited_name(other.scope()).into();
            self.destination = Arc::new(other);
            self.context.authorize(&self.destination.scope())?;
            validate::collection_name("collection", &self.destination.name)?;
        }
        let context = self.context.with_deadline(self.time.message_deadline());
        let bytes = image::memory_bytes(&message);
        let pending = PendingImage {
            sequence: message.sequence,
            collection: self.collection.clone(),
            id: message.image.as_ref().map(|image| image.id.clone()).unwrap_or_default(),
            bytes,
            since: Some(Instant::now()),
            // There was enough memory before the message was read. If another stream has used it since, this is not an
            // error.
            _memory: context
                .coordinator
                .limiters
                .memory
                .take(context.client.0, bytes + BYTES_OF_WRITE),
        };
        // Each image has its own trace, because a stream may have millions.
        let span = tracing::debug_span!(parent: None, "ingest image");
        telemetry::link(&span, &self.span);
        let (ended, next_turn) = oneshot::channel();
        let before = self.newest_writes.insert(pending.id.clone(), next_turn);
        let write = write_image(context, self.destination.clone(), message, before, ended).instrument(span);
        self.bytes += bytes;
        self.pending.insert(self.writes.spawn(write).id(), pending);
        Ok(())
    }

    /// Whether the collection exists. Clients can send any name.
    fn exists(&self, collection: &str) -> bool {
        self.context
            .cluster()
            .known_map()
            .is_some_and(|map| map.collection(collection).is_some())
    }

    fn audit(&self, collection: &str, outcome: &str) {
        let who = self.context.caller.name.as_deref();
        let address = self.connection.as_ref().map(|info| info.address);
        drop(AuditEvent {
            who,
            address,
            rpc: "IngestImages",
            is_read: false,
            collection,
            outcome,
        });
    }

    /// A stream may last for days, longer than its caller's credentials.
    fn recheck_credentials(&mut self) -> Result<(), ApiError> {
        let access = &self.context.coordinator.access;
        if !access.requires_credentials()
            || self.collection.is_empty()
            || self.credentials_checked_at.elapsed() < CHECK_EVERY
        {
            return Ok(());
        }
        self.credentials_checked_at = Instant::now();
        let caller = access.caller(&self.headers)?;
        caller.check_role(Role::Write)?;
        self.context.caller = caller;
        self.context.authorize(&self.destination.scope())
    }

    fn response(&mut self, done: Result<(Id, Result<Written, ApiError>), JoinError>) -> pb::IngestImagesResponse {
        let (task, put) = done.unwrap_or_else(|error| {
            let text = format!("the write of this image failed unexpectedly: {error}");
            (error.id(), Err(ApiError::new(Reason::Internal, text)))
        });
        let PendingImage {
            sequence,
            collection,
            id,
            bytes,
            since,
            ..
        } = self.pending.remove(&task).unwrap_or_default();
        self.bytes -= bytes;
        let took = since.map(|since| since.elapsed()).unwrap_or_default();
        self.at_once = paced(self.at_once, self.context.coordinator.limits.ingest_window, took);
        // `newest_writes` has only the end of the newest write of this id, which may still be running.
        if self
            .newest_writes
            .get_mut(&id)
            .is_some_and(|turn| turn.try_recv() == Err(TryRecvError::Closed))
        {
            self.newest_writes.remove(&id);
        }
        let response = answered(sequence, id, put.map_err(|error| self.time.explain(error)));
        let error = response.result.as_ref().and_then(|result| result.error.as_ref());
        let wait = self
            .context
            .rejection_delay(error.and_then(|error| RejectionCost::from_code(error.code.into(), bytes)));
        self.paused_until = self.paused_until.max(Instant::now() + wait);
        // A stored image proves that the collection exists.
        if error.is_none() && self.audited.insert(collection.clone()) {
            self.audit(&collection, "OK");
        }
        if let Some(reason) = error.and_then(maybe_stored).filter(|_| self.exists(&collection)) {
            self.maybe_stored.insert(collection, reason.name());
        }
        // The stream cannot continue without its collection.
        if let Some(error) = error.and_then(|error| missing_collection(error, &self.destination.name))
            && self.end.as_ref().is_none_or(|end| end.is_ok())
        {
            self.end = Some(Err(error));
        }
        response
    }
}

impl Drop for Ingest {
    fn drop(&mut self) {
        static ENDED: LogLimit = LogLimit::new();
        let millis = self.begun.elapsed().as_secs_f64() * 1e3;
        let answered = self.answered;
        let unanswered = self.writes.len();
        if let Some(LogPermit { skipped }) = ENDED.try_acquire() {
            self.span
                .in_scope(|| tracing::info!(millis, answered, unanswered, skipped, "ingest stream ended"));
        }
        // The client is gone, but running writes may still take effect.
        let mut maybe_stored = std::mem::take(&mut self.maybe_stored);
        let running: BTreeSet<_> = self
            .pending
            .values()
            .map(|pending| pending.collection.clone())
            .collect();
        maybe_stored.extend(
            running
                .into_iter()
                .filter(|name| self.exists(name))
                .map(|name| (name, CANCELLED)),
        );
        maybe_stored.retain(|name, _| !self.audited.contains(name));
        for (collection, why) in &maybe_stored {
            self.audit(collection, why);
        }
        // The reason for which the stream ended, or was about to end if the client did not wait for it.
        let outcome = match &self.end {
            Some(Err(error)) => error.reason.name(),
            _ => "OK",
        };
        let has_line = self.audited.contains(&self.collection) || maybe_stored.contains_key(&self.collection);
        if outcome != "OK" || !has_line {
            self.audit(&self.collection, outcome);
        }
    }
}

/// The error when the client sends nothing, or reads nothing.
fn idle_error(text: String, idle_timeout: Duration) -> ApiError {
    ApiError::new(Reason::DeadlineExceeded, text).with_limit("idle-stream-seconds", idle_timeout.as_secs())
}

/// Why reading the stream failed: the client is gone, or sent an invalid or too large message.
fn unreadable(status: &Status) -> ApiError {
    let reason = match (reason_of(status), status.code()) {
        (Some(ours), _) => ours,
        (None, tonic::Code::OutOfRange | tonic::Code::ResourceExhausted) => Reason::MessageTooLarge,
        (None, tonic::Code::Internal | tonic::Code::InvalidArgument) => Reason::InvalidArgument,
        _ => Reason::NodeUnreachable,
    };
    let error = ApiError::new(
        reason,
        format!("the stream could not be read any further: {}", status.message()),
    );
    let limit = ["limit_name", "limit"]
        .into_iter()
        .filter_map(|key| Some((key, metadata_of(status, key)?)));
    limit.fold(error, |error, (key, value)| error.with(key, value))
}

#[cfg(test)]
mod tests;
