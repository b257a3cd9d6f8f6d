//! Errors of decoding. Their messages are for whoever sent the picture.

use std::fmt::Display;

use image::error::{ImageError, ImageFormatHint, UnsupportedError, UnsupportedErrorKind};

/// Why a picture was not decoded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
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
        /// Name and value of the limit, if the picture exceeds a single one.
        limit: Option<(&'static str, u64)>,
    },
    /// For [`Decode::reserve`](crate::Decode::reserve) to return: the caller stopped waiting for memory.
    #[error("decoding was cancelled")]
    Cancelled,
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
