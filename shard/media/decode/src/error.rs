//! Errors of decoding. Their messages are for whoever sent the picture.

use std::fmt::Display;

use image::error::{ImageError, ImageFormatHint, UnsupportedError, UnsupportedErrorKind};
use serde::{Deserialize, Serialize};

/// Why a picture was not decoded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum DecodeError {
    /// The bytes are no picture, or a damaged one.
    #[error("{0}")]
    Invalid(String),
    /// The format, or this variant of it, is not supported.
    #[error("{0}")]
    Unsupported(String),
    /// The picture has too many pixels, or needs too much memory.
    #[error("{message}")]
    TooLarge {
        /// What is too large, and what to do.
        message: String,
        /// The limit and its value, if the picture exceeds a single one.
        limit: Option<(Limit, u64)>,
    },
    /// For [`Decode::reserve`](crate::Decode::reserve) to return: the caller wants no pixels.
    #[error("decoding was cancelled")]
    Cancelled,
}

/// A limit on the size of pictures.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Limit {
    /// [`Decode::max_pixels`](crate::Decode::max_pixels).
    Pixels,
    /// The pixels of one side.
    Side,
}

/// A library's message, which may quote the file, made fit for one of ours.
pub(super) fn short(message: impl Display) -> String {
    message
        .to_string()
        .chars()
        .filter(|c| !c.is_control())
        .take(200)
        .collect()
}

/// A decoder has refused a picture, and it is unknown whose fault that is.
pub(super) fn unreadable(format: &str, reason: impl Display) -> DecodeError {
    DecodeError::Unsupported(format!("the {format} picture cannot be read: {}", short(reason)))
}

/// The picture is truncated, contradictory or otherwise damaged.
pub(super) fn damaged(format: &str, reason: impl Display) -> DecodeError {
    DecodeError::Invalid(format!("the {format} picture is damaged: {reason}"))
}

/// The format, or this variant of it, is not supported.
pub(super) fn unsupported(what: &str) -> DecodeError {
    DecodeError::Unsupported(format!("{what} cannot be read; convert the picture to JPEG or PNG"))
}

/// As [`unsupported`], from a decoder.
pub(super) fn unsupported_feature(format: ImageFormatHint, what: String) -> ImageError {
    let kind = UnsupportedErrorKind::GenericFeature(what);
    ImageError::Unsupported(UnsupportedError::from_format_and_kind(format, kind))
}
