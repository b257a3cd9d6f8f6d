//! Decodes HEIC and AVIF: still pictures in the video formats HEVC and AV1, in the container HEIF (ISO/IEC 23008-12).

mod libheif;

use std::borrow::Cow;

use image::{DynamicImage, RgbImage, RgbaImage};
pub use libheif::load as load_libheif;
use libheif::{Error, Primary};

use crate::colours::SrgbConversion;
use crate::decode::{Decode, Decoded, TRUNCATED, area, opaque};
use crate::error::{DecodeError, damaged, unreadable};
use crate::format::Format;

/// Memory that libheif and its decoders need per pixel, in bytes, with our copy: for 8 bits and 4:2:0 about half of it.
const BYTES_PER_PIXEL: u64 = 14;
const PACKAGES: &str = "Debian and Ubuntu: libheif1, from version 1.17 on with libheif-plugin-libde265 and \
    libheif-plugin-dav1d; Fedora: libheif-freeworld; macOS: `brew install libheif`";

impl Decode<'_> {
    pub(crate) fn heif(&mut self, format: Format, picture: &[u8]) -> Result<Decoded, DecodeError> {
        let (error, file) = (|error| refusal(format.name(), error), without_shared_items(picture));
        let primary = Primary::open(&file).map_err(error)?;
        self.check_size(format, primary.size())?;
        (self.reserve)(area(primary.size()) * BYTES_PER_PIXEL)?;
        // It is turned by the container's properties. An orientation in the Exif data only repeats these.
        let ((width, height), mut bytes) = primary.decode().map_err(error)?;
        self.check_size(format, (width, height))?;
        // libheif leaves the range of a gray picture as it is.
        let channels = if primary.has_alpha() { 4 } else { 3 };
        if is_pale_gray(&bytes, channels) && primary.is_limited_gray() {
            bytes.chunks_exact_mut(channels).for_each(stretch);
        }
        if primary.is_premultiplied() {
            bytes.as_chunks_mut().0.iter_mut().for_each(divide_by_alpha);
        }
        let image = match primary.has_alpha() {
            true => RgbaImage::from_raw(width, height, bytes).map(DynamicImage::from),
            false => RgbImage::from_raw(width, height, bytes).map(DynamicImage::from),
        };
        let pixels = opaque(image.ok_or_else(|| unreadable(format.name(), "pixels are missing"))?);
        let by_codes = primary
            .colour_codes()
            .and_then(|(primaries, transfer)| SrgbConversion::of_codes(primaries, transfer));
        let colours = match (primary.profile(), by_codes) {
            (_, hdr @ Some(SrgbConversion::Hdr(_))) | (None, hdr) => hdr,
            (Some(profile), _) => SrgbConversion::of(&profile, false),
        };
        let is_hdr = matches!(colours, Some(SrgbConversion::Hdr(_)));
        let decoded = Decoded {
            colours,
            exif: primary.exif(),
            ..Decoded::of(pixels)
        };
        Ok(decoded
            .with("high_depth", is_hdr)
            .with("transparency", primary.has_alpha()))
    }
}

/// Whether all pixels are gray, and hardly any is black or white: compression overshoots the range a little.
fn is_pale_gray(pixels: &[u8], channels: usize) -> bool {
    let pixels = pixels.chunks_exact(channels);
    let extreme = || pixels.clone().filter(|pixel| !(8..=247).contains(&pixel[0])).count();
    pixels.clone().all(|pixel| pixel[0] == pixel[1] && pixel[1] == pixel[2]) && extreme() <= pixels.len() / 1000
}

fn stretch(pixel: &mut [u8]) {
    let gray = ((f32::from(pixel[0]) - 16.0) * (255.0 / 219.0)).round() as u8;
    pixel[..3].fill(gray);
}

fn divide_by_alpha([red, green, blue, alpha]: &mut [u8; 4]) {
    for colour in [red, green, blue] {
        *colour = (u32::from(*colour) * 255 / u32::from(*alpha).max(1)).min(255) as u8;
    }
}

fn refusal(format: &str, error: Error) -> DecodeError {
    match error {
        Error::NotInstalled => DecodeError::Unsupported(format!(
            "{format} pictures need the library libheif: install it ({PACKAGES}), and start Omma again"
        )),
        Error::NoDecoder => DecodeError::Unsupported(format!(
            "libheif has no decoder for this {format} picture: install one ({PACKAGES}), and start Omma again"
        )),
        Error::Truncated => damaged(format, TRUNCATED),
        // Each version calls some good files invalid.
        Error::Other { version, message } => unreadable(format, format!("libheif {version} says: {message}")),
    }
}

/// Hides the references from one item to several: iPhones since iOS 18 attach their gain map and Exif data both to the photo and
/// to its HDR form, and libheif before 1.18 refuses the whole file for that. ISO/IEC 14496-12, 8.11.12.
fn without_shared_items(picture: &[u8]) -> Cow<'_, [u8]> {
    let mut file = Cow::Borrowed(picture);
    let inside = |from: usize, to: usize, kind: &[u8]| boxes(picture, from, to).find(|(.., own)| *own == kind);
    // Both boxes begin with their version and flags.
    let references = inside(0, picture.len(), b"meta").and_then(|(at, end, _)| inside(at + 12, end, b"iref"));
    let Some((start, end, _)) = references else { return file };
    let id_bytes = if picture.get(start + 8) == Some(&0) { 2 } else { 4 };
    for (at, _, kind) in boxes(picture, start + 12, end) {
        let count = picture.get(at + 8 + id_bytes..at + 10 + id_bytes);
        if matches!(kind, b"auxl" | b"cdsc") && count.is_some_and(|count| count > &[0, 1][..]) {
            file.to_mut()[at + 4..at + 8].copy_from_slice(b"skip");
        }
    }
    file
}

/// Start, end and type of each box from `at` to `end`.
fn boxes(file: &[u8], mut at: usize, end: usize) -> impl Iterator<Item = (usize, usize, &[u8])> {
    std::iter::from_fn(move || {
        let header = file.get(at..end)?.get(..8)?;
        let size = u32::from_be_bytes(*header.first_chunk()?) as usize;
        let start = at;
        at = at.checked_add(size)?;
        (size >= 8 && at <= end).then(|| (start, at, &header[4..]))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn boxed(kind: &[u8], content: &[u8]) -> Vec<u8> {
        [&(content.len() as u32 + 8).to_be_bytes(), kind, content].concat()
    }

    #[test]
    fn only_references_to_several_items_are_hidden() {
        let file = |shared: &[u8]| {
            let (one, two) = ([0, 7, 0, 1, 0, 1], [0, 8, 0, 2, 0, 1, 0, 9]);
            let references = [
                vec![0; 4],
                boxed(b"auxl", &one),
                boxed(shared, &two),
                boxed(b"dimg", &two),
            ]
            .concat();
            [
                boxed(b"ftyp", b"heic"),
                boxed(b"meta", &[vec![0; 4], boxed(b"iref", &references)].concat()),
            ]
            .concat()
        };
        for kind in [b"auxl", b"cdsc"] {
            assert_eq!(without_shared_items(&file(kind)), file(b"skip"));
        }
        let whole = file(b"auxl");
        (0..whole.len()).for_each(|end| assert_eq!(without_shared_items(&whole[..end]), &whole[..end]));
    }
}
