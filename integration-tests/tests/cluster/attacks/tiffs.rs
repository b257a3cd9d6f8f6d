//! TIFFs whose content is far larger than their header says.

use std::io::Write;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use flate2::Compression;
use flate2::write::ZlibEncoder;
use image::DynamicImage;
use image::codecs::jpeg::JpegEncoder;
use omma_integration_tests::client::Client;
use omma_integration_tests::pictures::draw;

use super::pictures::bomb;

/// Numbers of tags. TIFF 6.0, sections 8 and 15.
const WIDTH: u16 = 256;
const HEIGHT: u16 = 257;
const BITS: u16 = 258;
const COMPRESSION: u16 = 259;
const COLORS: u16 = 262;
const STRIPS: [u16; 3] = [273, 278, 279];
const TILES: [u16; 4] = [322, 323, 324, 325];

const DEFLATE: u32 = 8;
const JPEG: u32 = 7;

/// A greyscale TIFF with `data` after its header, and these tags, which must be in ascending order.
fn tiff(data: &[u8], tags: &[(u16, u32)]) -> Result<Bytes> {
    let directory = 8 + u32::try_from(data.len())?;
    let mut bytes = [b"II*\0", &directory.to_le_bytes()[..], data].concat();
    bytes.extend(u16::try_from(tags.len())?.to_le_bytes());
    for (tag, value) in tags {
        // Type of the value: 3 for 16 bits, 4 for 32 bits.
        let kind: u16 = if [BITS, COMPRESSION, COLORS].contains(tag) {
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

/// A TIFF of 8 × 8 pixels with a JPEG inside whose header says 16,384 × 16,384.
fn lying_jpeg() -> Result<Bytes> {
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
    let tags = [(WIDTH, 8), (HEIGHT, 8), (BITS, 8), (COMPRESSION, JPEG), (COLORS, 1)];
    tiff(&jpeg, &[&tags[..], &[(offset, 8), (rows, 8), (length, size)]].concat())
}

/// A TIFF of 8 × 4,096 pixels, in one tile of 65,536 × 4,096.
fn wide_tile() -> Result<Bytes> {
    let mut packed = ZlibEncoder::new(Vec::new(), Compression::best());
    packed.write_all(&vec![0; 1 << 28])?;
    let packed = packed.finish()?;
    let [width, height, offset, length] = TILES;
    let size = u32::try_from(packed.len())?;
    let tags = [
        (WIDTH, 8),
        (HEIGHT, 4096),
        (BITS, 8),
        (COMPRESSION, DEFLATE),
        (COLORS, 1),
    ];
    tiff(
        &packed,
        &[
            &tags[..],
            &[(width, 1 << 16), (height, 4096), (offset, 8), (length, size)],
        ]
        .concat(),
    )
}

pub(crate) async fn lying_tiffs(client: &Client) -> Result<String> {
    let mut answers = Vec::new();
    for (picture, rejection) in [(lying_jpeg()?, "embedded JPEGs"), (wide_tile()?, "tiles")] {
        let answer = bomb(client, picture).await?;
        ensure!(answer.starts_with("50 ") && answer.contains(rejection), "{answer}");
        answers.push(answer);
    }
    Ok(answers.join("; "))
}
