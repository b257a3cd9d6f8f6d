//! Errors as JSON. The HTTP status follows from the gRPC code; the body has the reason and the fields.

use axum::body::Body;
use axum::http::{HeaderValue, Response, StatusCode, header};
use omma_common::error::{ApiError, Reason};
use omma_proto::RpcStatus;
use omma_proto::json::Failure;
use prost::Message;
use schemars::JsonSchema;
use serde::Serialize;
use tonic::{Code, Status};
use tonic_types::RpcStatusExt;

use super::response::json_response;

/// The answer to a request that has failed.
#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct Error {
    pub(super) error: Failure,
}

/// An error of the REST API.
#[derive(Debug)]
pub(super) struct RestError {
    rpc_status: RpcStatus,
    /// Whether it is the error of an RPC, which names fields as the protocol does.
    is_of_rpc: bool,
    /// Replaces the HTTP status that belongs to the code.
    status: Option<StatusCode>,
}

impl From<RpcStatus> for RestError {
    fn from(rpc_status: RpcStatus) -> Self {
        Self {
            rpc_status,
            is_of_rpc: true,
            status: None,
        }
    }
}

impl From<Status> for RestError {
    fn from(status: Status) -> Self {
        let details = RpcStatus::decode(status.details()).unwrap_or_default().details;
        RpcStatus {
            code: status.code().into(),
            message: status.message().to_owned(),
            details,
        }
        .into()
    }
}

impl From<ApiError> for RestError {
    fn from(error: ApiError) -> Self {
        Self {
            is_of_rpc: false,
            ..error.to_status().into()
        }
    }
}

pub(super) fn not_found(message: &str) -> Response<Body> {
    RestError::http(StatusCode::NOT_FOUND, Code::NotFound, message).answer("")
}

impl RestError {
    /// An error with an HTTP status that has no gRPC code.
    pub(super) fn http(status: StatusCode, code: Code, message: impl Into<String>) -> Self {
        Self {
            status: Some(status),
            ..Status::new(code, message).into()
        }
    }

    /// The error in its JSON form. The prefix `within` is removed from the paths of fields.
    pub(super) fn failure(&self, within: &str) -> Failure {
        let failure = Failure::from(&self.rpc_status);
        if self.is_of_rpc {
            failure.with_json_names().within(within)
        } else {
            failure
        }
    }

    /// The error as an HTTP answer. For `within` see [`RestError::failure`].
    pub(super) fn answer(&self, within: &str) -> Response<Body> {
        let error = self.failure(within);
        let code = Code::from(self.rpc_status.code);
        let is_too_large = [Reason::MessageTooLarge, Reason::ImageTooLarge]
            .map(Reason::name)
            .contains(&&*error.reason);
        let mut response = json_response(&Error { error });
        *response.status_mut() = if is_too_large {
            StatusCode::PAYLOAD_TOO_LARGE
        } else {
            self.status.unwrap_or_else(|| status_of(code))
        };
        if let Some(delay) = self
            .rpc_status
            .get_details_retry_info()
            .and_then(|retry| retry.retry_delay)
        {
            // The header only takes whole seconds.
            let seconds = delay.as_secs() + u64::from(delay.subsec_nanos() > 0);
            response
                .headers_mut()
                .insert(header::RETRY_AFTER, HeaderValue::from(seconds));
        }
        if code == Code::Unauthenticated {
            response
                .headers_mut()
                .insert(header::WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
        }
        response
    }
}

fn status_of(code: Code) -> StatusCode {
    match code {
        Code::Ok => StatusCode::OK,
        Code::InvalidArgument | Code::OutOfRange => StatusCode::BAD_REQUEST,
        Code::Unauthenticated => StatusCode::UNAUTHORIZED,
        Code::PermissionDenied => StatusCode::FORBIDDEN,
        Code::NotFound => StatusCode::NOT_FOUND,
        Code::AlreadyExists => StatusCode::CONFLICT,
        Code::FailedPrecondition => StatusCode::PRECONDITION_FAILED,
        Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
        // The usual status for a client that has disconnected.
        Code::Cancelled => StatusCode::from_u16(499).unwrap_or(StatusCode::BAD_REQUEST),
        Code::Unimplemented => StatusCode::NOT_IMPLEMENTED,
        // A conflict would tell the client not to try again.
        Code::Unavailable | Code::Aborted => StatusCode::SERVICE_UNAVAILABLE,
        Code::DeadlineExceeded => StatusCode::GATEWAY_TIMEOUT,
        Code::Unknown | Code::Internal | Code::DataLoss => StatusCode::INTERNAL_SERVER_ERROR,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_status_says_whether_to_try_again() {
        for reason in Reason::ALL {
            let answer = RestError::from(ApiError::new(*reason, "x")).answer("");
            let says = [
                matches!(answer.status().as_u16(), 429 | 503),
                answer.headers().contains_key(header::RETRY_AFTER),
            ];
            assert_eq!(says, [reason.retry_millis().is_some(); 2], "{reason:?}");
        }
    }

    #[test]
    fn a_failure_says_what_is_wrong_and_when_to_come_back() {
        let bad = ApiError::bad_field(Reason::InvalidImage, "images[0].picture", "is damaged");
        let failure = RestError::from(bad.to_rpc_status());
        let error = json!(failure.failure("images[0]."));
        assert_eq!(
            (failure.answer("").status().as_u16(), &error["code"]),
            (400, &json!("INVALID_ARGUMENT"))
        );
        assert_eq!(
            (&error["reason"], &error["message"]),
            (&json!("INVALID_IMAGE"), &json!("picture is damaged"))
        );
        assert_eq!(
            error["fields"],
            json!([{ "field": "picture", "description": "is damaged" }])
        );
        for (reason, status, retry) in [
            (Reason::Overloaded, 429, Some("1")),
            (Reason::DiskFull, 429, Some("5")),
            (Reason::ImageTooLarge, 413, None),
            (Reason::CollectionExists, 409, None),
            (Reason::VectorSpaceMismatch, 412, None),
            (Reason::GroupUnavailable, 503, Some("1")),
        ] {
            let answer = RestError::from(ApiError::new(reason, "x")).answer("");
            let after = answer
                .headers()
                .get(header::RETRY_AFTER)
                .map(|after| after.to_str().unwrap());
            assert_eq!((answer.status().as_u16(), after), (status, retry), "{reason:?}");
        }
    }
}
