//! Throttles misbehaving clients by delaying the error responses to their rejected requests. Rejecting a request also
//! takes resources. Without the delay, a client could waste them with early retries or large invalid requests.

use std::collections::HashMap;
use std::time::Duration;

use omma_common::error::{ApiError, Reason};
use parking_lot::Mutex;
use tokio::time::Instant;
use tonic::Code;

use super::caller::ClientId;

/// Once this many clients are tracked, those without a pending delay are removed.
const MAX_CLIENTS: usize = 4096;
/// The rate at which a client can send rejected bytes without being delayed.
const REJECTED_BYTES_PER_SECOND: f64 = 16.0 * 1024.0 * 1024.0;
/// Rejected requests below this size cause no delay.
const MIN_COUNTED_BYTES: usize = 256 << 10;
/// The maximum delay of a rejection. In a burst of rejections, each response is delayed longer than the previous one,
/// which spreads out the client's retries. Responses whose delay is capped are all sent at about the same time, and
/// cause a new burst of retries. The cap is high so that this rarely happens.
const MAX_DELAY: Duration = Duration::from_secs(10);

/// The penalty for a rejected request. It determines how long the client's next rejection is delayed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RejectionCost {
    /// The client was told to wait this long before a retry. If it retries sooner and is rejected again, the response
    /// is delayed for the rest of this time.
    RetryAfter(Duration),
    /// The size of the rejected request.
    Bytes(usize),
}

impl RejectionCost {
    /// The cost of a request that is rejected before its body is read. Its size is unknown, so it counts as 16 KiB.
    /// At [`REJECTED_BYTES_PER_SECOND`], that allows 1,024 such rejections per second.
    pub(super) const BEFORE_BODY_READ: Self = Self::Bytes(16 << 10);

    /// Returns the cost of rejecting a request of `bytes` with `error`.
    pub(crate) fn from_error(error: &ApiError, bytes: usize) -> Option<Self> {
        match (error.reason, error.reason.retry_millis()) {
            (Reason::Overloaded, Some(millis)) => Some(Self::RetryAfter(Duration::from_millis(millis))),
            _ => Self::from_code(error.reason.code(), bytes),
        }
    }

    /// Returns the cost of rejecting `bytes` with `code`, or `None` if the size is small or the client is not at fault.
    pub(crate) fn from_code(code: Code, bytes: usize) -> Option<Self> {
        let is_clients_fault = !matches!(
            code,
            Code::Ok | Code::Unavailable | Code::DeadlineExceeded | Code::Aborted | Code::Cancelled | Code::Unknown
        );
        (is_clients_fault && bytes >= MIN_COUNTED_BYTES).then_some(Self::Bytes(bytes))
    }
}

/// The time until which each client's rejections are delayed.
#[derive(Debug, Default)]
pub(crate) struct RejectionThrottle(Mutex<HashMap<ClientId, Instant>>);

impl RejectionThrottle {
    /// Records a rejection, and returns how long to delay its response. Only earlier rejections add to this delay.
    pub(crate) fn record_rejection(&self, client: ClientId, cost: RejectionCost, now: Instant) -> Duration {
        let mut clients = self.0.lock();
        if clients.len() >= MAX_CLIENTS {
            clients.retain(|_, delayed_until| *delayed_until > now);
        }

        let delayed_until = clients.entry(client).or_insert(now);
        let delay = delayed_until.saturating_duration_since(now);
        *delayed_until = match cost {
            RejectionCost::RetryAfter(time) => now + delay.max(time),
            RejectionCost::Bytes(bytes) => {
                now + (delay + Duration::from_secs_f64(bytes as f64 / REJECTED_BYTES_PER_SECOND)).min(MAX_DELAY)
            }
        };
        delay
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RETRY_DELAY: Duration = Duration::from_millis(100);

    #[test]
    fn only_clients_that_retry_too_early_are_delayed() {
        let throttle = RejectionThrottle::default();
        let now = Instant::now();
        let reject = |client, elapsed| {
            throttle.record_rejection(ClientId(client), RejectionCost::RetryAfter(RETRY_DELAY), now + elapsed)
        };
        assert_eq!(reject(1, Duration::ZERO), Duration::ZERO);
        assert_eq!(reject(1, RETRY_DELAY / 4), RETRY_DELAY * 3 / 4);
        assert_eq!(reject(2, RETRY_DELAY / 4), Duration::ZERO);
        assert_eq!(reject(1, RETRY_DELAY * 2), Duration::ZERO);

        // Reject many new clients over time. Clients whose delay has passed are evicted, which bounds the map.
        for client in 0..2 * MAX_CLIENTS as u32 {
            reject(u64::from(client) + 9, RETRY_DELAY * (4 + client / 64));
        }
        assert!(throttle.0.lock().len() <= MAX_CLIENTS + 1);
    }

    #[test]
    fn rejected_bytes_delay_the_client() {
        let throttle = RejectionThrottle::default();
        let now = Instant::now();
        let bytes_per_second = REJECTED_BYTES_PER_SECOND as usize;
        let reject = |client, bytes, elapsed| {
            throttle.record_rejection(ClientId(client), RejectionCost::Bytes(bytes), now + elapsed)
        };
        assert_eq!(
            reject(1, bytes_per_second, Duration::ZERO),
            Duration::ZERO,
            "the first rejection is not delayed"
        );
        assert_eq!(reject(1, bytes_per_second / 2, Duration::ZERO), Duration::from_secs(1));
        assert_eq!(
            reject(1, bytes_per_second, Duration::from_secs(1)),
            Duration::from_millis(500)
        );
        assert_eq!(reject(2, usize::MAX, Duration::ZERO), Duration::ZERO);
        assert_eq!(reject(2, 1, Duration::ZERO), MAX_DELAY);
    }

    #[test]
    fn small_messages_and_server_errors_cause_no_delay() {
        assert_eq!(
            RejectionCost::from_code(Code::InvalidArgument, MIN_COUNTED_BYTES),
            Some(RejectionCost::Bytes(MIN_COUNTED_BYTES))
        );
        for (code, bytes) in [
            (Code::InvalidArgument, MIN_COUNTED_BYTES - 1),
            (Code::Unavailable, MIN_COUNTED_BYTES),
            (Code::Ok, MIN_COUNTED_BYTES),
        ] {
            assert_eq!(RejectionCost::from_code(code, bytes), None, "{code:?} {bytes}");
        }
        assert_eq!(
            RejectionCost::from_error(&ApiError::new(Reason::Overloaded, "busy"), 0),
            Some(RejectionCost::RetryAfter(RETRY_DELAY))
        );
    }
}
