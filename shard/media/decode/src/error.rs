//! Decoding errors. Their messages are written for the sender of the image.

use std::fmt::Display;

use image::error::{ImageError, ImageFormatHint, UnsupportedError, UnsupportedErrorKind};
use serde::{Deserialize, Serialize};

/// The reason why a file could not be decoded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum DecodeError {
    /// The file is not an image, or it is damaged.
    #[error("{0}")]
    Invalid(String),
    /// The format, or this variant of it, is not supported.
    #[error("{0}")]
    Unsupported(String),
    /// The image has too many pixels, or needs too much memory.
    #[error("{message}")]
    TooLarge {
        /// What is too large, and what to do.
        message: String,
        /// The limit and its value, if one specific limit was exceeded.
        limit: Option<(Limit, u64)>,
    },
    /// Returned by [`crate::DecodeRequest::reserve_memory`] to stop before the pixels are decoded.
    #[error("decoding was cancelled")]
    Cancelled,
}

/// A limit on the size of images.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Limit {
    /// The total number of pixels, [`DecodeRequest::max_pixels`](crate::DecodeRequest::max_pixels).
    Pixels,
    /// The width or the height.
    Side,
}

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

/// Builds the error for an unsupported format or variant of a format.
pub(super) fn unsupported(what: &str) -> DecodeError {
    DecodeError::Unsupported(format!("{what} cannot be read; convert the image to JPEG or PNG"))
}

/// Builds the equivalent of [`unsupported`] for implementations of `ImageDecoder`.
pub(super) fn unsupported_feature(format: ImageFormatHint, what: String) -> ImageError {
    let kind = UnsupportedErrorKind::GenericFeature(what);
    ImageError::Unsupported(UnsupportedError::from_format_and_kind(format, kind))
}
