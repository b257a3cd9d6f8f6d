//! Prepares image files for upload, and downscales those that exceed the server's limits. This loses little, because a
//! model's input is only about 224 x 224 pixels.

use std::cell::RefCell;
use std::io::ErrorKind;
use std::path::Path;

use bytes::Bytes;
use omma_client::ClientError;
use omma_client::attributes::string;
use omma_client::proto::AttributeValue;
use omma_common::file_attributes::{Attributes, FILE_DIGEST, from_json};
use omma_common::limits::{DEFAULT_MAX_IMAGE_BYTES, DEFAULT_MAX_IMAGE_PIXELS};
use omma_media::render::{Renderer, RenditionLimits};
use parking_lot::ReentrantMutex;

use super::file_stat::FileStat;
use crate::kind::{FileKind, classify_bytes};

/// The maximum size of an image file. Larger files may not fit into memory.
const MAX_FILE_BYTES: u64 = 1 << 30;
/// A pixel count that any server can decode within its timeout.
const FALLBACK_MAX_PIXELS: u64 = 8_000_000;

thread_local! {
    /// This thread's handle to a sandboxed decoder process, which is reused to read file headers.
    static RENDERER: RefCell<Renderer> = RefCell::default();
}

/// The server's limits on image size, as far as the client knows them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ImageSizeLimits {
    pub(crate) bytes: usize,
    pub(crate) pixels: u64,
}

impl Default for ImageSizeLimits {
    fn default() -> Self {
        Self {
            bytes: DEFAULT_MAX_IMAGE_BYTES,
            pixels: DEFAULT_MAX_IMAGE_PIXELS,
        }
    }
}

impl From<ImageSizeLimits> for RenditionLimits {
    fn from(ImageSizeLimits { bytes, pixels }: ImageSizeLimits) -> Self {
        Self { bytes, pixels }
    }
}

impl ImageSizeLimits {
    /// Derives the limits from the errors with which the server rejected images. If an error names no size limit,
    /// decoding took too much time or memory, and the pixel limit is lowered to a safe value.
    pub fn from_errors<'a>(rejections: impl Iterator<Item = &'a ClientError>) -> Self {
        let mut limits = Self::default();
        for error in rejections {
            let limit = error.metadata("limit").and_then(|limit| limit.parse::<u64>().ok());
            match (error.metadata("limit_name"), limit) {
                (Some("max-image-bytes"), Some(bytes)) => limits.bytes = limits.bytes.min(bytes as usize),
                (Some("max-image-pixels"), Some(pixels)) => limits.pixels = limits.pixels.min(pixels),
                _ => limits.pixels = limits.pixels.min(FALLBACK_MAX_PIXELS),
            }
        }
        limits
    }
}

/// An image file that is ready for upload.
#[derive(Debug)]
pub(crate) struct PreparedImage {
    pub(crate) bytes: Bytes,
    pub(crate) digest: blake3::Hash,
    pub(crate) is_downscaled: bool,
    /// The metadata of the original file, if `bytes` is a downscaled copy.
    pub(crate) file_metadata: Attributes,
    /// The number of pages in the file, or `None` if its header is unreadable. Only the first page is indexed from
    /// `bytes`; further pages are uploaded as separate images.
    pub(crate) pages: Option<u32>,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum ReadError {
    /// The file is an image in the named format, which Omma cannot decode.
    Unsupported(&'static str),
    /// The content is not an image.
    NotAnImage,
    /// The file cannot be opened, or has changed since it was listed. A retry may succeed.
    Unavailable(String),
    Failed(String),
}

/// Ensures that only one large image at a time is read and decoded, to bound memory use. The lock is reentrant because
/// `read` holds it while calling `from_bytes`, which takes it too.
static LARGE_IMAGE_LOCK: ReentrantMutex<()> = ReentrantMutex::new(());

/// Reads a file, and fails if it has changed since it was listed with `expected_stat`. Performs blocking I/O.
pub(crate) fn read(path: &Path, expected_stat: FileStat, limits: &ImageSizeLimits) -> Result<PreparedImage, ReadError> {
    let read_error = |e: std::io::Error| match e.kind() {
        ErrorKind::PermissionDenied | ErrorKind::NotFound => ReadError::Unavailable(format!("cannot be read: {e}")),
        _ => ReadError::Failed(format!("cannot be read: {e}")),
    };
    let check_unchanged = || {
        if FileStat::from(&std::fs::metadata(path).map_err(read_error)?) == expected_stat {
            Ok(())
        } else {
            Err(ReadError::Unavailable(
                "is still being written: index it again when it is complete".into(),
            ))
        }
    };
    check_unchanged()?;

    let size = expected_stat.bytes;
    if size > MAX_FILE_BYTES {
        let size_mib = size >> 20;
        let max_size_mib = MAX_FILE_BYTES >> 20;
        return Err(ReadError::Failed(format!(
            "is {size_mib} MiB; at most {max_size_mib} are allowed"
        )));
    }

    let _guard = (size > limits.bytes as u64).then(|| LARGE_IMAGE_LOCK.lock());
    let bytes = Bytes::from(std::fs::read(path).map_err(read_error)?);
    check_unchanged()?;
    from_bytes(bytes, limits)
}

/// Prepares an image file for upload. Performs blocking I/O.
pub(crate) fn from_bytes(bytes: Bytes, limits: &ImageSizeLimits) -> Result<PreparedImage, ReadError> {
    if bytes.is_empty() {
        return Err(ReadError::Failed("is empty".into()));
    }
    if let FileKind::Unsupported(format) = classify_bytes(&bytes) {
        return Err(ReadError::Unsupported(format));
    }

    let limits = RenditionLimits::from(*limits);
    let (is_too_large, pages) = RENDERER.with_borrow_mut(|renderer| renderer.inspect(&bytes, limits));
    if pages == Some(0) {
        return Err(ReadError::NotAnImage);
    }
    if !is_too_large {
        return Ok(PreparedImage {
            digest: blake3::hash(&bytes),
            bytes,
            is_downscaled: false,
            file_metadata: Attributes::new(),
            pages,
        });
    }

    let _guard = LARGE_IMAGE_LOCK.lock();
    // Use a new decoder process, so that its memory is released afterwards.
    // The new process has no copy of the file from an earlier call.
    let is_file_cached = false;
    let first_page = 0;
    let downscaled = Renderer::default().render(&bytes, is_file_cached, first_page, limits);
    let downscaled = downscaled.map_err(|reason| {
        ReadError::Failed(format!("is too large to be sent, and cannot be made smaller: {reason}"))
    })?;
    let digest = blake3::hash(&downscaled.jpeg);
    let mut file_metadata = from_json(&downscaled.metadata);
    file_metadata.extend([file_digest_attribute(blake3::hash(&bytes))]);
    Ok(PreparedImage {
        digest,
        bytes: downscaled.jpeg.into(),
        is_downscaled: true,
        file_metadata,
        pages,
    })
}

/// Returns the attribute that holds the digest of the original file. It is needed when the uploaded bytes are not that
/// file, but a downscaled copy, a page or a video frame.
pub(crate) fn file_digest_attribute(digest: blake3::Hash) -> (String, AttributeValue) {
    (FILE_DIGEST.to_owned(), string(digest.to_hex().as_str()))
}

/// Downscales an image if it exceeds `limits`, and otherwise returns it unchanged. Performs blocking I/O.
pub fn scale_to_fit(bytes: Bytes, limits: &ImageSizeLimits) -> Bytes {
    // On failure, send the original: the server gives the more precise error.
    from_bytes(bytes.clone(), limits).map_or(bytes, |image| image.bytes)
}

#[cfg(test)]
mod tests {
    use image::{ImageFormat, Rgb, RgbImage};
    use omma_common::error::{ApiError, Reason};

    use super::*;

    fn read(path: &Path, limits: &ImageSizeLimits) -> Result<PreparedImage, ReadError> {
        super::read(path, FileStat::from(&path.metadata().unwrap()), limits)
    }

    #[test]
    fn large_images_are_downscaled_and_unusable_files_are_rejected() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("a.png");
        RgbImage::from_fn(400, 300, |x, _| Rgb([if x < 200 { 250 } else { 5 }, 100, 30]))
            .save(&path)
            .unwrap();
        let limits = ImageSizeLimits {
            bytes: 1 << 20,
            pixels: 400 * 300,
        };
        let original = read(&path, &limits).unwrap();
        assert!(!original.is_downscaled && original.bytes == std::fs::read(&path).unwrap());

        let downscaled = read(
            &path,
            &ImageSizeLimits {
                pixels: 30_000,
                ..limits
            },
        )
        .unwrap();
        let decoded = image::load_from_memory_with_format(&downscaled.bytes, ImageFormat::Jpeg)
            .unwrap()
            .into_rgb8();
        assert_eq!((decoded.dimensions(), downscaled.is_downscaled), ((200, 150), true));
        assert_eq!(downscaled.file_metadata["width"], omma_client::attributes::integer(400));
        assert!(decoded.get_pixel(20, 20)[0] > 230 && decoded.get_pixel(180, 100)[0] < 25);
        let compressed = read(&path, &ImageSizeLimits { bytes: 920, ..limits }).unwrap();
        assert!(compressed.bytes.len() <= 920, "{}", compressed.bytes.len());

        std::fs::write(&path, b"8BPS\0\x01").unwrap();
        assert_eq!(read(&path, &limits).unwrap_err(), ReadError::Unsupported("Photoshop"));
        std::fs::write(&path, b"").unwrap();
        assert_eq!(read(&path, &limits).unwrap_err(), ReadError::Failed("is empty".into()));
        std::fs::write(&path, b"plain text").unwrap();
        assert!(
            !read(&path, &limits).unwrap().is_downscaled,
            "an unrecognized file is uploaded unchanged, so that the server reports the error"
        );
        let error = read(&path, &ImageSizeLimits { bytes: 5, ..limits }).unwrap_err();
        assert!(
            matches!(&error, ReadError::Failed(reason) if reason.contains("cannot be made smaller")),
            "{error:?}"
        );
    }

    #[test]
    fn limits_are_derived_from_errors() {
        let error = |name, limit| {
            ClientError::from(
                ApiError::new(Reason::ImageTooLarge, "x")
                    .with_limit(name, limit)
                    .to_status(),
            )
        };
        let rejections = [error("max-image-pixels", 70_000), error("max-image-bytes", 1000)];
        assert_eq!(
            ImageSizeLimits::from_errors(rejections.iter()),
            ImageSizeLimits {
                bytes: 1000,
                pixels: 70_000
            }
        );
        assert_eq!(
            ImageSizeLimits::from_errors([error("max-decode-seconds", 10)].iter()).pixels,
            FALLBACK_MAX_PIXELS
        );
    }
}
