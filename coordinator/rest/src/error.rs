//! JSON error responses. The HTTP status is derived from the gRPC code, and the body has the error details.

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

/// Names the caller's namespace in the response to a request that was denied because of it.
const NAMESPACE_HEADER: &str = "omma-namespace";

/// The result of a route handler.
pub type RestResult = Result<Response<Body>, RestError>;

/// The response body of a failed request.
#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct Error {
    pub(super) error: Failure,
}

/// An error of the REST API.
#[derive(Debug)]
pub struct RestError {
    rpc_status: RpcStatus,
    /// Whether the error came from an RPC. Such errors use protobuf field paths, which are translated to JSON names.
    is_from_rpc: bool,
    /// Overrides the HTTP status that is derived from the gRPC code.
    status: Option<StatusCode>,
}

impl From<RpcStatus> for RestError {
    fn from(rpc_status: RpcStatus) -> Self {
        Self {
            rpc_status,
            is_from_rpc: true,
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
            is_from_rpc: false,
            ..error.to_status().into()
        }
    }
}

pub(super) fn not_found(message: &str) -> Response<Body> {
    RestError::with_http_status(StatusCode::NOT_FOUND, Code::NotFound, message).to_response()
}

impl RestError {
    /// Creates an error with an explicit HTTP status.
    pub fn with_http_status(status: StatusCode, code: Code, message: impl Into<String>) -> Self {
        Self {
            status: Some(status),
            ..Status::new(code, message).into()
        }
    }

    /// Converts the error to its JSON form.
    pub(super) fn to_json(&self) -> Failure {
        self.to_json_without_prefix("")
    }

    /// Converts the error to its JSON form, removing `field_prefix` from field paths. For example, a route that wraps
    /// a single image in a batch request reports `images[0].content` as `content`.
    pub(super) fn to_json_without_prefix(&self, field_prefix: &str) -> Failure {
        let failure = Failure::from(&self.rpc_status);
        if self.is_from_rpc {
            failure.with_json_names().without_path_prefix(field_prefix)
        } else {
            failure
        }
    }

    /// Converts the error to an HTTP response.
    pub fn to_response(&self) -> Response<Body> {
        self.to_response_without_prefix("")
    }

    /// Converts the error to an HTTP response, removing `field_prefix` from field paths.
    pub(super) fn to_response_without_prefix(&self, field_prefix: &str) -> Response<Body> {
        let error = self.to_json_without_prefix(field_prefix);
        let code = Code::from(self.rpc_status.code);
        let is_too_large =
            error.reason == Reason::MessageTooLarge.name() || error.reason == Reason::ImageTooLarge.name();

        let mut response = json_response(&Error { error });
        *response.status_mut() = if is_too_large {
            StatusCode::PAYLOAD_TOO_LARGE
        } else {
            self.status.unwrap_or_else(|| http_status(code))
        };

        if let Some(delay) = self
            .rpc_status
            .get_details_retry_info()
            .and_then(|retry| retry.retry_delay)
        {
            // The header only takes whole seconds, so round up.
            let seconds = if delay.subsec_nanos() > 0 {
                delay.as_secs() + 1
            } else {
                delay.as_secs()
            };
            response
                .headers_mut()
                .insert(header::RETRY_AFTER, HeaderValue::from(seconds));
        }
        if code == Code::Unauthenticated {
            response
                .headers_mut()
                .insert(header::WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
        }
        if let Some(namespace) = self.namespace() {
            response.headers_mut().insert(NAMESPACE_HEADER, namespace);
        }
        response
    }

    fn namespace(&self) -> Option<HeaderValue> {
        let info = self.rpc_status.get_details_error_info()?;
        HeaderValue::from_str(info.metadata.get("namespace")?).ok()
    }
}

fn http_status(code: Code) -> StatusCode {
    match code {
        Code::Ok => StatusCode::OK,
        Code::InvalidArgument | Code::OutOfRange => StatusCode::BAD_REQUEST,
        Code::Unauthenticated => StatusCode::UNAUTHORIZED,
        Code::PermissionDenied => StatusCode::FORBIDDEN,
        Code::NotFound => StatusCode::NOT_FOUND,
        Code::AlreadyExists => StatusCode::CONFLICT,
        Code::FailedPrecondition => StatusCode::PRECONDITION_FAILED,
        Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
        // nginx's convention for "client closed request".
        Code::Cancelled => StatusCode::from_u16(499).unwrap_or(StatusCode::BAD_REQUEST),
        Code::Unimplemented => StatusCode::NOT_IMPLEMENTED,
        // `Aborted` usually maps to 409. It maps to 503 here, because HTTP clients do not retry a 409.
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
    fn status_indicates_whether_to_retry() {
        for reason in Reason::ALL {
            let response = RestError::from(ApiError::new(*reason, "x")).to_response();
            let is_retryable = reason.retry_millis().is_some();
            let has_retryable_status = matches!(response.status().as_u16(), 429 | 503);
            let has_retry_after = response.headers().contains_key(header::RETRY_AFTER);
            assert_eq!(has_retryable_status, is_retryable, "{reason:?}");
            assert_eq!(has_retry_after, is_retryable, "{reason:?}");
        }
    }

    #[test]
    fn error_response_has_details_and_retry_after() {
        let api_error = ApiError::invalid_field_with_reason(Reason::InvalidImage, "images[0].content", "is damaged");
        let failure = RestError::from(api_error.to_rpc_status());
        let error = json!(failure.to_json_without_prefix("images[0]."));
        assert_eq!(
            (failure.to_response().status().as_u16(), &error["code"]),
            (400, &json!("INVALID_ARGUMENT"))
        );
        assert_eq!(
            (&error["reason"], &error["message"]),
            (&json!("INVALID_IMAGE"), &json!("content is damaged"))
        );
        assert_eq!(
            error["fields"],
            json!([{ "field": "content", "description": "is damaged" }])
        );

        for (reason, status, retry) in [
            (Reason::Overloaded, 429, Some("1")),
            (Reason::DiskFull, 429, Some("5")),
            (Reason::ImageTooLarge, 413, None),
            (Reason::CollectionExists, 409, None),
            (Reason::VectorSpaceMismatch, 412, None),
            (Reason::GroupUnavailable, 503, Some("1")),
        ] {
            let response = RestError::from(ApiError::new(reason, "x")).to_response();
            let retry_after = response
                .headers()
                .get(header::RETRY_AFTER)
                .map(|retry_after| retry_after.to_str().unwrap());
            assert_eq!((response.status().as_u16(), retry_after), (status, retry), "{reason:?}");
        }
    }
}
