//! Creates all limiters that the coordinator's requests share. Each of them keeps one client from starving the others.
//!
//! A client is identified by its tenant. If it has no tenant, it is identified by its API key, the subject of its
//! access token, or its network address.
//!
//! *Field permits* limit the CPU cost of a client's requests: before a request is decoded, it takes one permit for each
//! protobuf field in its message.

use std::any::Any;
use std::sync::Arc;
use std::time::Duration;

use omma_common::cpu::core_count;
use omma_common::error::{ApiError, Reason};
use omma_server::fair::{ClientSemaphores, FairQuota, FairSemaphore, QuotaGuard};
use omma_validate::Limits;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinSet;

use super::caller::ClientId;
use super::rejections::{RejectionCost, RejectionThrottle};
use super::scheduler::FairScheduler;
use crate::metrics::REJECTED_REQUESTS;

/// Messages up to this size do not count against `--request-memory-mib`. `--max-requests` keeps their total small.
pub(super) const MIN_COUNTED_BYTES: usize = 16 << 10;
/// The maximum number of decoded protobuf fields that a client may have in flight. A larger request runs alone.
const MAX_DECODED_FIELDS: u32 = 1 << 17;
/// The maximum number of error responses that are delayed at the same time, because each takes memory. Beyond this
/// number, requests are rejected without a delay.
const MAX_DELAYED_REJECTIONS: usize = 8_192;
const MAX_CONCURRENT_TRAININGS: usize = 2;
const MAX_QUEUED_TRAININGS: usize = 64;

/// The semaphores, quotas and throttles of a coordinator.
#[derive(Debug)]
pub(crate) struct Limiters {
    /// Concurrent requests (`--max-requests`).
    pub(crate) requests: Arc<FairQuota>,
    /// Bytes of requests and responses in flight (`--request-memory-mib`).
    pub(crate) memory: Arc<FairQuota>,
    /// Delays the error responses to clients whose requests keep being rejected.
    pub(crate) rejections: RejectionThrottle,
    /// Limits how many requests of one client compete for the CPU.
    pub(crate) scheduler: FairScheduler,
    /// Requests that train on embeddings: they learn a linear projection from labels, or lay images out on a 2D map.
    /// Each uses a core for seconds, and hundreds of megabytes.
    pub(crate) training: FairSemaphore,
    /// Requests that upload a weight matrix or read all cluster metadata. Each client can run one at a time.
    large_transfers: ClientSemaphores,
    /// The field permits for read requests. See [`super::messages`].
    read_field_permits: ClientSemaphores,
    /// The field permits for all other requests. They are separate, so that reads do not wait for writes.
    write_field_permits: ClientSemaphores,
    /// CPU-bound tasks. Each client can use half of the cores.
    computations: Arc<ClientSemaphores>,
    delayed_rejections: Semaphore,
    /// The maximum time from the first byte of a request to the start of its response.
    pub(super) max_request_time: Duration,
    pub(super) max_message_bytes: usize,
}

impl Limiters {
    pub(crate) fn new(limits: &Limits) -> Arc<Self> {
        let cores = core_count() as u32;
        Arc::new(Self {
            requests: FairQuota::new(limits.max_requests),
            memory: FairQuota::new(limits.request_memory_mib << 20),
            rejections: RejectionThrottle::default(),
            scheduler: FairScheduler::new(core_count()),
            training: FairSemaphore::new(MAX_CONCURRENT_TRAININGS, MAX_QUEUED_TRAININGS),
            large_transfers: ClientSemaphores::new(1),
            read_field_permits: ClientSemaphores::new(MAX_DECODED_FIELDS),
            write_field_permits: ClientSemaphores::new(MAX_DECODED_FIELDS),
            computations: Arc::new(ClientSemaphores::new(cores.div_ceil(2))),
            delayed_rejections: Semaphore::new(MAX_DELAYED_REJECTIONS),
            max_request_time: Duration::from_secs(limits.max_request_seconds),
            max_message_bytes: limits.max_message_bytes,
        })
    }

    /// Runs CPU-bound work on a blocking thread. Use it for any work whose size the client controls, which would
    /// otherwise stall other requests on the async workers.
    pub(crate) async fn run_blocking<T: Send + 'static>(
        &self,
        client: ClientId,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, ApiError> {
        let output = self.run_type_erased(client, Box::new(move || Box::new(work()))).await;
        output
            .and_then(|output| Some(*output.downcast().ok()?))
            .ok_or_else(|| ApiError::new(Reason::Internal, "a computation has failed"))
    }

    /// Runs type-erased `work`, so that tokio's task code is not instantiated for every caller. Returns `None` on a
    /// panic.
    async fn run_type_erased(
        &self,
        client: ClientId,
        work: Box<dyn FnOnce() -> Box<dyn Any + Send> + Send>,
    ) -> Option<Box<dyn Any + Send>> {
        // Acquire the permit in a separate task. The calling future may stop being polled, for example if it belongs to
        // a stream that the client does not read. It would then hold the permit without ever starting the work.
        // If the caller is canceled, dropping the `JoinSet` aborts the task.
        let semaphores = self.computations.clone();
        let mut task = JoinSet::new();
        task.spawn(async move {
            let permit = semaphores.acquire(client.0, 1).await;
            tokio::task::spawn_blocking(move || {
                let _permit = permit;
                work()
            })
            .await
        });
        task.join_next().await?.flatten().ok()
    }

    /// Waits until `client` may start a large transfer, such as uploading weights or reading all cluster metadata.
    pub(crate) async fn acquire_transfer_permit(&self, client: ClientId) -> Option<OwnedSemaphorePermit> {
        self.large_transfers.acquire(client.0, 1).await
    }

    /// Waits until `client` may decode `field_count` more protobuf fields.
    pub(crate) async fn acquire_field_permits(
        &self,
        client: ClientId,
        is_read: bool,
        field_count: usize,
    ) -> Option<OwnedSemaphorePermit> {
        let semaphores = if is_read {
            &self.read_field_permits
        } else {
            &self.write_field_permits
        };
        semaphores.acquire(client.0, field_count).await
    }

    /// Takes a permit for one request, or fails with `OVERLOADED`. Frequent rejections of a client are delayed.
    pub(super) async fn admit(&self, client: ClientId) -> Result<QuotaGuard, ApiError> {
        if let Some(permit) = self.requests.try_reserve(client.0, 1) {
            return Ok(permit);
        }

        REJECTED_REQUESTS.with(&["requests"]).inc();
        let used = self.requests.used();
        let total = self.requests.total();
        if let Ok(_permit) = self.delayed_rejections.try_acquire() {
            let delay =
                self.rejections
                    .record_rejection(client, RejectionCost::BEFORE_BODY_READ, tokio::time::Instant::now());
            tokio::time::sleep(delay).await;
        }

        let message = format!(
            "{used} of {total} requests are being served, and this client already has its share (--max-requests)"
        );
        Err(ApiError::new(Reason::Overloaded, message).with_limit("max-requests", total))
    }
}

/// The memory reserved for one request, from the first byte of its body until its response has been sent.
#[derive(Debug, Clone)]
pub(crate) struct RequestMemory(Arc<Mutex<Reservation>>);

#[derive(Debug)]
struct Reservation {
    guard: QuotaGuard,
    /// The size of the largest message so far. This much stays reserved, as a stream's read buffer never shrinks.
    largest_message_bytes: usize,
    /// Bytes from [`RequestMemory::reserve_cumulative`] that have not been reserved yet.
    pending_bytes: usize,
    /// The permits for the request's decoded fields, which are held until the handler returns.
    field_permits: Option<OwnedSemaphorePermit>,
}

impl RequestMemory {
    pub(crate) fn new(limiters: &Limiters, client: ClientId) -> Self {
        Self(Arc::new(Mutex::new(Reservation {
            guard: limiters.memory.empty_reservation(client.0),
            largest_message_bytes: 0,
            pending_bytes: 0,
            field_permits: None,
        })))
    }

    /// Adds `bytes` to the reservation. Sizes up to [`MIN_COUNTED_BYTES`] are ignored.
    ///
    /// # Errors
    /// Fails with `OVERLOADED` if the client has used up its share.
    pub(crate) fn reserve(&self, bytes: usize) -> Result<(), ApiError> {
        let mut reservation = self.0.lock();
        if bytes <= MIN_COUNTED_BYTES || reservation.guard.try_grow(bytes) {
            return Ok(());
        }
        Err(out_of_memory(reservation.guard.total()))
    }

    /// Accumulates small sizes, which [`Self::reserve`] ignores, and reserves them once their sum exceeds
    /// [`MIN_COUNTED_BYTES`].
    pub(crate) fn reserve_cumulative(&self, bytes: usize) -> Result<(), ApiError> {
        let mut reservation = self.0.lock();
        reservation.pending_bytes += bytes;
        let bytes_to_reserve = if reservation.pending_bytes > MIN_COUNTED_BYTES {
            std::mem::take(&mut reservation.pending_bytes)
        } else {
            0
        };
        drop(reservation);
        self.reserve(bytes_to_reserve)
    }

    /// Grows the reservation to `bytes`, the size of a response whose parts may have been reserved already.
    pub(crate) fn reserve_response(&self, bytes: usize) -> Result<(), ApiError> {
        let reserved_bytes = self.0.lock().guard.size();
        self.reserve(bytes.saturating_sub(reserved_bytes))
    }

    /// Stores the permits for the request's decoded fields. `None` releases them.
    pub(super) fn set_field_permits(&self, permits: Option<OwnedSemaphorePermit>) {
        self.0.lock().field_permits = permits;
    }

    /// Reserves memory for an incoming message, if it is larger than all earlier messages of the request.
    pub(super) fn reserve_message(&self, bytes: usize) -> Result<(), ApiError> {
        let previous_bytes = self.0.lock().largest_message_bytes;
        if bytes > previous_bytes + MIN_COUNTED_BYTES {
            self.reserve(bytes - previous_bytes)?;
            self.0.lock().largest_message_bytes = bytes;
        }
        Ok(())
    }
}

/// Counts a rejection, and returns the error for a client that has used up its share of `total` bytes of memory.
pub(crate) fn out_of_memory(total: usize) -> ApiError {
    REJECTED_REQUESTS.with(&["memory"]).inc();
    let mib = total >> 20;
    let message = format!(
        "this client has used its share of the {mib} MiB for requests (--request-memory-mib): send less at once"
    );
    ApiError::new(Reason::Overloaded, message).with_limit("request-memory-mib", mib)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn unpolled_computations_hold_no_permit() {
        let limiters = Limiters::new(&Limits::default());
        let mut unpolled: Vec<_> = (0..256)
            .map(|_| Box::pin(limiters.run_blocking(ClientId(1), || ())))
            .collect();
        for computation in &mut unpolled {
            let _ = futures::poll!(computation);
        }
        tokio::time::timeout(Duration::from_secs(30), limiters.run_blocking(ClientId(1), || ()))
            .await
            .unwrap()
            .unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn one_client_cannot_use_all_permits_and_its_rejections_are_paced() {
        let limiters = Limiters::new(&Limits {
            max_requests: 4,
            ..Limits::default()
        });
        let start = tokio::time::Instant::now();

        let results = futures::future::join_all((0..60).map(|_| limiters.admit(ClientId(1)))).await;

        // The client gets three of the four permits. The last permit is kept free for other clients.
        assert_eq!(results.iter().flatten().count(), 3);
        // Each of the 57 rejections delays the next one by about a millisecond.
        assert!((50..60).contains(&start.elapsed().as_millis()), "{:?}", start.elapsed());
        limiters.admit(ClientId(2)).await.unwrap();
    }
}
