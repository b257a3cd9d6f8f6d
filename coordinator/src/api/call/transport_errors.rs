//! The transport refuses messages that are too large or invalid before any handler runs. This module replaces its
//! errors with Omma's.

use omma_common::error::{ApiError, Reason};
use omma_proto::codec::MAX_FIELDS;
use tonic::Code;
use tonic::body::Body;
use tonic::codegen::http::Response;

/// Replaces the transport's own error, if messages may have `most` bytes. Leaves all other answers unchanged.
pub(crate) fn explain(response: Response<Body>, most: usize) -> Response<Body> {
    let header = |name: &str| {
        response
            .headers()
            .get(name)
            .and_then(|v| v.to_str().ok())
            .unwrap_or_default()
    };
    // The transport writes spaces as %20.
    let says = |code: Code, words: &str| {
        header("grpc-status") == (code as i32).to_string() && header("grpc-message").replace("%20", " ").contains(words)
    };
    // Health and reflection have their own limit, and keep the transport's error, which names it.
    if says(Code::OutOfRange, &format!("the limit is: {most} bytes")) {
        return too_large(most).to_status().into_http();
    }
    if says(Code::ResourceExhausted, "the message has more than") {
        let message =
            format!("the message has more than {MAX_FIELDS} fields, including those of its parts: send less at once");
        return ApiError::new(Reason::MessageTooLarge, message)
            .with_limit("message fields", MAX_FIELDS)
            .to_status()
            .into_http();
    }
    if says(Code::Internal, "failed to decode Protobuf message") {
        let message = "cannot decode the request: the client may use another version of the API";
        return ApiError::new(Reason::InvalidArgument, message).to_status().into_http();
    }
    response
}

fn too_large(most: usize) -> ApiError {
    let message =
        format!("the message is larger than {most} bytes: send fewer images at once, or ingest them as a stream");
    ApiError::new(Reason::MessageTooLarge, message).with_limit("max-message-bytes", most)
}

#[cfg(test)]
mod tests {
    use omma_common::error::reason_of;
    use tonic::Status;

    use super::*;

    #[test]
    fn only_the_transports_own_words_are_replaced() {
        let reason = |status: Status| {
            let explained = explain(status.into_http(), 8);
            Status::from_header_map(explained.headers()).and_then(|status| reason_of(&status))
        };
        let large =
            Status::out_of_range("Error, decoded message length too large: found 9 bytes, the limit is: 8 bytes");
        assert_eq!(reason(large), Some(Reason::MessageTooLarge));
        let of_health =
            Status::out_of_range("Error, decoded message length too large: found 9 bytes, the limit is: 7 bytes");
        assert_eq!(reason(of_health), None);
        let none = Status::internal("failed to decode Protobuf message: invalid wire type value: 7");
        assert_eq!(reason(none), Some(Reason::InvalidArgument));
        let parts = Status::resource_exhausted(format!("the message has more than {MAX_FIELDS} fields"));
        assert_eq!(reason(parts), Some(Reason::MessageTooLarge));
        assert_eq!(reason(Status::internal("something else")), None);
        let ours = ApiError::new(Reason::Internal, "a bug").to_status();
        assert_eq!(reason(ours), Some(Reason::Internal));
    }
}
