//! Delays rejections. Clients that ignore the retry delay, or send much that is refused, would otherwise cost as much as
//! served ones.

use std::collections::HashMap;
use std::time::Duration;

use omma_common::error::{ApiError, Reason};
use parking_lot::Mutex;
use tokio::time::Instant;
use tonic::Code;

use super::caller::ClientId;

/// Clients that are remembered. Beyond this number, those without a delay are forgotten.
const MAX_CLIENTS: usize = 4096;
/// Refused bytes per second that one client may send without a delay. Only rejections of at least [`MIN_COUNTED_BYTES`]
/// bytes count.
const REFUSED_PER_SECOND: f64 = 16_777_216.0;
const MIN_COUNTED_BYTES: usize = 256 << 10;
/// Longest delay of a rejection. With a shorter one, the refused calls of a flood come back together.
const MAX_DELAY: Duration = Duration::from_secs(10);

/// What a rejection costs the client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RejectionCost {
    /// The next rejection is delayed until this time has passed, which the client was asked to wait.
    Retry(Duration),
    /// This many bytes were read in vain.
    Bytes(usize),
}

impl RejectionCost {
    /// The cost of refusing a call before it was read. Charged as 16 KiB, so 1,024 such rejections a second are not
    /// delayed.
    pub(super) const UNREAD: Self = Self::Bytes(16 << 10);

    /// The cost of refusing a request of `bytes`.
    pub(crate) fn of(error: &ApiError, bytes: usize) -> Option<Self> {
        match (error.reason, error.reason.retry_millis()) {
            (Reason::Overloaded, Some(millis)) => Some(Self::Retry(Duration::from_millis(millis))),
            _ => Self::of_code(error.reason.code(), bytes),
        }
    }

    /// The cost of refusing a part of a request with `code`. None if the part is small, or if a retry may succeed.
    pub(crate) fn of_code(code: Code, bytes: usize) -> Option<Self> {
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
    /// Records a rejection. Returns its delay, which depends on the rejections before it.
    pub(crate) fn delay(&self, client: ClientId, cost: RejectionCost, now: Instant) -> Duration {
        let mut clients = self.0.lock();
        if clients.len() >= MAX_CLIENTS {
            clients.retain(|_, until| *until > now);
        }
        let until = clients.entry(client).or_insert(now);
        let wait = until.saturating_duration_since(now);
        *until = match cost {
            RejectionCost::Retry(time) => now + wait.max(time),
            RejectionCost::Bytes(bytes) => {
                now + (wait + Duration::from_secs_f64(bytes as f64 / REFUSED_PER_SECOND)).min(MAX_DELAY)
            }
        };
        wait
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RETRY: Duration = Duration::from_millis(100);

    #[test]
    fn only_clients_that_retry_too_early_are_delayed() {
        let throttle = RejectionThrottle::default();
        let now = Instant::now();
        let refused = |client, after| throttle.delay(ClientId(client), RejectionCost::Retry(RETRY), now + after);
        assert_eq!(refused(1, Duration::ZERO), Duration::ZERO);
        assert_eq!(refused(1, RETRY / 4), RETRY * 3 / 4);
        assert_eq!(refused(2, RETRY / 4), Duration::ZERO);
        assert_eq!(refused(1, RETRY * 2), Duration::ZERO);
        for client in 0..2 * MAX_CLIENTS as u32 {
            refused(u64::from(client) + 9, RETRY * (4 + client / 64));
        }
        assert!(throttle.0.lock().len() <= MAX_CLIENTS + 1);
    }

    #[test]
    fn refused_bytes_delay_the_client() {
        let throttle = RejectionThrottle::default();
        let now = Instant::now();
        let second = REFUSED_PER_SECOND as usize;
        let refused = |client, bytes, after| throttle.delay(ClientId(client), RejectionCost::Bytes(bytes), now + after);
        assert_eq!(refused(1, second, Duration::ZERO), Duration::ZERO, "once is free");
        assert_eq!(refused(1, second / 2, Duration::ZERO), Duration::from_secs(1));
        assert_eq!(refused(1, second, Duration::from_secs(1)), Duration::from_millis(500));
        assert_eq!(refused(2, usize::MAX, Duration::ZERO), Duration::ZERO);
        assert_eq!(refused(2, 1, Duration::ZERO), MAX_DELAY);
    }

    #[test]
    fn small_messages_and_server_errors_cause_no_delay() {
        assert_eq!(
            RejectionCost::of_code(Code::InvalidArgument, MIN_COUNTED_BYTES),
            Some(RejectionCost::Bytes(MIN_COUNTED_BYTES))
        );
        for free in [
            (Code::InvalidArgument, MIN_COUNTED_BYTES - 1),
            (Code::Unavailable, MIN_COUNTED_BYTES),
            (Code::Ok, MIN_COUNTED_BYTES),
        ] {
            assert_eq!(RejectionCost::of_code(free.0, free.1), None, "{free:?}");
        }
        assert_eq!(
            RejectionCost::of(&ApiError::new(Reason::Overloaded, "busy"), 0),
            Some(RejectionCost::Retry(RETRY))
        );
    }
}
