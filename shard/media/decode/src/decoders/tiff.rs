//! Prepares TIFFs for decoding, and guards against decompression bombs.
//!
//! A TIFF can decompress to far more data than its pixels need, and the decoder does not limit that. This module
//! therefore checks the amount beforehand, from the directory.
//!
//! A TIFF's *directory* (IFD) is the list of tags that describes the image. The pixels are stored in separately
//! compressed *chunks*, which are either strips of rows or rectangular tiles.

use std::borrow::Cow;
use std::io::Cursor;

use omma_media::error::{DecodeError, unsupported};
use tiff::decoder::{ChunkType, Decoder};
use tiff::tags::{CompressionMethod, Tag};

use super::jpeg::{DataEnd, Markers};
use super::tiff_directory::{
    COMPRESSION, JPEG_COMPRESSION, OLD_JPEG_COMPRESSION, STRIP_BYTE_COUNTS, STRIP_OFFSETS, Tiff,
};
use crate::error::damaged;
use crate::request::{MAX_SIDE, TRUNCATED};

mod fallback;
mod pages;

pub(crate) use fallback::FallbackDecoder;
pub(crate) use pages::select_page;

/// The maximum number of samples per pixel. At most four are used, but the decoder also decompresses the others.
const MAX_SAMPLES: u16 = 8;
/// The maximum height of a JPEG block. Some programs include the padding to whole blocks in the last strip's height.
const MAX_BLOCK_ROWS: u32 = 16;
/// The embedded JPEGs may add up to twice the file size plus this allowance. The allowance covers the shared JPEG
/// tables, which count once for each strip or tile.
const MAX_TABLE_BYTES: usize = 16 << 20;

/// Rejects a TIFF that decompresses to more than twice `max_pixels`.
///
/// Returns the bytes needed to decode the largest embedded JPEG, or 0 if there is none.
pub(crate) fn check_decompressed_size(file: &[u8], max_pixels: u64) -> Result<u64, DecodeError> {
    // An unreadable directory is not rejected here. Decoding the pixels will fail on it too, and report the reason.
    let Ok(mut decoder) = Decoder::new(Cursor::new(file)) else {
        return Ok(0);
    };
    let samples = decoder
        .find_tag_unsigned(Tag::SamplesPerPixel)
        .ok()
        .flatten()
        .unwrap_or(1u16);
    if samples > MAX_SAMPLES {
        return Err(unsupported("a TIFF with more than 8 samples per pixel"));
    }

    let Ok((width, height)) = decoder.dimensions() else {
        return Ok(0);
    };
    // Every tile is decompressed at its full width, even the last one in a row.
    let (chunk_width, chunk_height) = decoder.chunk_dimensions();
    let padded_width = u64::from(width).next_multiple_of(u64::from(chunk_width.max(1)));
    if chunk_width > MAX_SIDE || padded_width.saturating_mul(height.into()) > max_pixels.saturating_mul(2) {
        return Err(unsupported("a TIFF whose tiles are much larger than the image"));
    }

    let compression = decoder.find_tag_unsigned(Tag::Compression).ok().flatten();
    if compression != Some(CompressionMethod::ModernJPEG.to_u16()) {
        return Ok(0);
    }
    let chunk_height = match decoder.get_chunk_type() {
        ChunkType::Strip => chunk_height.min(height.next_multiple_of(MAX_BLOCK_ROWS)),
        ChunkType::Tile => chunk_height,
    };
    check_jpegs(file, &mut decoder, (chunk_width, chunk_height), max_pixels)
}

/// Checks the embedded JPEGs, because the decoder trusts the size that each of them declares.
///
/// Each must be exactly as wide as a strip or tile, and no taller. Together, they may have at most twice `max_pixels`.
/// Returns the bytes needed to decode the largest one.
fn check_jpegs(
    file: &[u8],
    decoder: &mut Decoder<Cursor<&[u8]>>,
    (chunk_width, chunk_height): (u32, u32),
    max_pixels: u64,
) -> Result<u64, DecodeError> {
    let (offsets_tag, lengths_tag) = match decoder.get_chunk_type() {
        ChunkType::Strip => (Tag::StripOffsets, Tag::StripByteCounts),
        ChunkType::Tile => (Tag::TileOffsets, Tag::TileByteCounts),
    };
    let mut read_tag_values = |tag| {
        decoder
            .find_tag_unsigned_vec::<u64>(tag)
            .ok()
            .flatten()
            .unwrap_or_default()
    };
    let offsets = read_tag_values(offsets_tag);
    let lengths = read_tag_values(lengths_tag);
    let tables = decoder
        .find_tag(Tag::JPEGTables)
        .ok()
        .flatten()
        .and_then(|tables| tables.into_u8_vec().ok());

    let mut total_pixels = 0;
    let mut total_bytes = 0;
    let mut peak_memory = 0;
    for (offset, length) in offsets.into_iter().zip(lengths) {
        let chunk = byte_range(file, offset, length).ok_or_else(|| damaged("TIFF", TRUNCATED))?;
        // Assemble the JPEG like the decoder: the tables without their end marker, then the chunk without its start
        // marker.
        let jpeg = match tables.as_deref() {
            Some([tables @ .., _, _]) => Cow::Owned([tables, chunk.get(2..).unwrap_or_default()].concat()),
            _ => Cow::Borrowed(chunk),
        };
        let markers = Markers::parse(&jpeg);
        let (width, height) = markers.size;
        let area = u64::from(width) * u64::from(height);
        total_pixels += area;
        total_bytes += jpeg.len();

        if area == 0 || width != chunk_width || height > chunk_height || total_pixels > max_pixels.saturating_mul(2) {
            return Err(unsupported("a TIFF whose embedded JPEGs do not have the declared size"));
        }
        if total_bytes > 2 * file.len() + MAX_TABLE_BYTES {
            return Err(unsupported("a TIFF with too many embedded JPEGs"));
        }
        if markers.end != DataEnd::Marked {
            return Err(damaged("TIFF", "an embedded JPEG ends before its last pixels"));
        }
        // Decoding a JPEG needs up to 4 bytes per pixel, its DCT coefficients, and a copy of its compressed data.
        peak_memory = peak_memory.max(area * 4 + markers.coefficient_bytes(markers.size) + jpeg.len() as u64);
    }
    Ok(peak_memory)
}

fn byte_range(file: &[u8], offset: u64, length: u64) -> Option<&[u8]> {
    let start = usize::try_from(offset).ok()?;
    let end = start.checked_add(usize::try_from(length).ok()?)?;
    file.get(start..end)
}

/// Reverses the bits of each byte in the strips of a TIFF that stores the least significant bit first, as faxes do.
///
/// The decoder ignores the tag `FillOrder` (TIFF 6.0, section 8).
pub(crate) fn normalize_fill_order(file: &[u8]) -> Cow<'_, [u8]> {
    const FILL_ORDER: u16 = 266;
    const LEAST_SIGNIFICANT_BIT_FIRST: u32 = 2;

    let Some(root) = Tiff::new(file).and_then(|tiff| tiff.directories().first().copied()) else {
        return Cow::Borrowed(file);
    };
    let is_jpeg = matches!(root.integer(COMPRESSION), Some(OLD_JPEG_COMPRESSION | JPEG_COMPRESSION));
    if root.integer(FILL_ORDER) != Some(LEAST_SIGNIFICANT_BIT_FIRST) || is_jpeg {
        return Cow::Borrowed(file);
    }

    let mut normalized = file.to_vec();
    for (start, length) in root.integers(STRIP_OFFSETS).zip(root.integers(STRIP_BYTE_COUNTS)) {
        let strip = normalized
            .iter_mut()
            .zip(file)
            .skip(start as usize)
            .take(length as usize);
        for (byte, original_byte) in strip {
            *byte = original_byte.reverse_bits();
        }
    }
    Cow::Owned(normalized)
}

/// Returns the JPEG in a TIFF with old-style JPEG compression, if it is stored contiguously (TIFF 6.0, section 22).
pub(crate) fn old_style_jpeg(file: &[u8]) -> Option<&[u8]> {
    let root = *Tiff::new(file)?.directories().first()?;
    if root.integer(COMPRESSION) != Some(OLD_JPEG_COMPRESSION) {
        return None;
    }
    root.jpegs().next()
}

#[cfg(test)]
mod tests {
    use super::*;

    const SHORT: u16 = 3;
    const LONG: u16 = 4;

    // TIFF tags.
    const IMAGE_WIDTH: u16 = 256;
    const IMAGE_HEIGHT: u16 = 257;
    const BITS_PER_SAMPLE: u16 = 258;
    const PHOTOMETRIC: u16 = 262;
    const SAMPLES_PER_PIXEL: u16 = 277;
    const ROWS_PER_STRIP: u16 = 278;
    const COLOR_MAP: u16 = 320;
    const TILE_WIDTH: u16 = 322;
    const TILE_HEIGHT: u16 = 323;
    const TILE_OFFSETS: u16 = 324;
    const TILE_BYTE_COUNTS: u16 = 325;
    const JPEG_OFFSET: u16 = 513;
    const JPEG_LENGTH: u16 = 514;

    /// Builds a TIFF of 8 x 8 gray pixels. `overrides` adds or replaces entries, given as tag, type and value.
    fn tiff(overrides: &[(u16, u16, u32)]) -> Vec<u8> {
        let mut tags = vec![
            (IMAGE_WIDTH, LONG, 8),
            (IMAGE_HEIGHT, LONG, 8),
            (BITS_PER_SAMPLE, SHORT, 8),
            (COMPRESSION, SHORT, 1),
            (PHOTOMETRIC, SHORT, 1),
        ];
        tags.retain(|(tag, ..)| overrides.iter().all(|(other, ..)| other != tag));
        tags.extend(overrides);
        let strips = [
            (STRIP_OFFSETS, LONG, 8),
            (ROWS_PER_STRIP, LONG, 8),
            (STRIP_BYTE_COUNTS, LONG, 64),
        ];
        if overrides.iter().all(|(tag, ..)| *tag != TILE_WIDTH) {
            tags.extend(strips);
        }
        tags.sort_unstable();
        // A little-endian header that points to the directory at offset 0x48, followed by 64 bytes of pixels.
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

    fn rejection(overrides: &[(u16, u16, u32)]) -> Option<String> {
        check_decompressed_size(&tiff(overrides), 10_000)
            .err()
            .map(|e| e.to_string())
    }

    #[test]
    fn decompressed_pixels_are_bounded() {
        assert_eq!(check_decompressed_size(&tiff(&[]), 32).unwrap(), 0);
        assert!(
            check_decompressed_size(&tiff(&[]), 31).is_err(),
            "the check parsed the directory"
        );
        assert!(
            rejection(&[(COMPRESSION, SHORT, 7)])
                .unwrap()
                .contains("embedded JPEGs")
        );
        assert!(rejection(&[(SAMPLES_PER_PIXEL, SHORT, 9)]).unwrap().contains("samples"));
        let tiled = |side| {
            rejection(&[
                (TILE_WIDTH, LONG, side),
                (TILE_HEIGHT, LONG, side),
                (TILE_OFFSETS, LONG, 8),
                (TILE_BYTE_COUNTS, LONG, 64),
            ])
        };
        assert_eq!(tiled(256), None);
        assert!(tiled(1 << 16).unwrap().contains("tiles"));
    }

    /// A TIFF of 16 x 16 pixels with a palette and indices of `bits`.
    fn tiff_with_palette(bits: u32) -> Vec<u8> {
        let count = 1 << bits;
        let row: Vec<u8> = (0..16 * bits as usize / 8)
            .map(|index| if index == 0 { 0x80 } else { 0 })
            .collect();
        let indices = row.repeat(16);
        // The palette: all reds, then greens, then blues. The first pixel has the index `count / 2`.
        let color = |n: u32, channel: u32| {
            if n == count / 2 {
                0xFFFF >> (4 * channel)
            } else {
                0x0100u16
            }
        };
        let map: Vec<u8> = (0..3)
            .flat_map(|c| (0..count).flat_map(move |n| color(n, c).to_le_bytes()))
            .collect();
        let tags = [
            (IMAGE_WIDTH, 16),
            (IMAGE_HEIGHT, 16),
            (BITS_PER_SAMPLE, bits),
            (PHOTOMETRIC, 3),
            (STRIP_OFFSETS, 8),
            (ROWS_PER_STRIP, 16),
            (STRIP_BYTE_COUNTS, indices.len() as u32),
        ];
        let data = [&indices[..], &map].concat();
        let mut file = crate::decoders::tiff_directory::tests::tiff(
            &data,
            &[&[&tags[..], &[(COLOR_MAP, 8 + indices.len() as u32)]].concat()],
        );
        // The last entry is the palette, an array of 16-bit numbers.
        let entry = file.len() - 4 - 12;
        file[entry + 2] = 3;
        file[entry + 4..entry + 8].copy_from_slice(&(3 * count).to_le_bytes());
        file
    }

    fn decode(file: &[u8]) -> Result<image::RgbImage, DecodeError> {
        crate::decode::tests::decode(file, 10_000)
    }

    #[test]
    fn palettes_of_every_bit_depth_are_decoded() {
        for bits in [1, 2, 4, 8] {
            let pixels = decode(&tiff_with_palette(bits)).unwrap();
            assert_eq!(
                (pixels.get_pixel(0, 3).0, pixels.get_pixel(5, 3).0),
                ([255, 15, 0], [1, 1, 1]),
                "{bits}"
            );
        }
    }

    #[test]
    fn four_bit_gray_is_expanded_to_eight_bits() {
        let tags = [
            (IMAGE_WIDTH, 4),
            (IMAGE_HEIGHT, 2),
            (BITS_PER_SAMPLE, 4),
            (PHOTOMETRIC, 1),
            (STRIP_OFFSETS, 8),
            (ROWS_PER_STRIP, 2),
            (STRIP_BYTE_COUNTS, 4),
        ];
        let pixels = decode(&crate::decoders::tiff_directory::tests::tiff(
            &[0x0F, 0x80, 0xF0, 0x12],
            &[&tags],
        ))
        .unwrap();
        let grays: Vec<u8> = pixels.pixels().map(|pixel| pixel[2]).collect();
        assert_eq!(grays, [0, 255, 136, 0, 255, 0, 17, 34]);
    }

    /// A TIFF of 32 x 32 pixels, red on the left, in two strips, each a JPEG.
    fn tiff_with_jpeg_strips(rows: u32) -> Vec<u8> {
        let mut jpeg = Vec::new();
        let half = image::RgbImage::from_fn(32, 16, |x, _| {
            image::Rgb(if x < 16 { [200, 10, 10] } else { [10, 10, 200] })
        });
        half.write_with_encoder(image::codecs::jpeg::JpegEncoder::new_with_quality(&mut jpeg, 95))
            .unwrap();
        let length = jpeg.len() as u32;
        // Offsets and lengths of the strips: two numbers each.
        let lists = [8, 8, length, length].map(u32::to_le_bytes).concat();
        let lists_offset = 8 + length;
        let tags = [
            (IMAGE_WIDTH, 32),
            (IMAGE_HEIGHT, 32),
            (BITS_PER_SAMPLE, 8),
            (COMPRESSION, 7),
            (PHOTOMETRIC, 6),
            (STRIP_OFFSETS, lists_offset),
            (SAMPLES_PER_PIXEL, 3),
            (ROWS_PER_STRIP, rows),
            (STRIP_BYTE_COUNTS, lists_offset + 8),
        ];
        let mut file = crate::decoders::tiff_directory::tests::tiff(&[&jpeg[..], &lists].concat(), &[&tags]);
        // Set the value count of `STRIP_OFFSETS` and `STRIP_BYTE_COUNTS` to 2. Each directory entry has 12 bytes.
        let first_entry = file.len() - 4 - 12 * tags.len();
        for entry in [5, 8] {
            file[first_entry + 12 * entry + 4] = 2;
        }
        file
    }

    #[test]
    fn embedded_jpegs_are_decoded_only_if_they_have_the_declared_size() {
        let pixels = decode(&tiff_with_jpeg_strips(16)).unwrap();
        for y in [3, 20] {
            let left = pixels.get_pixel(4, y);
            let right = pixels.get_pixel(28, y);
            assert!(
                left[0] > 180 && left[2] < 30 && right[0] < 30 && right[2] > 180,
                "{left:?} {right:?}"
            );
        }
        let mut larger = tiff_with_jpeg_strips(16);
        let frame = larger.windows(2).position(|marker| marker == [0xFF, 0xC0]).unwrap();
        // Raise the high byte of the height in the JPEG's frame header.
        larger[frame + 5] = 0x40;
        assert!(decode(&larger).unwrap_err().to_string().contains("embedded JPEGs"));
    }

    #[test]
    fn old_style_jpeg_compression_is_decoded() {
        let mut jpeg = Vec::new();
        image::RgbImage::new(8, 8)
            .write_with_encoder(image::codecs::jpeg::JpegEncoder::new(&mut jpeg))
            .unwrap();
        let tags = [
            (IMAGE_WIDTH, 8),
            (IMAGE_HEIGHT, 8),
            (COMPRESSION, 6),
            (PHOTOMETRIC, 6),
            (JPEG_OFFSET, 8),
            (JPEG_LENGTH, jpeg.len() as u32),
        ];
        assert_eq!(
            decode(&crate::decoders::tiff_directory::tests::tiff(&jpeg, &[&tags]))
                .unwrap()
                .dimensions(),
            (8, 8)
        );
    }
}
