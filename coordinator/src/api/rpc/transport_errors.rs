//! tonic rejects oversized and undecodable messages before any handler runs. This module replaces tonic's errors with
//! Omma's structured errors.

use omma_common::error::{ApiError, Reason};
use omma_proto::codec::MAX_FIELDS;
use tonic::Code;
use tonic::body::Body;
use tonic::codegen::http::Response;

/// Replaces the error in `response` if it came from tonic. Other responses are returned unchanged.
pub(crate) fn rewrite(response: Response<Body>, max_bytes: usize) -> Response<Body> {
    let header = |name: &str| {
        response
            .headers()
            .get(name)
            .and_then(|value| value.to_str().ok())
            .unwrap_or_default()
    };
    // tonic percent-encodes spaces in the message.
    let is_error = |code: Code, fragment: &str| {
        header("grpc-status") == (code as i32).to_string()
            && header("grpc-message").replace("%20", " ").contains(fragment)
    };

    // Look for the exact limit in the error message. This leaves the errors of the gRPC health and reflection services
    // unchanged, because they have a different size limit.
    if is_error(Code::OutOfRange, &format!("the limit is: {max_bytes} bytes")) {
        return too_large(max_bytes).to_status().into_http();
    }
    if is_error(Code::ResourceExhausted, "the message has more than") {
        let message =
            format!("the message has more than {MAX_FIELDS} fields, including nested ones: send less at once");
        return ApiError::new(Reason::MessageTooLarge, message)
            .with_limit("message fields", MAX_FIELDS)
            .to_status()
            .into_http();
    }
    if is_error(Code::Internal, "failed to decode Protobuf message") {
        let message = "cannot decode the request: the client may use another version of the API";
        return ApiError::new(Reason::InvalidArgument, message).to_status().into_http();
    }
    response
}

fn too_large(max_bytes: usize) -> ApiError {
    let message =
        format!("the message is larger than {max_bytes} bytes: send fewer images at once, or ingest them as a stream");
    ApiError::new(Reason::MessageTooLarge, message).with_limit("max-message-bytes", max_bytes)
}

#[cfg(test)]
mod tests {
    use omma_common::error::reason_of;
    use tonic::Status;

    use super::*;

    #[test]
    fn only_transport_errors_are_replaced() {
        let reason = |status: Status| {
            let response = rewrite(status.into_http(), 8);
            Status::from_header_map(response.headers()).and_then(|status| reason_of(&status))
        };
        let size_error =
            Status::out_of_range("Error, decoded message length too large: found 9 bytes, the limit is: 8 bytes");
        assert_eq!(reason(size_error), Some(Reason::MessageTooLarge));
        let health_error =
            Status::out_of_range("Error, decoded message length too large: found 9 bytes, the limit is: 7 bytes");
        assert_eq!(reason(health_error), None);
        let decode_error = Status::internal("failed to decode Protobuf message: invalid wire type value: 7");
        assert_eq!(reason(decode_error), Some(Reason::InvalidArgument));
        let field_count_error = Status::resource_exhausted(format!("the message has more than {MAX_FIELDS} fields"));
        assert_eq!(reason(field_count_error), Some(Reason::MessageTooLarge));
        assert_eq!(reason(Status::internal("something else")), None);
        let api_error = ApiError::new(Reason::Internal, "a bug").to_status();
        assert_eq!(reason(api_error), Some(Reason::Internal));
    }
}
