//! Decides whether a failed call is retried. Pure.

use std::time::Duration;

use omma_common::error::Reason;
use omma_proto::v1::WriteResult;
use tonic::Code;

use crate::error::{ClientError, Origin};

/// Whether a retry may help, and the least delay before it.
///
/// A server says so with `RetryInfo`. After a broken connection, the next one may work.
pub(crate) fn wait_before_retry(error: &ClientError) -> Option<Duration> {
    if error.origin() == Origin::Transport {
        return Some(Duration::ZERO);
    }
    match error.code() {
        Code::Unavailable | Code::ResourceExhausted | Code::Aborted => error.retry_after(),
        _ => None,
    }
}

/// The error of the first image that a retry may help.
pub(crate) fn first_retryable(results: &[WriteResult]) -> Option<ClientError> {
    let mut errors = results
        .iter()
        .filter_map(|result| ClientError::from_rpc(result.error.as_ref()));
    errors.find(|error| wait_before_retry(error).is_some())
}

/// Delay before the next attempt; `None`: give up. `tries` attempts were made, and `limit` are allowed. If the server
/// is overloaded, this limit does not apply, unless it is 1. `backoff` is the regular delay, `left` the time until the
/// deadline.
pub(crate) fn decide(
    error: &ClientError,
    tries: u32,
    limit: u32,
    backoff: Duration,
    left: Duration,
) -> Option<Duration> {
    let may_wait = error.reason() == Some(Reason::Overloaded) && limit > 1;
    if tries >= limit && !may_wait {
        return None;
    }
    let wait = wait_before_retry(error)?.max(backoff);
    (wait < left).then_some(wait)
}

#[cfg(test)]
mod tests {
    use omma_common::error::{ApiError, Reason};
    use tonic::Status;

    use super::*;
    use crate::error::TransportFailure;

    const BACKOFF: Duration = Duration::from_millis(10);
    const LONG: Duration = Duration::from_secs(10);

    fn of(reason: Reason) -> ClientError {
        ApiError::new(reason, "x").to_status().into()
    }

    #[test]
    fn only_temporary_errors_are_retried() {
        for &reason in Reason::ALL {
            let error = of(reason);
            let expected = error.retry_after().map(|hint| hint.max(BACKOFF));
            assert_eq!(decide(&error, 1, 3, BACKOFF, LONG), expected, "{reason:?}");
            assert_eq!(decide(&error, 1, 1, BACKOFF, LONG), None, "{reason:?}");
        }
        let without_hint = ClientError::from(Status::unavailable("from a proxy"));
        assert_eq!(decide(&without_hint, 1, 3, BACKOFF, LONG), None);
    }

    #[test]
    fn calls_over_broken_connections_are_retried() {
        let error = ClientError::transport(TransportFailure::Broken, "gone");
        assert_eq!(decide(&error, 1, 3, BACKOFF, LONG), Some(BACKOFF));
        assert_eq!(decide(&error, 1, 1, BACKOFF, LONG), None);
    }

    #[test]
    fn tries_and_time_are_bounded() {
        let moved = of(Reason::GroupUnavailable);
        assert_eq!(decide(&moved, 3, 3, BACKOFF, LONG), None);
        let busy = of(Reason::Overloaded);
        assert!(
            decide(&busy, 3, 3, BACKOFF, LONG).is_some(),
            "it says when to come back"
        );
        assert_eq!(decide(&busy, 1, 1, BACKOFF, LONG), None, "no retries are wanted");
        assert_eq!(decide(&busy, 1, 3, BACKOFF, Duration::from_millis(99)), None);
    }
}
