//! Constructs decoding errors. Their messages are written for the sender of the image.

use std::fmt::Display;

use image::error::{ImageError, ImageFormatHint, LimitErrorKind, UnsupportedError, UnsupportedErrorKind};
use omma_media::error::{DecodeError, unsupported};
use omma_media::format::Format;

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

/// Converts an error of the `image` crate into one that can be shown to the sender of the file.
pub(super) fn map_image_error(format: Format, error: ImageError) -> DecodeError {
    let name = format.name();
    match error {
        ImageError::Limits(e) if matches!(e.kind(), LimitErrorKind::InsufficientMemory) => DecodeError::TooLarge {
            message: format!(
                "the {name} image needs more memory to decode than is allowed; save it as a plain JPEG or PNG"
            ),
            limit: None,
        },
        ImageError::Unsupported(e) => unsupported(&format!("this kind of {name} ({})", sanitize(&e))),
        other => damaged(name, sanitize(&other)),
    }
}

/// Builds the equivalent of [`unsupported`] for implementations of `ImageDecoder`.
pub(super) fn unsupported_feature(format: ImageFormatHint, what: String) -> ImageError {
    let kind = UnsupportedErrorKind::GenericFeature(what);
    ImageError::Unsupported(UnsupportedError::from_format_and_kind(format, kind))
}
