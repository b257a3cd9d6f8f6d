//! Constructs decoding errors. Their messages are written for the sender of the image.

use std::fmt::Display;

use image::error::{ImageError, ImageFormatHint, UnsupportedError, UnsupportedErrorKind};
use omma_media::error::DecodeError;

/// Removes control characters from a library's error message and truncates it, because it may quote the file.
pub(super) fn sanitize(message: impl Display) -> String {
    const MAX_CHARS: usize = 200;
    let message = message.to_string();
    message.chars().filter(|c| !c.is_control()).take(MAX_CHARS).collect()
}

/// Builds the error for a file that a decoder rejected, when it is unclear whether the file or the decoder is at fault.
pub(super) fn unreadable(format: &str, reason: impl Display) -> DecodeError {
    DecodeError::Unsupported(format!("the {format} image cannot be read: {}", sanitize(reason)))
}

/// Builds the error for a truncated, inconsistent or otherwise damaged file.
pub(super) fn damaged(format: &str, reason: impl Display) -> DecodeError {
    DecodeError::Invalid(format!("the {format} image is damaged: {reason}"))
}

/// Builds the equivalent of [`omma_media::error::unsupported`] for implementations of `ImageDecoder`.
pub(super) fn unsupported_feature(format: ImageFormatHint, what: String) -> ImageError {
    let kind = UnsupportedErrorKind::GenericFeature(what);
    ImageError::Unsupported(UnsupportedError::from_format_and_kind(format, kind))
}
