//! Errors of the encoder. Clients get them as they are.

use std::fmt::Display;
use std::io;
use std::path::Path;

use omma_common::error::{ApiError, Reason};
use omma_decode::{DecodeError, Limit};

const MAX_MESSAGE_CHARACTERS: usize = 500;

/// What is wrong with a model, as a part of a sentence.
pub(super) type Problem = Box<dyn std::error::Error + Send + Sync>;

/// Why a picture was not decoded.
pub(super) fn not_decoded(error: DecodeError) -> ApiError {
    // The words are those of a child process.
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
                "picture side"
            };
            ApiError::new(Reason::ImageTooLarge, message).with_limit(name, value)
        }
    }
}

pub(super) fn late() -> ApiError {
    ApiError::new(
        Reason::DeadlineExceeded,
        "the picture was not encoded before the deadline",
    )
}

pub(super) fn no_thread(error: io::Error) -> ApiError {
    ApiError::new(Reason::Internal, format!("cannot start the encoder's threads: {error}"))
}

/// There is no encoder, or none for texts.
pub(super) fn no_encoder(message: String) -> ApiError {
    ApiError::new(Reason::NoEncoder, message)
}

pub(super) fn unusable_model(model: &str, problem: impl Display) -> ApiError {
    no_encoder(format!("the model {model} cannot be used: {problem}"))
}

/// A file of the model cannot be read.
pub(super) fn unreadable(path: &Path) -> impl Fn(io::Error) -> ApiError {
    move |error| no_encoder(format!("cannot read {}: {error}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_of_decoding_keep_their_kind_message_and_limit() {
        let too_large = |limit| DecodeError::TooLarge {
            message: "why".to_owned(),
            limit,
        };
        for (error, reason) in [
            (DecodeError::Invalid("why".to_owned()), Reason::InvalidImage),
            (DecodeError::Unsupported("why".to_owned()), Reason::UnsupportedImage),
            (too_large(None), Reason::ImageTooLarge),
        ] {
            let error = not_decoded(error);
            assert_eq!(
                (error.reason, error.message.as_str(), error.metadata.len()),
                (reason, "why", 0)
            );
        }
        let error = not_decoded(too_large(Some((Limit::Pixels, 10_000))));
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
