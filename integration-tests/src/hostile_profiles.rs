//! Images with malicious ICC color profiles that are repeatedly compressed, nested, fragmented or very numerous.

use std::io::Write;

use anyhow::{Context, Result};
use bytes::Bytes;
use flate2::Compression;
use flate2::write::ZlibEncoder;

use crate::images::{draw, jpeg, png};

/// Position of the first chunk after the header of a PNG.
const PNG_HEADER_BYTES: usize = 33;
/// The maximum size of a JPEG segment, excluding its marker.
const MAX_SEGMENT_BYTES: usize = 0xFFFF;

/// Returns a description and the content of each malicious file. The files are valid apart from their profiles.
pub fn nested_profiles() -> Result<Vec<(&'static str, Bytes)>> {
    Ok(vec![
        (
            "a PNG whose profile inflates three times over, to 256 MiB",
            triple_compressed_profile()?,
        ),
        ("a PNG in the profile of a PNG, 40 deep", images_in_profiles()?),
        ("a PNG with 2,000 profiles and texts of 1 MiB", many_chunks()?),
        (
            "a JPEG whose profile is a chain of 230 segments",
            fragmented_profile(230, MAX_SEGMENT_BYTES)?,
        ),
        (
            "a JPEG with 300,000 segments of a profile",
            fragmented_profile(300_000, 20)?,
        ),
    ])
}

fn zlib(bytes: &[u8]) -> Result<Vec<u8>> {
    let mut encoder = ZlibEncoder::new(Vec::new(), Compression::best());
    encoder.write_all(bytes)?;
    Ok(encoder.finish()?)
}

fn chunk(kind: &[u8; 4], data: &[u8]) -> Result<Vec<u8>> {
    let body = [&kind[..], data].concat();
    let checksum = crc32fast::hash(&body);
    Ok([
        &u32::try_from(data.len())?.to_be_bytes()[..],
        &body,
        &checksum.to_be_bytes(),
    ]
    .concat())
}

/// Builds an iCCP chunk from a zlib-compressed profile.
fn profile(compressed: &[u8]) -> Result<Vec<u8>> {
    chunk(b"iCCP", &[b"p\0\0", compressed].concat())
}

fn with_chunks(png: &[u8], chunks: &[u8]) -> Result<Vec<u8>> {
    let (header, rest) = png
        .split_at_checked(PNG_HEADER_BYTES)
        .context("a PNG without a header")?;
    Ok([header, chunks, rest].concat())
}

fn triple_compressed_profile() -> Result<Bytes> {
    let mut compressed = vec![0; 256 << 20];
    for _ in 0..3 {
        compressed = zlib(&compressed)?;
    }
    Ok(with_chunks(&png(&draw(2, 60, 60))?, &profile(&compressed)?)?.into())
}

fn images_in_profiles() -> Result<Bytes> {
    let plain = png(&draw(3, 30, 30))?;
    let mut nested = plain.to_vec();
    for _ in 0..40 {
        nested = with_chunks(&plain, &profile(&zlib(&nested)?)?)?;
    }
    Ok(nested.into())
}

fn many_chunks() -> Result<Bytes> {
    let compressed = zlib(&vec![0; 1 << 20])?;
    let pair = [
        profile(&compressed)?,
        chunk(b"zTXt", &[b"t\0\0", &compressed[..]].concat())?,
    ]
    .concat();
    Ok(with_chunks(&png(&draw(4, 60, 60))?, &pair.repeat(1_000))?.into())
}

/// Builds a JPEG whose profile is split into `segments` APP2 segments of `length` bytes. The one-byte sequence numbers
/// wrap around.
fn fragmented_profile(segments: usize, length: usize) -> Result<Bytes> {
    let plain = jpeg(&draw(5, 60, 60), 90)?;
    let (start, rest) = plain.split_at_checked(2).context("a JPEG without a start")?;
    let mut out = start.to_vec();
    for n in 0..segments {
        out.extend_from_slice(&[0xFF, 0xE2]);
        out.extend_from_slice(&u16::try_from(length)?.to_be_bytes());
        out.extend_from_slice(b"ICC_PROFILE\0");
        out.extend_from_slice(&[(n % 255 + 1) as u8, 255]);
        out.resize(out.len() + length - 16, 0);
    }
    Ok([&out, rest].concat().into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_are_decodable_and_within_size_limit() {
        for (description, content) in nested_profiles().unwrap() {
            assert!(content.len() < 16 << 20, "{description}: {}", content.len());
            assert!(image::load_from_memory(&content).is_ok(), "{description}");
        }
    }
}
