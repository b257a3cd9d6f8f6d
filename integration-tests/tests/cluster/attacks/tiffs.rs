//! TIFF files whose content is far larger than their header declares.

use std::io::Write;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use flate2::Compression;
use flate2::write::ZlibEncoder;
use image::DynamicImage;
use image::codecs::jpeg::JpegEncoder;
use omma_integration_tests::client::Client;
use omma_integration_tests::images::draw;

use super::images::bomb;

// Tag numbers from TIFF 6.0, sections 8 and 15.
const WIDTH: u16 = 256;
const HEIGHT: u16 = 257;
const BITS: u16 = 258;
const COMPRESSION: u16 = 259;
const PHOTOMETRIC: u16 = 262;
const STRIPS: [u16; 3] = [273, 278, 279];
const TILES: [u16; 4] = [322, 323, 324, 325];

const DEFLATE: u32 = 8;
const JPEG: u32 = 7;

/// Builds a grayscale TIFF with `data` after its header. The tags must be in ascending order.
fn tiff(data: &[u8], tags: &[(u16, u32)]) -> Result<Bytes> {
    let directory = 8 + u32::try_from(data.len())?;
    let mut bytes = [b"II*\0", &directory.to_le_bytes()[..], data].concat();
    bytes.extend(u16::try_from(tags.len())?.to_le_bytes());
    for (tag, value) in tags {
        // Type of the value: 3 for 16 bits, 4 for 32 bits.
        let kind: u16 = if [BITS, COMPRESSION, PHOTOMETRIC].contains(tag) {
            3
        } else {
            4
        };
        bytes.extend([tag.to_le_bytes(), kind.to_le_bytes()].concat());
        bytes.extend([1u32.to_le_bytes(), value.to_le_bytes()].concat());
    }
    bytes.extend([0; 4]);
    Ok(bytes.into())
}

/// Builds a TIFF of 8 × 8 pixels with an embedded JPEG that declares 16,384 × 16,384.
fn oversized_embedded_jpeg() -> Result<Bytes> {
    let mut jpeg = Vec::new();
    DynamicImage::from(draw(1, 8, 8))
        .to_luma8()
        .write_with_encoder(JpegEncoder::new(&mut jpeg))?;
    let frame = jpeg
        .windows(2)
        .position(|marker| marker == [0xFF, 0xC0])
        .context("a JPEG without a frame")?;

    // After the marker: length, bits per sample, height, width.
    jpeg[frame + 5..frame + 9].copy_from_slice(&[0x40, 0, 0x40, 0]);
    let [offset, rows, length] = STRIPS;
    let size = u32::try_from(jpeg.len())?;
    let tags = [
        (WIDTH, 8),
        (HEIGHT, 8),
        (BITS, 8),
        (COMPRESSION, JPEG),
        (PHOTOMETRIC, 1),
    ];
    tiff(&jpeg, &[&tags[..], &[(offset, 8), (rows, 8), (length, size)]].concat())
}

/// Builds a TIFF of 8 × 4,096 pixels that is stored in one tile of 65,536 × 4,096.
fn wide_tile() -> Result<Bytes> {
    let mut compressed = ZlibEncoder::new(Vec::new(), Compression::best());
    compressed.write_all(&vec![0; 1 << 28])?;
    let compressed = compressed.finish()?;
    let [width, height, offset, length] = TILES;
    let size = u32::try_from(compressed.len())?;
    let tags = [
        (WIDTH, 8),
        (HEIGHT, 4096),
        (BITS, 8),
        (COMPRESSION, DEFLATE),
        (PHOTOMETRIC, 1),
    ];
    tiff(
        &compressed,
        &[
            &tags[..],
            &[(width, 1 << 16), (height, 4096), (offset, 8), (length, size)],
        ]
        .concat(),
    )
}

pub(crate) async fn tiff_bombs(client: &Client) -> Result<String> {
    let mut responses = Vec::new();
    for (content, expected_error) in [(oversized_embedded_jpeg()?, "embedded JPEGs"), (wide_tile()?, "tiles")] {
        let response = bomb(client, content).await?;
        ensure!(
            response.starts_with("50 ") && response.contains(expected_error),
            "{response}"
        );
        responses.push(response);
    }
    Ok(responses.join("; "))
}
