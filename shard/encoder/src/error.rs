//! Constructs the encoder's errors, which are passed on to clients unchanged.

use std::fmt::Display;
use std::io;
use std::path::Path;

use omma_common::error::{ApiError, Reason};
use omma_media::error::{DecodeError, Limit};

const MAX_MESSAGE_CHARACTERS: usize = 500;

/// An error from loading or running a model. Its message is a clause that follows "the model cannot be used:".
pub(super) type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// The error for a tenant that has used up its share of a queue. `unit` is a plural noun phrase, and `flag` is the
/// command-line flag that determines `total`, if there is one.
pub(super) fn queue_full(total: usize, unit: &'static str, flag: Option<&str>) -> ApiError {
    let limit = flag.map_or_else(|| "a fixed limit".to_owned(), |flag| format!("see --{flag}"));
    let message =
        format!("a node has room for {total} {unit} ({limit}), and this tenant has used its share: send less at once");
    ApiError::new(Reason::Overloaded, message).with_limit(unit, total)
}

/// Converts a decoding error to an API error.
pub(super) fn from_decode_error(error: DecodeError) -> ApiError {
    // The message comes from an untrusted child process, so sanitize it.
    let message: String = error
        .to_string()
        .chars()
        .filter(|c| !c.is_control())
        .take(MAX_MESSAGE_CHARACTERS)
        .collect();

    match error {
        DecodeError::Invalid(_) => ApiError::new(Reason::InvalidImage, message),
        DecodeError::Unsupported(_) | DecodeError::Cancelled => ApiError::new(Reason::UnsupportedImage, message),
        DecodeError::TooLarge { limit: None, .. } => ApiError::new(Reason::ImageTooLarge, message),
        DecodeError::TooLarge {
            limit: Some((limit, value)),
            ..
        } => {
            let name = if limit == Limit::Pixels {
                "max-image-pixels"
            } else {
                "image side"
            };
            ApiError::new(Reason::ImageTooLarge, message).with_limit(name, value)
        }
    }
}

pub(super) fn deadline_exceeded() -> ApiError {
    ApiError::new(
        Reason::DeadlineExceeded,
        "the image was not encoded before the deadline",
    )
}

pub(super) fn spawn_error(error: io::Error) -> ApiError {
    ApiError::new(Reason::Internal, format!("cannot start the encoder's threads: {error}"))
}

/// Returns a `NO_ENCODER` error, which means that the model or its text encoder is unavailable.
pub(super) fn no_encoder(message: String) -> ApiError {
    ApiError::new(Reason::NoEncoder, message)
}

pub(super) fn unusable_model(model: &str, error: impl Display) -> ApiError {
    no_encoder(format!("the model {model} cannot be used: {error}"))
}

/// Returns a function that converts an I/O error on the model file `path`, for use with `map_err`.
pub(super) fn read_error(path: &Path) -> impl Fn(io::Error) -> ApiError {
    move |error| no_encoder(format!("cannot read {}: {error}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decode_errors_keep_their_kind_message_and_limit() {
        let too_large = |limit| DecodeError::TooLarge {
            message: "why".to_owned(),
            limit,
        };
        for (error, reason) in [
            (DecodeError::Invalid("why".to_owned()), Reason::InvalidImage),
            (DecodeError::Unsupported("why".to_owned()), Reason::UnsupportedImage),
            (too_large(None), Reason::ImageTooLarge),
        ] {
            let error = from_decode_error(error);
            assert_eq!(
                (error.reason, error.message.as_str(), error.metadata.len()),
                (reason, "why", 0)
            );
        }
        let error = from_decode_error(too_large(Some((Limit::Pixels, 10_000))));
        assert_eq!(error.reason, Reason::ImageTooLarge);
        assert_eq!(
            error.metadata,
            [
                ("limit_name", "max-image-pixels".to_owned()),
                ("limit", "10000".to_owned())
            ]
        );
    }
}
