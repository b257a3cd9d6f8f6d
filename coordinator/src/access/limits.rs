//! Limits of concurrent requests and of request memory. Clients share both, and no client can take all of them.

use std::any::Any;
use std::sync::Arc;
use std::time::Duration;

use omma_common::error::{ApiError, Reason};
use omma_common::fair::{ClientSemaphores, FairQuota, QuotaGuard};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinSet;

use super::caller::ClientId;
use super::rejections::{RejectionCost, RejectionThrottle};
use super::turns::Turns;
use crate::config::Limits;
use crate::metrics::REFUSED;

/// Smaller messages are not counted: all that a client may send at once need little memory together.
pub(super) const MIN_COUNTED_BYTES: usize = 16 << 10;
/// Fields of a client's decoded reads, and of its other requests. A larger request runs alone.
const FIELDS_AT_ONCE: u32 = 1 << 17;
/// Calls that wait for their rejection. Further ones are refused at once, because each takes memory.
const MAX_DELAYED: usize = 8_192;

/// The limits that all clients share.
#[derive(Debug)]
pub(crate) struct ClientLimits {
    pub(crate) requests: Arc<FairQuota>,
    pub(crate) memory: Arc<FairQuota>,
    pub(crate) rejections: RejectionThrottle,
    pub(crate) turns: Turns,
    /// See [`super::messages`]. Reads have their own, so that they do not wait for writes.
    fields: [ClientSemaphores; 2],
    computations: Arc<ClientSemaphores>,
    delayed: Semaphore,
    /// Longest time in which a request must arrive and its answer must begin.
    pub(super) time: Duration,
    pub(super) largest_message: usize,
}

impl ClientLimits {
    pub(crate) fn new(limits: &Limits) -> Arc<Self> {
        Arc::new(Self {
            requests: FairQuota::new(limits.max_requests),
            memory: FairQuota::new(limits.request_memory_mib << 20),
            rejections: RejectionThrottle::default(),
            turns: Turns::default(),
            fields: [FIELDS_AT_ONCE; 2].map(ClientSemaphores::new),
            computations: Arc::new(ClientSemaphores::new(
                std::thread::available_parallelism().map_or(1, |cores| cores.get().div_ceil(2) as u32),
            )),
            delayed: Semaphore::new(MAX_DELAYED),
            time: Duration::from_secs(limits.max_request_seconds),
            largest_message: limits.max_message_bytes,
        })
    }

    /// Runs work whose amount a client decides. On an async worker it would hold up all others. A client gets half of the cores.
    pub(crate) async fn compute<T: Send + 'static>(
        &self,
        client: ClientId,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, ApiError> {
        let done = self.compute_any(client, Box::new(move || Box::new(work()))).await;
        done.and_then(|done| Some(*done.downcast().ok()?))
            .ok_or_else(|| ApiError::new(Reason::Internal, "a computation has failed"))
    }

    /// It is not generic, because tokio's tasks would be compiled for each of two hundred callers. `None` if `work` panics.
    async fn compute_any(
        &self,
        client: ClientId,
        work: Box<dyn FnOnce() -> Box<dyn Any + Send> + Send>,
    ) -> Option<Box<dyn Any + Send>> {
        // In a task of its own, which ends with this future: a stream that is not polled for a while must not keep the turn.
        let turns = self.computations.clone();
        let mut task = JoinSet::new();
        task.spawn(async move {
            let turn = turns.acquire(client.0, 1).await;
            tokio::task::spawn_blocking(move || (work(), turn).0).await
        });
        task.join_next().await?.flatten().ok()
    }

    /// Waits until a client may have so many more `fields` under way.
    pub(crate) async fn admit_fields(
        &self,
        client: ClientId,
        is_read: bool,
        fields: usize,
    ) -> Option<OwnedSemaphorePermit> {
        self.fields[usize::from(is_read)].acquire(client.0, fields).await
    }

    /// Counts a request among the concurrent ones, or fails with `OVERLOADED`: late, if the client is refused very often.
    pub(super) async fn admit(&self, client: ClientId) -> Result<QuotaGuard, ApiError> {
        if let Some(permit) = self.requests.take(client.0, 1) {
            return Ok(permit);
        }
        REFUSED.with(&["requests"]).inc();
        let used = self.requests.used();
        let total = self.requests.total();
        if let Ok(_delayed) = self.delayed.try_acquire() {
            tokio::time::sleep(
                self.rejections
                    .delay(client, RejectionCost::UNREAD, tokio::time::Instant::now()),
            )
            .await;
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
    /// See [`RequestMemory::reserve_part`].
    uncounted: usize,
    /// For the fields of its message, until the handler has ended.
    fields: Option<OwnedSemaphorePermit>,
}

impl RequestMemory {
    pub(crate) fn new(limits: &ClientLimits, client: ClientId) -> Self {
        Self(Arc::new(Mutex::new(Reserved {
            guard: limits.memory.guard(client.0),
            message: 0,
            uncounted: 0,
            fields: None,
        })))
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

    /// The same for one of many parts, which count together however small each is.
    pub(crate) fn reserve_part(&self, bytes: usize) -> Result<(), ApiError> {
        let mut reserved = self.0.lock();
        reserved.uncounted += bytes;
        let due = if reserved.uncounted > MIN_COUNTED_BYTES {
            std::mem::take(&mut reserved.uncounted)
        } else {
            0
        };
        drop(reserved);
        self.reserve(due)
    }

    /// Reserves what an answer of `bytes` needs beyond its parts, which may have been reserved before.
    pub(crate) fn reserve_answer(&self, bytes: usize) -> Result<(), ApiError> {
        let held = self.0.lock().guard.size();
        self.reserve(bytes.saturating_sub(held))
    }

    /// Keeps the permits for a message's fields; `None` returns them.
    pub(super) fn hold_fields(&self, permits: Option<OwnedSemaphorePermit>) {
        self.0.lock().fields = permits;
    }

    pub(super) fn reserve_message(&self, bytes: usize) -> Result<(), ApiError> {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn computations_that_nobody_polls_keep_no_turn() {
        let limits = ClientLimits::new(&Limits::default());
        let mut unpolled = Vec::from_iter((0..256).map(|_| Box::pin(limits.compute(ClientId(1), || ()))));
        for one in &mut unpolled {
            let _ = futures::poll!(one);
        }
        tokio::time::timeout(Duration::from_secs(30), limits.compute(ClientId(1), || ()))
            .await
            .unwrap()
            .unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn one_client_cannot_use_all_permits_and_its_rejections_are_paced() {
        let limits = ClientLimits::new(&Limits {
            max_requests: 4,
            ..Limits::default()
        });
        let start = tokio::time::Instant::now();

        let results = futures::future::join_all((0..60).map(|_| limits.admit(ClientId(1)))).await;

        assert_eq!(results.iter().flatten().count(), 3);
        // Each of the 57 rejections delays the next one by about a millisecond.
        assert!((50..60).contains(&start.elapsed().as_millis()), "{:?}", start.elapsed());
        limits.admit(ClientId(2)).await.unwrap();
    }
}
