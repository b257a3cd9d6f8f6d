//! The time that a call has: as much as its caller allows, up to `--max-request-seconds`.

use std::time::Duration;

use omma_common::deadline::{Deadline, TIMEOUT_HEADER, parse_timeout};
use omma_common::error::{ApiError, Reason};
use omma_common::limits::DEFAULT_DEADLINE_SECONDS;
use tonic::codegen::http::HeaderMap;

/// An extension of each admitted request. The time runs from its first byte, as it does for the caller.
#[derive(Debug, Clone, Copy)]
pub(crate) struct CallTime {
    begun: tokio::time::Instant,
    asked: Option<Duration>,
    most: Duration,
}

impl CallTime {
    pub(crate) fn new(headers: &HeaderMap, most: Duration) -> Self {
        let asked = headers
            .get(TIMEOUT_HEADER)
            .and_then(|value| parse_timeout(value.to_str().ok()?));
        Self {
            begun: tokio::time::Instant::now(),
            asked,
            most,
        }
    }

    /// That of a request. One that has passed no layer has the default.
    pub(crate) fn of<T>(request: &tonic::Request<T>) -> Self {
        request
            .extensions()
            .get()
            .copied()
            .unwrap_or_else(|| Self::new(&HeaderMap::new(), Duration::MAX))
    }

    /// All of its time.
    pub(super) fn allowed(self) -> Duration {
        self.asked
            .unwrap_or(Duration::from_secs(DEFAULT_DEADLINE_SECONDS))
            .min(self.most)
    }

    /// A little before the time is over, so that our typed error arrives before gRPC ends the call.
    pub(crate) fn deadline(self) -> Deadline {
        let margin = (self.allowed() / 20).min(Duration::from_millis(100));
        Deadline::after(self.allowed().saturating_sub(self.begun.elapsed() + margin))
    }

    /// The deadline of a stream's message that arrives now. The server's limits are for each message, the caller's is for all.
    pub(crate) fn deadline_of_message(self) -> Deadline {
        let asked = self.asked.map(|asked| asked.saturating_sub(self.begun.elapsed()));
        Self {
            begun: tokio::time::Instant::now(),
            asked,
            ..self
        }
        .deadline()
    }

    /// Names the limit in the error of a deadline that was not the caller's own.
    pub(crate) fn explain(self, error: ApiError) -> ApiError {
        if error.reason != Reason::DeadlineExceeded || self.asked == Some(self.allowed()) {
            return error;
        }
        let seconds = self.allowed().as_secs();
        let (name, limit) = match self.allowed() == self.most {
            true => (
                "max-request-seconds",
                format!("the server allows {seconds} s (--max-request-seconds)"),
            ),
            false => (
                "default deadline seconds",
                format!("a call has {seconds} s unless it sets a deadline (grpc-timeout)"),
            ),
        };
        ApiError {
            message: format!("{}; {limit}", error.message),
            ..error
        }
        .with_limit(name, seconds)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_limit_that_the_error_names_cuts_a_deadline() {
        for (asked, seconds, named) in [
            (Some("200S"), [180, 180], "late"),
            (Some("1H"), [580, 600], "600 s (--max-request-seconds)"),
            (None, [10, 30], "30 s unless it sets a deadline (grpc-timeout)"),
        ] {
            let headers =
                HeaderMap::from_iter(asked.map(|value| (TIMEOUT_HEADER.parse().unwrap(), value.parse().unwrap())));
            let mut time = CallTime::new(&headers, Duration::from_secs(600));
            time.begun -= Duration::from_secs(20);
            assert_eq!(
                [time.deadline(), time.deadline_of_message()].map(|own| own.left().as_secs().next_multiple_of(10)),
                seconds
            );
            assert!(
                time.explain(ApiError::new(Reason::DeadlineExceeded, "late"))
                    .message
                    .ends_with(named)
            );
        }
    }
}
