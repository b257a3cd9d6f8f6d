//! Reads pictures, and scales down those that a server would refuse. A model sees only about 224 x 224 pixels of each.

use std::io::{Cursor, ErrorKind};
use std::path::Path;

use bytes::Bytes;
use image::metadata::Orientation;
use image::{DynamicImage, ImageDecoder, ImageReader, RgbImage};
use omma_client::ClientError;
use omma_common::limits::{DEFAULT_MAX_PICTURE_BYTES, DEFAULT_MAX_PICTURE_PIXELS};
use omma_decode::photo_in_raw;
use omma_resize::{Algorithm, CropBox, FilterType, Pixels, Resizer, jpeg};
use parking_lot::ReentrantMutex;

use super::picture_file::Stamp;
use crate::kind::{Kind, of_bytes};

/// Largest file that is read, in bytes. Larger ones may not fit into memory.
const MOST_BYTES: u64 = 1 << 30;
/// Most pixels that are decoded, for the same reason: each takes 3 to 10 bytes.
const MOST_PIXELS: u64 = 400_000_000;
/// Size of a picture that was scaled down: its shorter side, its longer side, and its area.
const SHORT: f64 = 1024.0;
const LONG: f64 = 16_384.0;
const AREA: u64 = 8_000_000;
const QUALITY: u8 = 90;

/// Limits of the server, as far as they are known.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    pub(crate) bytes: usize,
    pub(crate) pixels: u64,
}

impl Default for Limits {
    fn default() -> Self {
        Self { bytes: DEFAULT_MAX_PICTURE_BYTES, pixels: DEFAULT_MAX_PICTURE_PIXELS }
    }
}

impl Limits {
    /// Reads the limits from the server's errors. An error without a limit means that decoding took too much time or
    /// memory.
    pub fn from_errors<'a>(refusals: impl Iterator<Item = &'a ClientError>) -> Self {
        refusals.fold(Self::default(), |limits, error| {
            let limit = error.metadata("limit").and_then(|limit| limit.parse::<u64>().ok());
            match (error.metadata("limit_name"), limit) {
                (Some("max-picture-bytes"), Some(n)) => Self { bytes: limits.bytes.min(n as usize), ..limits },
                (Some("max-picture-pixels"), Some(n)) => Self { pixels: limits.pixels.min(n), ..limits },
                _ => Self { pixels: limits.pixels.min(AREA), ..limits },
            }
        })
    }
}

#[derive(Debug)]
pub(crate) struct Picture {
    pub(crate) bytes: Bytes,
    pub(crate) digest: blake3::Hash,
    pub(crate) scaled: bool,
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
        false => Err(PictureError::Unavailable("is still being written: index it again when it is complete".into())),
    };
    check()?;
    let size = listed.bytes;
    if size > MOST_BYTES {
        let (size, most) = (size >> 20, MOST_BYTES >> 20);
        return Err(PictureError::Failed(format!("is {size} MiB large; at most {most} are allowed")));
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
    if !is_too_large(&bytes, limits) {
        return Ok(Picture { digest: blake3::hash(&bytes), bytes, scaled: false });
    }
    let _alone = LARGE.lock();
    let small = smaller(&bytes, limits)
        .map_err(|why| PictureError::Failed(format!("is too large to be sent, and cannot be made smaller: {why}")))?;
    Ok(Picture { digest: blake3::hash(&small), bytes: small.into(), scaled: true })
}

/// The picture, or a smaller copy of it if a server would refuse it; blocks.
pub fn scale_to_fit(bytes: Bytes, limits: &Limits) -> Bytes {
    match is_too_large(&bytes, limits).then(|| smaller(&bytes, limits)) {
        Some(Ok(small)) => small.into(),
        // The server explains best what is wrong with it.
        _ => bytes,
    }
}

/// Reads the header only.
fn is_too_large(bytes: &[u8], limits: &Limits) -> bool {
    let size = || ImageReader::new(Cursor::new(bytes)).with_guessed_format().ok()?.into_dimensions().ok();
    bytes.len() > limits.bytes || size().is_some_and(|(width, height)| area(width, height) > limits.pixels)
}

fn area(width: u32, height: u32) -> u64 {
    u64::from(width) * u64::from(height)
}

/// Scales a picture down to an upright JPEG within the limits.
fn smaller(bytes: &[u8], limits: &Limits) -> Result<Vec<u8>, String> {
    let told = |e: image::ImageError| e.to_string();
    // A camera's raw file contains the photo as a JPEG.
    let (bytes, turned) = photo_in_raw(bytes, MOST_PIXELS).map_or((bytes, None), |(jpeg, turned)| (jpeg, Some(turned)));
    let mut reader = ImageReader::new(Cursor::new(bytes)).with_guessed_format().map_err(|e| e.to_string())?;
    reader.no_limits();
    let mut decoder = reader.into_decoder().map_err(told)?;
    let (width, height) = decoder.dimensions();
    if area(width, height) > MOST_PIXELS {
        return Err(format!("{width} x {height} pixels are more than {MOST_PIXELS}"));
    }
    let orientation = turned.unwrap_or_else(|| decoder.orientation().unwrap_or(Orientation::NoTransforms));
    let picture = opaque(DynamicImage::from_decoder(decoder).map_err(told)?);
    let whole = CropBox { left: 0.0, top: 0.0, width: width.into(), height: height.into() };
    let mut size = target(width, height, limits.pixels);
    loop {
        let pixels = Pixels { width, height, bytes: picture.as_raw() };
        let small = Resizer::new().resize(pixels, whole, size, Algorithm::Convolution(FilterType::CatmullRom))?;
        let small = RgbImage::from_raw(size.0, size.1, small).ok_or("it lost pixels")?;
        let mut upright = DynamicImage::ImageRgb8(small);
        upright.apply_orientation(orientation);
        let upright = upright.into_rgb8();
        let written =
            jpeg(Pixels { width: upright.width(), height: upright.height(), bytes: upright.as_raw() }, QUALITY)?;
        if written.len() <= limits.bytes || size.0.max(size.1) <= 64 {
            return Ok(written);
        }
        size = (size.0.div_ceil(2), size.1.div_ceil(2));
    }
}

fn target(width: u32, height: u32, pixels: u64) -> (u32, u32) {
    let (short, long) = (f64::from(width.min(height)), f64::from(width.max(height)));
    let scale_to_fit = (pixels.min(AREA) as f64 / (short * long)).sqrt();
    let scale = (SHORT / short).min(LONG / long).min(scale_to_fit).min(1.0);
    let side = |side: u32| ((f64::from(side) * scale) as u32).max(1);
    (side(width), side(height))
}

/// Puts transparent pictures on white, as viewers do.
fn opaque(picture: DynamicImage) -> RgbImage {
    let (width, height) = (picture.width(), picture.height());
    if let DynamicImage::ImageLuma8(grey) = &picture {
        // Scans are large, and the library's conversion takes seconds in unoptimised builds.
        let pixels: Vec<[u8; 3]> = grey.as_raw().iter().map(|value| [*value; 3]).collect();
        return RgbImage::from_raw(width, height, pixels.into_flattened()).unwrap_or_default();
    }
    if !picture.color().has_alpha() {
        return picture.into_rgb8();
    }
    let picture = picture.into_rgba8();
    let over_white = |colour: u8, alpha: u32| ((u32::from(colour) * alpha + 255 * (255 - alpha) + 127) / 255) as u8;
    let mut pixels = Vec::with_capacity(picture.as_raw().len() / 4 * 3);
    for pixel in picture.as_raw().chunks_exact(4) {
        let alpha = u32::from(pixel[3]);
        pixels.extend([pixel[0], pixel[1], pixel[2]].map(|colour| over_white(colour, alpha)));
    }
    RgbImage::from_raw(width, height, pixels).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use image::{ImageFormat, Rgb, Rgba, RgbaImage};
    use omma_common::error::{ApiError, Reason};

    use super::*;

    fn read(path: &Path, limits: &Limits) -> Result<Picture, PictureError> {
        super::read(path, Stamp::from(&path.metadata().unwrap()), limits)
    }

    #[test]
    fn the_shorter_side_decides_but_for_panoramas() {
        let all = u64::MAX;
        assert_eq!(target(12_000, 9_000, all), (1365, 1024));
        assert_eq!(target(9_000, 12_000, all), (1024, 1365));
        assert_eq!(target(100_000, 1_000, all), (16_384, 163));
        assert_eq!(target(300, 200, all), (300, 200));
        let (width, height) = target(12_000, 9_000, 70_000);
        assert!(area(width, height) <= 70_000 && width > 300);
    }

    #[test]
    fn large_pictures_are_scaled_down_and_rotated() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("a.png");
        RgbImage::from_fn(400, 300, |x, _| Rgb([if x < 200 { 250 } else { 5 }, 100, 30])).save(&path).unwrap();
        let limits = Limits { bytes: 1 << 20, pixels: 400 * 300 };
        let whole = read(&path, &limits).unwrap();
        assert!(!whole.scaled && whole.bytes == std::fs::read(&path).unwrap());

        let small = read(&path, &Limits { pixels: 30_000, ..limits }).unwrap();
        let decoded = image::load_from_memory_with_format(&small.bytes, ImageFormat::Jpeg).unwrap().into_rgb8();
        assert_eq!((decoded.dimensions(), small.scaled), ((200, 150), true));
        assert!(decoded.get_pixel(20, 20)[0] > 230 && decoded.get_pixel(180, 100)[0] < 25);
        let few = read(&path, &Limits { bytes: 920, ..limits }).unwrap();
        assert!(few.bytes.len() <= 920, "{}", few.bytes.len());

        std::fs::write(&path, b"\0\0\0\x18ftypavif\0\0\0\0").unwrap();
        assert_eq!(read(&path, &limits).unwrap_err(), PictureError::Unreadable("AVIF"));
        std::fs::write(&path, b"").unwrap();
        assert_eq!(read(&path, &limits).unwrap_err(), PictureError::Failed("is empty".into()));
        std::fs::write(&path, b"no picture").unwrap();
        assert!(!read(&path, &limits).unwrap().scaled, "the server says what is wrong");
        let refused = read(&path, &Limits { bytes: 5, ..limits }).unwrap_err();
        assert!(matches!(&refused, PictureError::Failed(why) if why.contains("cannot be made smaller")), "{refused:?}");
    }

    #[test]
    fn transparent_pixels_become_white() {
        let ink = RgbaImage::from_fn(2, 1, |x, _| Rgba([0, 0, 0, if x == 0 { 255 } else { 0 }]));
        assert_eq!(opaque(ink.into()).into_raw(), [0, 0, 0, 255, 255, 255]);
    }

    #[test]
    fn limits_are_learnt_from_refusals() {
        let error = |name, limit| {
            ClientError::from(ApiError::new(Reason::PictureTooLarge, "x").with_limit(name, limit).to_status())
        };
        let refusals = [error("max-picture-pixels", 70_000), error("max-picture-bytes", 1000)];
        assert_eq!(Limits::from_errors(refusals.iter()), Limits { bytes: 1000, pixels: 70_000 });
        assert_eq!(Limits::from_errors([error("max-decode-seconds", 10)].iter()).pixels, AREA);
    }
}
