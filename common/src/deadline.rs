//! Request deadlines. They are read from the caller's `grpc-timeout` header and propagated to downstream requests.

use std::time::Duration;

use tokio::time::Instant;
use tonic::metadata::MetadataMap;

use crate::error::{ApiError, Reason};
use crate::limits::DEFAULT_DEADLINE_SECONDS;

/// The gRPC header that carries the caller's timeout.
pub const TIMEOUT_HEADER: &str = "grpc-timeout";

/// The header that carries the caller's timeout for each message of a stream, in milliseconds. [`TIMEOUT_HEADER`]
/// cannot express this, because it limits the whole stream.
pub const MESSAGE_TIMEOUT_HEADER: &str = "omma-message-timeout-ms";

/// Longer timeouts are shortened to this value, one year, so that adding them to an `Instant` cannot overflow.
const MAX_TIMEOUT: Duration = Duration::from_secs(366 * 24 * 3600);

/// The time after which the caller no longer waits for a response.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Deadline(Instant);

impl Deadline {
    /// Returns the deadline `timeout` from now. The timeout is capped at a year to avoid overflow.
    pub fn after(timeout: Duration) -> Self {
        Self(Instant::now() + timeout.min(MAX_TIMEOUT))
    }

    /// Reads the caller's deadline from `grpc-timeout`. If the header is missing or invalid, the deadline is
    /// [`DEFAULT_DEADLINE_SECONDS`] from now.
    pub fn from_metadata(metadata: &MetadataMap) -> Self {
        let requested = metadata
            .get(TIMEOUT_HEADER)
            .and_then(|v| v.to_str().ok())
            .and_then(parse_timeout);
        Self::after(requested.unwrap_or(Duration::from_secs(DEFAULT_DEADLINE_SECONDS)))
    }

    /// Returns an earlier deadline for processing the items of a batch request, so that one slow item does not fail
    /// the whole batch. It leaves a fifth of the remaining time, at most 3 s, for storing the finished items and
    /// sending the response.
    pub fn for_batch_items(self) -> Self {
        Self(self.0 - (self.remaining() / 5).min(Duration::from_secs(3)))
    }

    /// Returns the remaining time, or zero if the deadline has passed.
    pub fn remaining(self) -> Duration {
        self.0.saturating_duration_since(Instant::now())
    }

    /// Returns whether the deadline has passed.
    pub fn has_passed(self) -> bool {
        self.remaining().is_zero()
    }

    /// Returns this deadline, or `timeout` from now if that is sooner.
    pub fn capped_at(self, timeout: Duration) -> Self {
        self.min(Self::after(timeout))
    }

    /// The deadline as an instant.
    pub fn instant(self) -> Instant {
        self.0
    }

    /// Wraps `message` in a request that carries the remaining time as `grpc-timeout`, and the trace context.
    pub fn wrap_request<T>(self, message: T) -> tonic::Request<T> {
        let mut request = tonic::Request::new(message);
        request.set_timeout(self.remaining());
        #[cfg(feature = "trace")]
        crate::telemetry::inject(request.metadata_mut());
        request
    }

    /// Runs `work`, and cancels it at the deadline.
    ///
    /// The future is boxed. Otherwise nested calls would produce large futures that are copied many times.
    ///
    /// # Errors
    /// Returns [`Reason::DeadlineExceeded`] if `work` does not finish in time. The message begins with `description`.
    pub fn run<T, F>(self, description: &str, work: F) -> impl Future<Output = Result<T, ApiError>> + use<'_, T, F>
    where
        F: Future<Output = T>,
    {
        let with_timeout = tokio::time::timeout_at(self.0, Box::pin(work));
        async move {
            let timeout_error = |_| {
                ApiError::new(
                    Reason::DeadlineExceeded,
                    format!("{description} was not done before the deadline"),
                )
            };
            with_timeout.await.map_err(timeout_error)
        }
    }
}

/// Parses gRPC's `TimeoutValue TimeoutUnit`: at most 8 digits, then one of H M S m u n.
pub fn parse_timeout(text: &str) -> Option<Duration> {
    let (digits, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    if digits.is_empty() || digits.len() > 8 || !digits.bytes().all(|b| b.is_ascii_digit()) {
        return None;
    }
    let amount: u64 = digits.parse().ok()?;
    match unit {
        "H" => Some(Duration::from_secs(amount * 3600)),
        "M" => Some(Duration::from_secs(amount * 60)),
        "S" => Some(Duration::from_secs(amount)),
        "m" => Some(Duration::from_millis(amount)),
        "u" => Some(Duration::from_micros(amount)),
        "n" => Some(Duration::from_nanos(amount)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_grpc_timeouts() {
        assert_eq!(parse_timeout("250m"), Some(Duration::from_millis(250)));
        assert_eq!(parse_timeout("5S"), Some(Duration::from_secs(5)));
        for invalid in ["", "S", "5", "-5S", "123456789S", "5s", "é"] {
            assert_eq!(parse_timeout(invalid), None, "{invalid}");
        }
    }

    #[test]
    fn a_long_deadline_is_propagated_without_a_cap() {
        let long = Deadline::after(Duration::from_secs(500));
        assert!(Deadline::from_metadata(long.wrap_request(()).metadata()).remaining() > Duration::from_secs(400));
        assert_eq!(
            long.instant() - long.for_batch_items().instant(),
            Duration::from_secs(3)
        );
    }

    #[test]
    fn capping_never_extends_a_deadline() {
        let deadline = Deadline::after(Duration::from_secs(1));
        assert_eq!(deadline.capped_at(Duration::from_secs(9)), deadline);
        assert!(deadline.capped_at(Duration::from_millis(1)) < deadline);
    }
}
