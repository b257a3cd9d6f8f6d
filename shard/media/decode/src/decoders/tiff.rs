//! Checks how much data a TIFF decompresses to, by its directory: it may be far more than its pixels, and the decoder
//! does not limit it.

use std::borrow::Cow;
use std::io::Cursor;

use tiff::decoder::{ChunkType, Decoder};
use tiff::tags::{CompressionMethod, Tag};

use super::jpeg::{End, Markers};
use super::tiff_directory::{COMPRESSION, STRIP_BYTES, STRIPS, Tiff};
use crate::decode::{MAX_SIDE, TRUNCATED};
use crate::error::{DecodeError, damaged, unsupported};

mod pages;
mod samples;

pub(crate) use pages::page;
pub(crate) use samples::Samples;

/// Most samples per pixel. At most four are used; the decoder decompresses and drops the others.
const MAX_SAMPLES: u16 = 8;
/// Most rows of a JPEG's blocks: some programs count the padding of the last strip.
const MAX_BLOCK_ROWS: u32 = 16;
/// Most bytes that the decoder reads in all, beyond twice the file's size: it reads the shared tables again for each
/// JPEG.
const MAX_TABLE_BYTES: usize = 16 << 20;

/// Refuses a TIFF that decompresses to more than twice `max_pixels`. Returns the memory for the largest JPEG inside, in
/// bytes; 0 if there is none.
pub(crate) fn check(picture: &[u8], max_pixels: u64) -> Result<u64, DecodeError> {
    // The decoder parses the directory in the same way, and reports what is wrong with it.
    let Ok(mut directory) = Decoder::new(Cursor::new(picture)) else {
        return Ok(0);
    };
    let samples = directory
        .find_tag_unsigned(Tag::SamplesPerPixel)
        .ok()
        .flatten()
        .unwrap_or(1u16);
    if samples > MAX_SAMPLES {
        return Err(unsupported("a TIFF with more than 8 samples per pixel"));
    }
    let Ok((width, height)) = directory.dimensions() else {
        return Ok(0);
    };
    // Tiles are decompressed at full width, the last ones too.
    let (chunk_width, chunk_height) = directory.chunk_dimensions();
    let row = u64::from(width).next_multiple_of(u64::from(chunk_width.max(1)));
    if chunk_width > MAX_SIDE || row.saturating_mul(height.into()) > max_pixels.saturating_mul(2) {
        return Err(unsupported("a TIFF whose tiles are much larger than the picture"));
    }
    let compression = directory.find_tag_unsigned(Tag::Compression).ok().flatten();
    if compression != Some(CompressionMethod::ModernJPEG.to_u16()) {
        return Ok(0);
    }
    let chunk_height = match directory.get_chunk_type() {
        ChunkType::Strip => chunk_height.min(height.next_multiple_of(MAX_BLOCK_ROWS)),
        ChunkType::Tile => chunk_height,
    };
    check_jpegs(picture, &mut directory, (chunk_width, chunk_height), max_pixels)
}

/// Checks the JPEGs inside, since the decoder trusts the size that each declares. All must be as wide as the directory
/// says and no higher, and together have at most twice `max_pixels`. Returns the memory for the largest one, in bytes.
fn check_jpegs(
    picture: &[u8],
    directory: &mut Decoder<Cursor<&[u8]>>,
    (chunk_width, chunk_height): (u32, u32),
    max_pixels: u64,
) -> Result<u64, DecodeError> {
    let (starts, lengths) = match directory.get_chunk_type() {
        ChunkType::Strip => (Tag::StripOffsets, Tag::StripByteCounts),
        ChunkType::Tile => (Tag::TileOffsets, Tag::TileByteCounts),
    };
    let mut numbers = |tag| {
        directory
            .find_tag_unsigned_vec::<u64>(tag)
            .ok()
            .flatten()
            .unwrap_or_default()
    };
    let pieces = numbers(starts).into_iter().zip(numbers(lengths));
    let tables = directory
        .find_tag(Tag::JPEGTables)
        .ok()
        .flatten()
        .and_then(|tables| tables.into_u8_vec().ok());
    let (mut pixels, mut bytes, mut largest) = (0, 0, 0);
    for (start, length) in pieces {
        let piece = usize::try_from(start).ok().zip(usize::try_from(length).ok());
        let piece = piece.and_then(|(start, length)| picture.get(start..start.checked_add(length)?));
        let piece = piece.ok_or_else(|| damaged("TIFF", TRUNCATED))?;
        // Joined as the decoder does it: the tables without their end marker, the JPEG without its start marker.
        let whole = match tables.as_deref() {
            Some([tables @ .., _, _]) => Cow::Owned([tables, piece.get(2..).unwrap_or_default()].concat()),
            _ => Cow::Borrowed(piece),
        };
        let markers = Markers::of(&whole);
        let (width, height) = markers.size;
        let area = u64::from(width) * u64::from(height);
        (pixels, bytes) = (pixels + area, bytes + whole.len());
        if area == 0 || width != chunk_width || height > chunk_height || pixels > max_pixels.saturating_mul(2) {
            return Err(unsupported("a TIFF whose embedded JPEGs do not have the declared size"));
        }
        if bytes > 2 * picture.len() + MAX_TABLE_BYTES {
            return Err(unsupported("a TIFF with too many embedded JPEGs"));
        }
        if markers.end != End::Marked {
            return Err(damaged("TIFF", "an embedded JPEG ends before its last pixels"));
        }
        largest = largest.max(area * 4 + markers.extra_bytes(markers.size) + whole.len() as u64);
    }
    Ok(largest)
}

/// Faxes have the bits of each byte in the reverse order, which the decoder ignores. TIFF 6.0, section 8.
pub(crate) fn in_usual_bit_order(picture: &[u8]) -> Cow<'_, [u8]> {
    const FILL_ORDER: u16 = 266;
    let first = Tiff::of(picture).and_then(|tiff| tiff.directories().first().copied());
    let is_jpeg = |compression| matches!(compression, Some(6 | 7));
    let Some(first) = first.filter(|first| first.number(FILL_ORDER) == Some(2) && !is_jpeg(first.number(COMPRESSION)))
    else {
        return Cow::Borrowed(picture);
    };
    let mut usual = picture.to_vec();
    for (start, length) in first.numbers(STRIPS).zip(first.numbers(STRIP_BYTES)) {
        let strip = usual.iter_mut().zip(picture).skip(start as usize).take(length as usize);
        strip.for_each(|(byte, stored)| *byte = stored.reverse_bits());
    }
    Cow::Owned(usual)
}

/// The JPEG in a TIFF with old-style JPEG compression, which may store it in one piece beside the strips. TIFF 6.0,
/// section 22.
pub(crate) fn old_jpeg(picture: &[u8]) -> Option<&[u8]> {
    let directory = *Tiff::of(picture)?.directories().first()?;
    let old = directory.number(COMPRESSION) == Some(6);
    directory.jpegs().next().filter(|_| old)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SHORT: u16 = 3;
    const LONG: u16 = 4;

    /// A TIFF of 8 x 8 gray pixels, with `more` tags.
    fn tiff(more: &[(u16, u16, u32)]) -> Vec<u8> {
        let mut tags = vec![
            (256, LONG, 8),
            (257, LONG, 8),
            (258, SHORT, 8),
            (259, SHORT, 1),
            (262, SHORT, 1),
        ];
        tags.retain(|(tag, ..)| more.iter().all(|(other, ..)| other != tag));
        tags.extend(more);
        let strips = [(273, LONG, 8), (278, LONG, 8), (279, LONG, 64)];
        if more.iter().all(|(tag, ..)| *tag != 322) {
            tags.extend(strips);
        }
        tags.sort_unstable();
        let mut bytes = b"II*\0\x48\0\0\0".to_vec();
        bytes.extend([7; 64]);
        bytes.extend((tags.len() as u16).to_le_bytes());
        for (tag, kind, value) in tags {
            bytes.extend([tag.to_le_bytes(), kind.to_le_bytes()].concat());
            bytes.extend([1u32.to_le_bytes(), value.to_le_bytes()].concat());
        }
        bytes.extend([0; 4]);
        bytes
    }

    fn refusal(more: &[(u16, u16, u32)]) -> Option<String> {
        check(&tiff(more), 10_000).err().map(|e| e.to_string())
    }

    #[test]
    fn decompressed_pixels_are_bounded() {
        assert_eq!(check(&tiff(&[]), 32).unwrap(), 0);
        assert!(check(&tiff(&[]), 31).is_err(), "it was read");
        assert!(refusal(&[(259, SHORT, 7)]).unwrap().contains("embedded JPEGs"));
        assert!(refusal(&[(277, SHORT, 9)]).unwrap().contains("samples"));
        let tiled = |side| refusal(&[(322, LONG, side), (323, LONG, side), (324, LONG, 8), (325, LONG, 64)]);
        assert_eq!(tiled(256), None);
        assert!(tiled(1 << 16).unwrap().contains("tiles"));
    }

    /// A TIFF of 16 x 16 pixels with a palette and indices of `bits`.
    fn palette(bits: u32) -> Vec<u8> {
        let count = 1 << bits;
        let row: Vec<u8> = (0..16 * bits as usize / 8)
            .map(|at| if at == 0 { 0x80 } else { 0 })
            .collect();
        let numbers = row.repeat(16);
        // The palette: all reds, then greens, then blues. The first pixel has the index `count / 2`.
        let colour = |n: u32, channel: u32| {
            if n == count / 2 {
                0xFFFF >> (4 * channel)
            } else {
                0x0100u16
            }
        };
        let map: Vec<u8> = (0..3)
            .flat_map(|c| (0..count).flat_map(move |n| colour(n, c).to_le_bytes()))
            .collect();
        let tags = [
            (256, 16),
            (257, 16),
            (258, bits),
            (262, 3),
            (273, 8),
            (278, 16),
            (279, numbers.len() as u32),
        ];
        let data = [&numbers[..], &map].concat();
        let mut file = crate::decoders::tiff_directory::tests::tiff(
            &data,
            &[&[&tags[..], &[(320, 8 + numbers.len() as u32)]].concat()],
        );
        // The last entry is the palette, an array of 16-bit numbers.
        let entry = file.len() - 4 - 12;
        file[entry + 2] = 3;
        file[entry + 4..entry + 8].copy_from_slice(&(3 * count).to_le_bytes());
        file
    }

    fn decode(picture: &[u8]) -> Result<image::RgbImage, DecodeError> {
        crate::decode::tests::decode(picture, 10_000)
    }

    #[test]
    fn palettes_of_all_sizes() {
        for bits in [1, 2, 4, 8] {
            let pixels = decode(&palette(bits)).unwrap();
            assert_eq!(
                (pixels.get_pixel(0, 3).0, pixels.get_pixel(5, 3).0),
                ([255, 15, 0], [1, 1, 1]),
                "{bits}"
            );
        }
    }

    #[test]
    fn few_bits_of_gray() {
        let tags = [(256, 4), (257, 2), (258, 4), (262, 1), (273, 8), (278, 2), (279, 4)];
        let pixels = decode(&crate::decoders::tiff_directory::tests::tiff(
            &[0x0F, 0x80, 0xF0, 0x12],
            &[&tags],
        ))
        .unwrap();
        let grays: Vec<u8> = pixels.pixels().map(|pixel| pixel[2]).collect();
        assert_eq!(grays, [0, 255, 136, 0, 255, 0, 17, 34]);
    }

    /// A TIFF of 32 x 32 pixels, red on the left, in two strips, each a JPEG.
    fn with_jpegs(rows: u32) -> Vec<u8> {
        let mut jpeg = Vec::new();
        let half = image::RgbImage::from_fn(32, 16, |x, _| {
            image::Rgb(if x < 16 { [200, 10, 10] } else { [10, 10, 200] })
        });
        half.write_with_encoder(image::codecs::jpeg::JpegEncoder::new_with_quality(&mut jpeg, 95))
            .unwrap();
        let length = jpeg.len() as u32;
        // Offsets and lengths of the strips: two numbers each.
        let lists = [8, 8, length, length].map(u32::to_le_bytes).concat();
        let at = 8 + length;
        let tags = [
            (256, 32),
            (257, 32),
            (258, 8),
            (259, 7),
            (262, 6),
            (273, at),
            (277, 3),
            (278, rows),
            (279, at + 8),
        ];
        let mut file = crate::decoders::tiff_directory::tests::tiff(&[&jpeg[..], &lists].concat(), &[&tags]);
        let first = file.len() - 4 - 12 * tags.len();
        for entry in [5, 8] {
            file[first + 12 * entry + 4] = 2;
        }
        file
    }

    #[test]
    fn jpegs_inside_are_read_if_they_have_the_declared_size() {
        let pixels = decode(&with_jpegs(16)).unwrap();
        for y in [3, 20] {
            let (left, right) = (pixels.get_pixel(4, y), pixels.get_pixel(28, y));
            assert!(
                left[0] > 180 && left[2] < 30 && right[0] < 30 && right[2] > 180,
                "{left:?} {right:?}"
            );
        }
        let mut larger = with_jpegs(16);
        let frame = larger.windows(2).position(|marker| marker == [0xFF, 0xC0]).unwrap();
        larger[frame + 5] = 0x40;
        assert!(decode(&larger).unwrap_err().to_string().contains("embedded JPEGs"));
    }

    #[test]
    fn a_jpeg_of_the_old_kind_is_found() {
        let mut jpeg = Vec::new();
        image::RgbImage::new(8, 8)
            .write_with_encoder(image::codecs::jpeg::JpegEncoder::new(&mut jpeg))
            .unwrap();
        let tags = [
            (256, 8),
            (257, 8),
            (259, 6),
            (262, 6),
            (513, 8),
            (514, jpeg.len() as u32),
        ];
        assert_eq!(
            decode(&crate::decoders::tiff_directory::tests::tiff(&jpeg, &[&tags]))
                .unwrap()
                .dimensions(),
            (8, 8)
        );
    }
}
