//! Reads pictures, and scales down those that a server would refuse. A model sees only about 224 x 224 pixels of each.

use std::cell::RefCell;
use std::io::ErrorKind;
use std::path::Path;

use bytes::Bytes;
use omma_client::ClientError;
use omma_client::attributes::string;
use omma_client::proto::AttributeValue;
use omma_common::file_attributes::{FILE_DIGEST, from_json};
use omma_common::limits::{DEFAULT_MAX_IMAGE_BYTES, DEFAULT_MAX_IMAGE_PIXELS};
use omma_decode::{Renderer, RenditionLimits};
use parking_lot::ReentrantMutex;

use super::stamp::Stamp;
use crate::attributes::Attributes;
use crate::kind::{Kind, of_bytes};

/// Largest file that is read, in bytes. Larger ones may not fit into memory.
const MOST_BYTES: u64 = 1 << 30;
/// Pixels that any server decodes in time.
const AREA: u64 = 8_000_000;

thread_local! {
    static RENDERER: RefCell<Renderer> = RefCell::default();
}

/// Limits of the server, as far as they are known.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    pub(crate) bytes: usize,
    pub(crate) pixels: u64,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            bytes: DEFAULT_MAX_IMAGE_BYTES,
            pixels: DEFAULT_MAX_IMAGE_PIXELS,
        }
    }
}

impl From<Limits> for RenditionLimits {
    fn from(Limits { bytes, pixels }: Limits) -> Self {
        Self { bytes, pixels }
    }
}

impl Limits {
    /// Reads the limits from the server's errors. An error without a limit means that decoding took too much time or
    /// memory.
    pub fn from_errors<'a>(rejections: impl Iterator<Item = &'a ClientError>) -> Self {
        rejections.fold(Self::default(), |limits, error| {
            let limit = error.metadata("limit").and_then(|limit| limit.parse::<u64>().ok());
            match (error.metadata("limit_name"), limit) {
                (Some("max-image-bytes"), Some(n)) => Self {
                    bytes: limits.bytes.min(n as usize),
                    ..limits
                },
                (Some("max-image-pixels"), Some(n)) => Self {
                    pixels: limits.pixels.min(n),
                    ..limits
                },
                _ => Self {
                    pixels: limits.pixels.min(AREA),
                    ..limits
                },
            }
        })
    }
}

#[derive(Debug)]
pub(crate) struct Picture {
    pub(crate) bytes: Bytes,
    pub(crate) digest: blake3::Hash,
    pub(crate) scaled: bool,
    /// What the file knows, if `bytes` are a smaller copy.
    pub(crate) of_file: Attributes,
    /// Number of the file's pages. This is the first one. `None` if its header cannot be read.
    pub(crate) pages: Option<u32>,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum PictureError {
    /// Its content has this format, which Omma cannot decode.
    Unreadable(&'static str),
    /// It is something else. Only found out by reading if its name does not say it.
    NoPicture,
    /// The file may not be opened, or is no longer as it was listed. Another try may succeed.
    Unavailable(String),
    Failed(String),
}

/// Locked while a large picture is read and decoded: only one is in memory at a time.
static LARGE: ReentrantMutex<()> = ReentrantMutex::new(());

/// Reads a file, which must still have the stamp `listed`: the run has planned with that. Blocks.
pub(crate) fn read(path: &Path, listed: Stamp, limits: &Limits) -> Result<Picture, PictureError> {
    let unread = |e: std::io::Error| match e.kind() {
        ErrorKind::PermissionDenied | ErrorKind::NotFound => PictureError::Unavailable(format!("cannot be read: {e}")),
        _ => PictureError::Failed(format!("cannot be read: {e}")),
    };
    let check = || match Stamp::from(&std::fs::metadata(path).map_err(unread)?) == listed {
        true => Ok(()),
        false => Err(PictureError::Unavailable(
            "is still being written: index it again when it is complete".into(),
        )),
    };
    check()?;
    let size = listed.bytes;
    if size > MOST_BYTES {
        let size = size >> 20;
        let most = MOST_BYTES >> 20;
        return Err(PictureError::Failed(format!(
            "is {size} MiB large; at most {most} are allowed"
        )));
    }
    let _alone = (size > limits.bytes as u64).then(|| LARGE.lock());
    let bytes = Bytes::from(std::fs::read(path).map_err(unread)?);
    check()?;
    from_bytes(bytes, limits)
}

/// Makes a picture ready to be sent; blocks.
pub(crate) fn from_bytes(bytes: Bytes, limits: &Limits) -> Result<Picture, PictureError> {
    if bytes.is_empty() {
        return Err(PictureError::Failed("is empty".into()));
    }
    if let Kind::Unreadable(format) = of_bytes(&bytes) {
        return Err(PictureError::Unreadable(format));
    }
    let limits = RenditionLimits::from(*limits);
    let (is_too_large, pages) = RENDERER.with_borrow_mut(|renderer| renderer.inspect(&bytes, limits));
    if pages == Some(0) {
        return Err(PictureError::NoPicture);
    }
    if !is_too_large {
        return Ok(Picture {
            digest: blake3::hash(&bytes),
            bytes,
            scaled: false,
            of_file: Attributes::new(),
            pages,
        });
    }
    let _alone = LARGE.lock();
    // A process of its own, with which the memory goes.
    let small = Renderer::default().render(&bytes, false, 0, limits);
    let small = small
        .map_err(|why| PictureError::Failed(format!("is too large to be sent, and cannot be made smaller: {why}")))?;
    let digest = blake3::hash(&small.jpeg);
    let mut of_file = from_json(&small.metadata);
    of_file.extend([file_digest(blake3::hash(&bytes))]);
    Ok(Picture {
        digest,
        bytes: small.jpeg.into(),
        scaled: true,
        of_file,
        pages,
    })
}

/// The attribute that says of which file a smaller copy or a part was made.
pub(super) fn file_digest(digest: blake3::Hash) -> (String, AttributeValue) {
    (FILE_DIGEST.to_owned(), string(digest.to_hex().as_str()))
}

/// The picture, or a smaller copy of it if a server would refuse it; blocks.
pub fn scale_to_fit(bytes: Bytes, limits: &Limits) -> Bytes {
    // The server explains best what is wrong with it.
    from_bytes(bytes.clone(), limits).map_or(bytes, |picture| picture.bytes)
}

#[cfg(test)]
mod tests {
    use image::{ImageFormat, Rgb, RgbImage};
    use omma_common::error::{ApiError, Reason};

    use super::*;

    fn read(path: &Path, limits: &Limits) -> Result<Picture, PictureError> {
        super::read(path, Stamp::from(&path.metadata().unwrap()), limits)
    }

    #[test]
    fn large_pictures_are_scaled_down_and_rotated() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("a.png");
        RgbImage::from_fn(400, 300, |x, _| Rgb([if x < 200 { 250 } else { 5 }, 100, 30]))
            .save(&path)
            .unwrap();
        let limits = Limits {
            bytes: 1 << 20,
            pixels: 400 * 300,
        };
        let whole = read(&path, &limits).unwrap();
        assert!(!whole.scaled && whole.bytes == std::fs::read(&path).unwrap());

        let small = read(
            &path,
            &Limits {
                pixels: 30_000,
                ..limits
            },
        )
        .unwrap();
        let decoded = image::load_from_memory_with_format(&small.bytes, ImageFormat::Jpeg)
            .unwrap()
            .into_rgb8();
        assert_eq!((decoded.dimensions(), small.scaled), ((200, 150), true));
        assert_eq!(small.of_file["width"], omma_client::attributes::integer(400));
        assert!(decoded.get_pixel(20, 20)[0] > 230 && decoded.get_pixel(180, 100)[0] < 25);
        let few = read(&path, &Limits { bytes: 920, ..limits }).unwrap();
        assert!(few.bytes.len() <= 920, "{}", few.bytes.len());

        std::fs::write(&path, b"8BPS\0\x01").unwrap();
        assert_eq!(read(&path, &limits).unwrap_err(), PictureError::Unreadable("Photoshop"));
        std::fs::write(&path, b"").unwrap();
        assert_eq!(
            read(&path, &limits).unwrap_err(),
            PictureError::Failed("is empty".into())
        );
        std::fs::write(&path, b"no picture").unwrap();
        assert!(!read(&path, &limits).unwrap().scaled, "the server says what is wrong");
        let refused = read(&path, &Limits { bytes: 5, ..limits }).unwrap_err();
        assert!(
            matches!(&refused, PictureError::Failed(why) if why.contains("cannot be made smaller")),
            "{refused:?}"
        );
    }

    #[test]
    fn limits_are_learnt_from_rejections() {
        let error = |name, limit| {
            ClientError::from(
                ApiError::new(Reason::ImageTooLarge, "x")
                    .with_limit(name, limit)
                    .to_status(),
            )
        };
        let rejections = [error("max-image-pixels", 70_000), error("max-image-bytes", 1000)];
        assert_eq!(
            Limits::from_errors(rejections.iter()),
            Limits {
                bytes: 1000,
                pixels: 70_000
            }
        );
        assert_eq!(
            Limits::from_errors([error("max-decode-seconds", 10)].iter()).pixels,
            AREA
        );
    }
}
