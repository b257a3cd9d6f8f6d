//! Limits of concurrent requests and of request memory. Clients share both, and no client can take all of them.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use http_body_util::{BodyStream, StreamBody};
use omma_common::error::{ApiError, Reason};
use omma_common::fair::{FairQuota, QuotaGuard};
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tonic::Status;
use tonic::body::Body;

use super::caller::ClientId;
use super::refusals::{RefusalCost, RefusalThrottle};
use crate::config::Limits;
use crate::metrics::REFUSED;

/// Smaller messages are not counted: all that a client may send at once need little memory together.
const MIN_COUNTED_BYTES: usize = 16 << 10;
/// Bytes of the header of each gRPC message: a compression flag and the length.
const MESSAGE_HEADER_BYTES: usize = 5;
/// Calls that wait for their refusal. Further ones are refused at once, because each takes memory.
const MAX_DELAYED: usize = 8_192;

/// The limits that all clients share.
#[derive(Debug)]
pub(crate) struct ClientLimits {
    pub(crate) requests: Arc<FairQuota>,
    pub(crate) memory: Arc<FairQuota>,
    pub(crate) refusals: RefusalThrottle,
    delayed: Semaphore,
    /// Longest time in which a request must arrive and its answer must begin.
    pub(super) time: Duration,
    largest_message: usize,
}

impl ClientLimits {
    pub(crate) fn new(limits: &Limits) -> Arc<Self> {
        Arc::new(Self {
            requests: FairQuota::new(limits.max_requests),
            memory: FairQuota::new(limits.request_memory_mib << 20),
            refusals: RefusalThrottle::default(),
            delayed: Semaphore::new(MAX_DELAYED),
            time: Duration::from_secs(limits.max_request_seconds),
            largest_message: limits.max_message_bytes,
        })
    }

    /// Counts a request among the concurrent ones, or fails with `OVERLOADED`: late, if the client is refused very often.
    pub(super) async fn admit(&self, client: ClientId) -> Result<QuotaGuard, ApiError> {
        if let Some(permit) = self.requests.take(client.0, 1) {
            return Ok(permit);
        }
        REFUSED.with(&["requests"]).inc();
        let (used, total) = (self.requests.used(), self.requests.total());
        if let Ok(_delayed) = self.delayed.try_acquire() {
            tokio::time::sleep(self.refusals.delay(client, RefusalCost::UNREAD, tokio::time::Instant::now())).await;
        }
        let text = format!(
            "{used} of {total} requests are being served, and this client already has its share (--max-requests)"
        );
        Err(ApiError::new(Reason::Overloaded, text).with_limit("max-requests", total))
    }
}

/// The memory of one request: for its messages from their first bytes on, and for its answer until that is sent. It is
/// an extension of the request.
#[derive(Debug, Clone)]
pub(crate) struct RequestMemory(Arc<Mutex<Reserved>>);

#[derive(Debug)]
struct Reserved {
    guard: QuotaGuard,
    /// Bytes of the largest message so far. A stream's read buffer stays that large.
    message: usize,
}

impl RequestMemory {
    pub(crate) fn new(limits: &ClientLimits, client: ClientId) -> Self {
        Self(Arc::new(Mutex::new(Reserved { guard: limits.memory.guard(client.0), message: 0 })))
    }

    /// Reserves `bytes` more.
    ///
    /// # Errors
    /// `OVERLOADED` if the client has used its share.
    pub(crate) fn reserve(&self, bytes: usize) -> Result<(), ApiError> {
        let mut reserved = self.0.lock();
        if bytes <= MIN_COUNTED_BYTES || reserved.guard.grow(bytes) {
            return Ok(());
        }
        Err(out_of_memory(reserved.guard.total()))
    }

    fn reserve_message(&self, bytes: usize) -> Result<(), ApiError> {
        let before = self.0.lock().message;
        if bytes > before + MIN_COUNTED_BYTES {
            self.reserve(bytes - before)?;
            self.0.lock().message = bytes;
        }
        Ok(())
    }
}

/// Refuses a client that has its share of the `total` bytes for requests.
pub(crate) fn out_of_memory(total: usize) -> ApiError {
    REFUSED.with(&["memory"]).inc();
    let mib = total >> 20;
    let text =
        format!("this client has its share of the {mib} MiB for requests (--request-memory-mib): send less at once");
    ApiError::new(Reason::Overloaded, text).with_limit("request-memory-mib", mib)
}

/// Reserves memory for each message of a request body as soon as its length is known.
pub(super) fn reserving(body: Body, memory: RequestMemory, limits: &ClientLimits) -> Body {
    let mut messages = MessageScanner { memory, largest: limits.largest_message, header: Vec::new(), missing: 0 };
    let frames = BodyStream::new(body).map(move |frame| {
        let frame = frame?;
        frame.data_ref().map_or(Ok(()), |bytes| messages.reserve(bytes)).map_err(|error| error.to_status())?;
        Ok::<_, Status>(frame)
    });
    Body::new(StreamBody::new(frames))
}

/// Finds the messages in the bytes of a request body.
struct MessageScanner {
    memory: RequestMemory,
    /// Largest message; the transport refuses larger ones.
    largest: usize,
    /// The bytes of a message's header that have arrived.
    header: Vec<u8>,
    /// Bytes of the current message that are still missing.
    missing: usize,
}

impl MessageScanner {
    fn reserve(&mut self, mut bytes: &[u8]) -> Result<(), ApiError> {
        while !bytes.is_empty() {
            let part = if self.missing > 0 { self.missing } else { MESSAGE_HEADER_BYTES - self.header.len() };
            let (came, rest) = bytes.split_at(part.min(bytes.len()));
            bytes = rest;
            if self.missing > 0 {
                self.missing -= came.len();
                continue;
            }
            self.header.extend_from_slice(came);
            if let [_, length @ ..] = self.header.as_slice()
                && let Ok(length) = <[u8; 4]>::try_from(length)
            {
                self.missing = u32::from_be_bytes(length) as usize;
                self.header.clear();
                if self.missing <= self.largest {
                    self.memory.reserve_message(self.missing)?;
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use http_body::Frame;
    use http_body_util::BodyExt;
    use proptest::prelude::*;

    use super::*;

    fn limits() -> Arc<ClientLimits> {
        ClientLimits::new(&Limits { request_memory_mib: 1, max_requests: 4, ..Limits::default() })
    }

    fn message(bytes: usize) -> Vec<u8> {
        [&[0][..], &(bytes as u32).to_be_bytes(), &vec![7; bytes]].concat()
    }

    /// The memory that is reserved after a client has sent these pieces.
    fn reserved(limits: &Arc<ClientLimits>, pieces: Vec<Vec<u8>>) -> Result<usize, Status> {
        let memory = RequestMemory::new(limits, ClientId(1));
        let pieces = pieces.into_iter().map(|piece| Ok::<_, Status>(Frame::data(Bytes::from(piece))));
        let body = Body::new(StreamBody::new(futures::stream::iter(pieces)));
        let body = reserving(body, memory.clone(), limits);
        futures::executor::block_on(body.collect())?;
        Ok(limits.memory.used())
    }

    proptest! {
        #[test]
        fn the_largest_message_counts_for_any_frame_sizes(
            sizes in prop::collection::vec(prop_oneof![0usize..9, MIN_COUNTED_BYTES + 1..99_999], 1..9), piece in 1usize..70_000,
        ) {
            let sent: Vec<u8> = sizes.iter().flat_map(|bytes| message(*bytes)).collect();
            let got = reserved(&limits(), sent.chunks(piece).map(<[u8]>::to_vec).collect()).unwrap();
            let largest = sizes.into_iter().max().unwrap();
            prop_assert!(got <= largest && got + MIN_COUNTED_BYTES >= largest, "{got} for {largest}");
        }
    }

    #[test]
    fn a_message_that_exceeds_the_memory_is_refused_before_it_arrives() {
        let limits = limits();
        let header = message(600 << 10)[..MESSAGE_HEADER_BYTES].to_vec();
        assert_eq!(reserved(&limits, vec![header.clone()]).unwrap(), 600 << 10);
        let _other = limits.memory.take(2, 500 << 10).unwrap();
        let refused = reserved(&limits, vec![header]).unwrap_err();
        assert_eq!(omma_common::error::reason_of(&refused), Some(Reason::Overloaded));
        assert_eq!(limits.memory.used(), 500 << 10, "what ended gave its part back");
    }

    #[tokio::test]
    async fn one_client_cannot_use_all_permits_and_its_refusals_are_paced() {
        let (limits, begun) = (limits(), tokio::time::Instant::now());
        let answers = futures::future::join_all((0..60).map(|_| limits.admit(ClientId(1)))).await;
        assert_eq!(answers.iter().flatten().count(), 3);
        assert!(begun.elapsed() > Duration::from_millis(50), "{:?}", begun.elapsed());
        limits.admit(ClientId(2)).await.unwrap();
    }
}
