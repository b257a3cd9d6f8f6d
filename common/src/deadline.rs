//! Deadlines of requests. They come from the caller's `grpc-timeout` and are passed on with each inner call.

use std::time::Duration;

use tokio::time::Instant;
use tonic::metadata::MetadataMap;

use crate::error::{ApiError, Reason};
use crate::limits::DEFAULT_DEADLINE_SECONDS;

/// The header in which callers say how long they wait.
pub const TIMEOUT_HEADER: &str = "grpc-timeout";

/// The time after which an answer is useless.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Deadline(Instant);

impl Deadline {
    /// `timeout` from now, but a year at most: later instants may overflow.
    pub fn after(timeout: Duration) -> Self {
        Self(Instant::now() + timeout.min(Duration::from_secs(366 * 24 * 3600)))
    }

    /// The caller's deadline (`grpc-timeout`), or without one 30 s from now.
    pub fn of(metadata: &MetadataMap) -> Self {
        let asked = metadata
            .get(TIMEOUT_HEADER)
            .and_then(|v| v.to_str().ok())
            .and_then(parse_timeout);
        Self::after(asked.unwrap_or(Duration::from_secs(DEFAULT_DEADLINE_SECONDS)))
    }

    /// The deadline for the parts of a batch. It leaves a fifth of the time, and 3 s at most, to store or answer those that are done.
    pub fn for_parts(self) -> Self {
        Self(self.0 - (self.left() / 5).min(Duration::from_secs(3)))
    }

    /// Remaining time; zero once the deadline has passed.
    pub fn left(self) -> Duration {
        self.0.saturating_duration_since(Instant::now())
    }

    /// Whether it has passed.
    pub fn passed(self) -> bool {
        self.left().is_zero()
    }

    /// This deadline, or `timeout` from now if that is sooner.
    pub fn within(self, timeout: Duration) -> Self {
        self.min(Self::after(timeout))
    }

    /// The deadline as an instant.
    pub fn instant(self) -> Instant {
        self.0
    }

    /// Makes a request with this deadline: sets `grpc-timeout` and the trace context.
    pub fn request<T>(self, message: T) -> tonic::Request<T> {
        let mut request = tonic::Request::new(message);
        request.set_timeout(self.left());
        #[cfg(feature = "trace")]
        crate::telemetry::inject(request.metadata_mut());
        request
    }

    /// Runs `work` until the deadline. The future is boxed: otherwise nested calls would contain each other and be copied
    /// many times.
    pub fn run<T, F>(self, what: &str, work: F) -> impl Future<Output = Result<T, ApiError>> + use<'_, T, F>
    where
        F: Future<Output = T>,
    {
        let timed = tokio::time::timeout_at(self.0, Box::pin(work));
        async move {
            let late = |_| {
                ApiError::new(
                    Reason::DeadlineExceeded,
                    format!("{what} was not done before the deadline"),
                )
            };
            timed.await.map_err(late)
        }
    }
}

/// Parses gRPC's `TimeoutValue TimeoutUnit`: at most 8 digits, then one of H M S m u n.
pub fn parse_timeout(text: &str) -> Option<Duration> {
    let (digits, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    if digits.is_empty() || digits.len() > 8 || !digits.bytes().all(|b| b.is_ascii_digit()) {
        return None;
    }
    let n: u64 = digits.parse().ok()?;
    match unit {
        "H" => Some(Duration::from_secs(n * 3600)),
        "M" => Some(Duration::from_secs(n * 60)),
        "S" => Some(Duration::from_secs(n)),
        "m" => Some(Duration::from_millis(n)),
        "u" => Some(Duration::from_micros(n)),
        "n" => Some(Duration::from_nanos(n)),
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
        for bad in ["", "S", "5", "-5S", "123456789S", "5s", "é"] {
            assert_eq!(parse_timeout(bad), None, "{bad}");
        }
    }

    #[test]
    fn a_long_deadline_is_passed_on_whole() {
        let long = Deadline::after(Duration::from_secs(500));
        assert!(Deadline::of(long.request(()).metadata()).left() > Duration::from_secs(400));
        assert_eq!(long.instant() - long.for_parts().instant(), Duration::from_secs(3));
    }

    #[test]
    fn within_never_extends_a_deadline() {
        let d = Deadline::after(Duration::from_secs(1));
        assert_eq!(d.within(Duration::from_secs(9)), d);
        assert!(d.within(Duration::from_millis(1)) < d);
    }
}
