//! Decoding errors. Their messages are written for the sender of the image.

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
    /// The caller rejected a reservation of memory, to stop before the pixels are decoded.
    #[error("decoding was cancelled")]
    Cancelled,
}

/// A limit on the size of images.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Limit {
    /// The total number of pixels.
    Pixels,
    /// The width or the height.
    Side,
}

/// Builds the error for an unsupported format or variant of a format.
pub fn unsupported(what: &str) -> DecodeError {
    DecodeError::Unsupported(format!("{what} cannot be read; convert the image to JPEG or PNG"))
}
