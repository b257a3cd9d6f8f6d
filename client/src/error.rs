//! The client's error type.

mod advice;
mod transport_failure;

use std::collections::HashMap;
use std::fmt;
use std::time::Duration;

use omma_common::error::{DOMAIN, Reason};
use omma_proto::RpcStatus;
use tonic::{Code, Status};
use tonic_types::{ErrorDetails, RpcStatusExt, StatusExt};

use self::advice::{advice_for_code, advice_for_failure, advice_for_reason, explains_timeout};
use self::transport_failure::is_timeout;
pub(crate) use self::transport_failure::{TransportFailure, format_error_chain};

/// An invalid field in a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FieldProblem {
    /// Path of the field, such as `images[2].id`.
    pub field: String,
    /// What is wrong with it.
    pub problem: String,
}

/// Where an error comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Origin {
    /// The connection to the server failed or broke.
    Transport,
    /// The server returned the error.
    Server,
    /// This library rejected the request, gave up waiting, or received an invalid response.
    Client,
}

/// An error from an RPC. Its `Display` output says what happened and, where possible, what to do about it.
///
/// Every RPC can fail because the server is unreachable, the deadline has passed (`DeadlineExceeded`), or the
/// credentials are rejected (`Unauthenticated`, `PermissionDenied`). The documentation of each method lists its more
/// specific errors, by the names that [`ClientError::reason`] returns.
#[derive(Debug, Clone)]
pub struct ClientError(Box<Inner>);

#[derive(Debug, Clone)]
struct Inner {
    origin: Origin,
    code: Code,
    reason: Option<Reason>,
    message: String,
    fields: Vec<FieldProblem>,
    retry_after: Option<Duration>,
    metadata: HashMap<String, String>,
    failure: Option<TransportFailure>,
    advice: Option<&'static str>,
}

impl ClientError {
    /// Returns the gRPC status code.
    pub fn code(&self) -> Code {
        self.0.code
    }

    /// Returns Omma's error reason, or `None` if the error came from elsewhere, such as the network or a proxy.
    pub fn reason(&self) -> Option<Reason> {
        self.0.reason
    }

    /// Returns the error message, without the reason and the advice.
    pub fn message(&self) -> &str {
        &self.0.message
    }

    /// Returns the request fields that the server reported as invalid.
    pub fn fields(&self) -> &[FieldProblem] {
        &self.0.fields
    }

    /// Returns the retry delay that the server suggests, or `None` if it does not suggest a retry.
    pub fn retry_after(&self) -> Option<Duration> {
        self.0.retry_after
    }

    /// Returns an entry of `google.rpc.ErrorInfo.metadata`.
    pub fn metadata(&self, key: &str) -> Option<&str> {
        self.0.metadata.get(key).map(String::as_str)
    }

    /// Returns whether the error came from the connection, the server or this library.
    pub fn origin(&self) -> Origin {
        self.0.origin
    }

    /// Returns a suggestion for how to fix the error, if there is one.
    pub fn advice(&self) -> Option<&'static str> {
        // The message about a precomputed embedding that does not match its image already says what to do.
        if self.metadata("similarity").is_some() {
            return None;
        }
        if self.metadata("id_prefix").is_some() {
            return Some("add that prefix, for example with `omma index --prefix`");
        }
        self.0.advice
    }

    pub(crate) fn transport(failure: TransportFailure, message: impl Into<String>) -> Self {
        let mut error = Self::new(Origin::Transport, Code::Unavailable, message);
        error.0.failure = Some(failure);
        error.0.advice = Some(advice_for_failure(failure));
        error
    }

    /// Creates the error for a response that lacks the required `field`.
    pub(crate) fn missing_in_response(field: &str) -> Self {
        Self::new(
            Origin::Client,
            Code::Internal,
            format!("the server's response has no {field}"),
        )
    }

    pub(crate) fn cancelled(message: impl Into<String>) -> Self {
        Self::new(Origin::Client, Code::Cancelled, message)
    }

    pub(crate) fn aborted(message: impl Into<String>) -> Self {
        Self::new(Origin::Client, Code::Aborted, message)
    }

    pub(crate) fn invalid_argument(message: impl Into<String>) -> Self {
        Self::new(Origin::Client, Code::InvalidArgument, message)
    }

    /// Creates the error for an expired deadline. `last_error` is the error of the previous attempt, if any.
    pub(crate) fn deadline_exceeded(message: impl Into<String>, last_error: Option<Self>) -> Self {
        let mut error = Self::new(Origin::Client, Code::DeadlineExceeded, message);
        error.0.reason = Some(Reason::DeadlineExceeded);
        if let Some(last_error) = last_error {
            error.0.message = format!(
                "{}; the previous attempt failed: {}",
                error.0.message, last_error.0.message
            );
            // If the previous error is the likely cause of the timeout, its advice is more useful.
            let could_not_connect = last_error.0.failure.is_some_and(TransportFailure::is_connect_failure);
            if could_not_connect || explains_timeout(last_error.0.reason) {
                error.0.advice = last_error.0.advice;
            }
        }
        error
    }

    /// Whether this library gave up at the deadline.
    pub(crate) fn is_timeout(&self) -> bool {
        (self.0.origin, self.0.code) == (Origin::Client, Code::DeadlineExceeded)
    }

    /// Converts the status of one item in a batch response. Returns `None` if the status is missing or OK.
    pub fn from_item_status(status: Option<&RpcStatus>) -> Option<Self> {
        let status = status.filter(|status| status.code != Code::Ok as i32)?;
        let code = Code::from_i32(status.code);
        let details = status.get_error_details();
        Some(Self::with_details(Origin::Server, code, &status.message, &details))
    }

    fn new(origin: Origin, code: Code, message: impl Into<String>) -> Self {
        Self::with_details(origin, code, message, &ErrorDetails::new())
    }

    fn with_details(origin: Origin, code: Code, message: impl Into<String>, details: &ErrorDetails) -> Self {
        let info = details.error_info().filter(|info| info.domain == DOMAIN);
        let reason = info.and_then(|info| Reason::ALL.iter().copied().find(|reason| reason.name() == info.reason));
        let fields = details
            .bad_request()
            .map(|bad_request| bad_request.field_violations.clone())
            .unwrap_or_default();
        Self(Box::new(Inner {
            origin,
            code,
            reason,
            message: message.into(),
            fields: fields
                .into_iter()
                .map(|violation| FieldProblem {
                    field: violation.field,
                    problem: violation.description,
                })
                .collect(),
            retry_after: details.retry_info().and_then(|retry_info| retry_info.retry_delay),
            metadata: info.map(|info| info.metadata.clone()).unwrap_or_default(),
            failure: None,
            advice: reason.map_or_else(|| advice_for_code(code), advice_for_reason),
        }))
    }
}

impl fmt::Display for ClientError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.message)?;
        // Append the invalid fields that the message does not already mention.
        for field in self
            .0
            .fields
            .iter()
            .filter(|problem| !self.0.message.contains(&problem.field))
        {
            write!(f, "; {} {}", field.field, field.problem)?;
        }

        match self.0.reason {
            Some(reason) => write!(f, " [{}]", reason.name())?,
            None => write!(f, " [{:?}]", self.0.code)?,
        }
        self.advice().map_or(Ok(()), |advice| write!(f, ": {advice}"))
    }
}

impl std::error::Error for ClientError {}

impl From<Status> for ClientError {
    fn from(status: Status) -> Self {
        match local_cause(&status) {
            Some(cause) if is_timeout(cause) => Self::deadline_exceeded("no response before the deadline", None),
            Some(cause) => {
                let mut error = Self::transport(TransportFailure::from_error(cause), format_error_chain(cause));
                error.0.code = status.code();
                error
            }
            None => {
                let message = match status.message() {
                    "" => format!("the server returned {:?} without a message", status.code()),
                    message => message.to_owned(),
                };
                Self::with_details(Origin::Server, status.code(), message, &status.get_error_details())
            }
        }
    }
}

/// Returns the underlying error if tonic created the status locally, after a connection failure or a timeout. Returns
/// `None` for a status that the server sent.
fn local_cause(status: &Status) -> Option<&(dyn std::error::Error + 'static)> {
    // Only a server attaches details, and only a locally created status has a source error.
    if !status.details().is_empty() {
        return None;
    }
    std::error::Error::source(status)
}

#[cfg(test)]
mod tests {
    use omma_common::error::ApiError;

    use super::*;

    #[test]
    fn server_error_keeps_its_details() {
        let status = ApiError::invalid_field("images[2].id", "must not be empty")
            .with_metadata("limit", 256)
            .to_status();
        let error = ClientError::from(status);
        assert_eq!(
            (error.code(), error.reason()),
            (Code::InvalidArgument, Some(Reason::InvalidArgument))
        );
        assert_eq!(error.fields()[0].field, "images[2].id");
        assert_eq!(error.metadata("limit"), Some("256"));
        assert_eq!((error.retry_after(), error.origin()), (None, Origin::Server));
        assert_eq!(error.to_string(), "images[2].id must not be empty [INVALID_ARGUMENT]");
    }

    #[test]
    fn batch_item_errors_match_rpc_errors() {
        let api = ApiError::new(Reason::Overloaded, "the queue is full");
        let item_error = ClientError::from_item_status(Some(&api.to_rpc_status())).unwrap();
        let rpc_error = ClientError::from(api.to_status());
        assert_eq!(
            (item_error.reason(), item_error.retry_after()),
            (rpc_error.reason(), rpc_error.retry_after())
        );
        assert!(
            item_error
                .to_string()
                .ends_with("[OVERLOADED]: slow down and try again"),
            "{item_error}"
        );
        assert!(ClientError::from_item_status(Some(&RpcStatus::default())).is_none());
        assert!(ClientError::from_item_status(None).is_none());
    }

    #[test]
    fn errors_from_non_omma_servers_have_no_reason() {
        let error = ClientError::from(Status::permission_denied("no"));
        assert_eq!((error.reason(), error.origin()), (None, Origin::Server));
        assert_eq!(error.to_string(), "no [PermissionDenied]");
        let timeout = ClientError::from(Status::deadline_exceeded("upstream request timeout"));
        assert!(
            timeout
                .advice()
                .is_some_and(|advice| advice.starts_with("allow more time")),
            "{timeout}"
        );
    }

    #[test]
    fn local_timeout_is_not_a_transport_error() {
        let timeout = ClientError::from(Status::from_error(Box::new(tonic::TimeoutExpired(()))));
        let expected = (Origin::Client, Code::DeadlineExceeded, Some(Reason::DeadlineExceeded));
        assert_eq!((timeout.origin(), timeout.code(), timeout.reason()), expected);
        assert!(
            timeout
                .advice()
                .is_some_and(|advice| advice.starts_with("allow more time")),
            "{timeout}"
        );

        let broken = ClientError::from(Status::from_error(Box::new(std::io::Error::other("gone"))));
        assert_eq!(broken.origin(), Origin::Transport);
        assert!(
            broken.advice().is_some_and(|advice| advice.starts_with("try again")),
            "{broken}"
        );
    }

    #[test]
    fn timeout_error_includes_the_error_of_the_previous_attempt() {
        let timeout_after = |error: ClientError| ClientError::deadline_exceeded("no response within 1s", Some(error));
        let refused = timeout_after(ClientError::transport(TransportFailure::Refused, "nobody listens"));
        assert_eq!(refused.code(), Code::DeadlineExceeded);
        assert!(
            refused.to_string().contains("nobody listens") && refused.to_string().contains("omma serve"),
            "{refused}"
        );

        let overloaded = timeout_after(
            ApiError::new(Reason::Overloaded, "the queue is full")
                .to_status()
                .into(),
        );
        assert!(
            overloaded
                .to_string()
                .ends_with("[DEADLINE_EXCEEDED]: slow down and try again"),
            "{overloaded}"
        );

        let not_leader = timeout_after(ApiError::new(Reason::NotLeader, "not the leader").to_status().into());
        assert!(
            not_leader
                .advice()
                .is_some_and(|advice| advice.starts_with("allow more time")),
            "{not_leader}"
        );
    }
}
