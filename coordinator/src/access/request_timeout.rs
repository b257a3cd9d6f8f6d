//! The timeout of a request: the client's `grpc-timeout` or message timeout, capped at `--max-request-seconds`.

use std::time::Duration;

use omma_common::deadline::{Deadline, MESSAGE_TIMEOUT_HEADER, TIMEOUT_HEADER, parse_timeout};
use omma_common::error::{ApiError, Reason};
use omma_common::limits::DEFAULT_DEADLINE_SECONDS;
use tonic::codegen::http::HeaderMap;

/// The timeout of a request, stored in the request's extensions. It is measured from the first byte of the request,
/// so that it expires at about the same time as the client's own timer.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RequestTimeout {
    started_at: tokio::time::Instant,
    client_timeout: Option<Duration>,
    /// The client's timeout for each message of a stream.
    message_timeout: Option<Duration>,
    max_timeout: Duration,
}

impl RequestTimeout {
    pub(crate) fn new(headers: &HeaderMap, max_timeout: Duration) -> Self {
        let client_timeout = headers
            .get(TIMEOUT_HEADER)
            .and_then(|value| parse_timeout(value.to_str().ok()?));
        let message_timeout = headers
            .get(MESSAGE_TIMEOUT_HEADER)
            .and_then(|value| value.to_str().ok()?.parse().ok())
            .map(Duration::from_millis);
        Self {
            started_at: tokio::time::Instant::now(),
            client_timeout,
            message_timeout,
            max_timeout,
        }
    }

    /// Returns the timeout of `request`, or the default if no middleware has stored a timeout in its extensions.
    pub(crate) fn from_request<T>(request: &tonic::Request<T>) -> Self {
        request
            .extensions()
            .get()
            .copied()
            .unwrap_or_else(|| Self::new(&HeaderMap::new(), Duration::MAX))
    }

    /// Returns the shortest timeout that the client has set, if any.
    fn requested_duration(self) -> Option<Duration> {
        self.client_timeout.into_iter().chain(self.message_timeout).min()
    }

    /// Returns the total time that the request may take.
    pub(super) fn duration(self) -> Duration {
        self.requested_duration()
            .unwrap_or(Duration::from_secs(DEFAULT_DEADLINE_SECONDS))
            .min(self.max_timeout)
    }

    /// Returns a deadline slightly before the timeout, so that a detailed error arrives before gRPC cancels the
    /// request.
    pub(crate) fn deadline(self) -> Deadline {
        // The margin is 5 % of the timeout, but at most 100 ms.
        let margin = (self.duration() / 20).min(Duration::from_millis(100));
        Deadline::after(self.duration().saturating_sub(self.started_at.elapsed() + margin))
    }

    /// Returns the deadline for a stream message that arrives now. The server's limits and the message timeout apply to
    /// each message, whereas `grpc-timeout` applies to the whole stream.
    pub(crate) fn message_deadline(self) -> Deadline {
        let client_timeout = self
            .client_timeout
            .map(|client_timeout| client_timeout.saturating_sub(self.started_at.elapsed()));
        Self {
            started_at: tokio::time::Instant::now(),
            client_timeout,
            ..self
        }
        .deadline()
    }

    /// Adds the server's limit to a `DEADLINE_EXCEEDED` error, unless it was the client's timeout that expired.
    pub(crate) fn add_limit_to_error(self, error: ApiError) -> ApiError {
        if error.reason != Reason::DeadlineExceeded || self.requested_duration() == Some(self.duration()) {
            return error;
        }

        let seconds = self.duration().as_secs();
        let (limit_name, explanation) = if self.duration() == self.max_timeout {
            (
                "max-request-seconds",
                format!("the server allows {seconds} s (--max-request-seconds)"),
            )
        } else {
            (
                "default deadline seconds",
                format!("a request times out after {seconds} s unless it sets a deadline (grpc-timeout)"),
            )
        };
        ApiError {
            message: format!("{}; {explanation}", error.message),
            ..error
        }
        .with_limit(limit_name, seconds)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_message_timeout_restarts_for_each_message_and_is_capped() {
        for (milliseconds, expected_seconds) in [("200000", 200), ("900000", 600), ("invalid", 30)] {
            let mut headers = HeaderMap::new();
            headers.insert(MESSAGE_TIMEOUT_HEADER, milliseconds.parse().unwrap());
            let mut timeout = RequestTimeout::new(&headers, Duration::from_secs(600));
            timeout.started_at -= Duration::from_secs(20);

            let seconds = timeout.message_deadline().remaining().as_secs();
            assert_eq!(seconds.next_multiple_of(10), expected_seconds);
        }
    }

    #[test]
    fn errors_mention_the_server_limit_that_shortened_the_deadline() {
        let original_message = "the deadline was exceeded";
        // The request started 20 s ago. `seconds` is the time left for the request, and for a new stream message.
        for (client_timeout, seconds, expected_suffix) in [
            // The client's own timeout applies, so nothing is appended to the message.
            (Some("200S"), [180, 180], original_message),
            (Some("1H"), [580, 600], "600 s (--max-request-seconds)"),
            (None, [10, 30], "30 s unless it sets a deadline (grpc-timeout)"),
        ] {
            let headers = HeaderMap::from_iter(
                client_timeout.map(|value| (TIMEOUT_HEADER.parse().unwrap(), value.parse().unwrap())),
            );
            let mut timeout = RequestTimeout::new(&headers, Duration::from_secs(600));
            timeout.started_at -= Duration::from_secs(20);
            assert_eq!(
                [timeout.deadline(), timeout.message_deadline()]
                    .map(|deadline| deadline.remaining().as_secs().next_multiple_of(10)),
                seconds
            );
            assert!(
                timeout
                    .add_limit_to_error(ApiError::new(Reason::DeadlineExceeded, original_message))
                    .message
                    .ends_with(expected_suffix)
            );
        }
    }
}
