//! The retry policy for failed RPCs.

use std::time::Duration;

use omma_common::error::Reason;
use omma_proto::v1::WriteResult;
use tonic::Code;

use crate::error::{ClientError, Origin};

/// Returns the minimum delay before a retry, or `None` if the error is permanent.
///
/// Connection errors are always retryable. Server errors are only retryable if they include a `google.rpc.RetryInfo`.
pub(crate) fn min_retry_delay(error: &ClientError) -> Option<Duration> {
    if error.origin() == Origin::Transport {
        return Some(Duration::ZERO);
    }
    match error.code() {
        Code::Unavailable | Code::ResourceExhausted | Code::Aborted => error.retry_after(),
        _ => None,
    }
}

/// Returns the first retryable error among the per-image results.
pub(crate) fn first_retryable_error(results: &[WriteResult]) -> Option<ClientError> {
    let mut errors = results
        .iter()
        .filter_map(|result| ClientError::from_item_status(result.error.as_ref()));
    errors.find(|error| min_retry_delay(error).is_some())
}

/// Returns the delay before the next attempt, which is at least `backoff`, or `None` to give up.
///
/// If the server is overloaded, the request is retried beyond `max_attempts` until `time_left` runs out. However, a
/// `max_attempts` of 1 means that the user has disabled retries, and is always respected.
pub(crate) fn next_retry_delay(
    error: &ClientError,
    attempts: u32,
    max_attempts: u32,
    backoff: Duration,
    time_left: Duration,
) -> Option<Duration> {
    let ignore_limit = error.reason() == Some(Reason::Overloaded) && max_attempts > 1;
    if attempts >= max_attempts && !ignore_limit {
        return None;
    }
    let delay = min_retry_delay(error)?.max(backoff);
    (delay < time_left).then_some(delay)
}

#[cfg(test)]
mod tests {
    use omma_common::error::{ApiError, Reason};
    use tonic::Status;

    use super::*;
    use crate::error::TransportFailure;

    const BACKOFF: Duration = Duration::from_millis(10);
    const TIME_LEFT: Duration = Duration::from_secs(10);

    fn error_with(reason: Reason) -> ClientError {
        ApiError::new(reason, "x").to_status().into()
    }

    #[test]
    fn only_temporary_errors_are_retried() {
        for &reason in Reason::ALL {
            let error = error_with(reason);
            let expected = error.retry_after().map(|server_delay| server_delay.max(BACKOFF));
            assert_eq!(
                next_retry_delay(&error, 1, 3, BACKOFF, TIME_LEFT),
                expected,
                "{reason:?}"
            );
            assert_eq!(next_retry_delay(&error, 1, 1, BACKOFF, TIME_LEFT), None, "{reason:?}");
        }
        let without_retry_info = ClientError::from(Status::unavailable("from a proxy"));
        assert_eq!(next_retry_delay(&without_retry_info, 1, 3, BACKOFF, TIME_LEFT), None);
    }

    #[test]
    fn connection_errors_are_retried() {
        let error = ClientError::transport(TransportFailure::Broken, "gone");
        assert_eq!(next_retry_delay(&error, 1, 3, BACKOFF, TIME_LEFT), Some(BACKOFF));
        assert_eq!(next_retry_delay(&error, 1, 1, BACKOFF, TIME_LEFT), None);
    }

    #[test]
    fn attempts_and_time_are_bounded() {
        let unavailable = error_with(Reason::GroupUnavailable);
        assert_eq!(next_retry_delay(&unavailable, 3, 3, BACKOFF, TIME_LEFT), None);
        let busy = error_with(Reason::Overloaded);
        assert!(
            next_retry_delay(&busy, 3, 3, BACKOFF, TIME_LEFT).is_some(),
            "an overloaded server is retried beyond the attempt limit"
        );
        assert_eq!(
            next_retry_delay(&busy, 1, 1, BACKOFF, TIME_LEFT),
            None,
            "retries are disabled"
        );
        assert_eq!(next_retry_delay(&busy, 1, 3, BACKOFF, Duration::from_millis(99)), None);
    }
}
