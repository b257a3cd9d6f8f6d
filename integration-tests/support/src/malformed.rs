//! Generates a corpus of damaged, malicious and unusual image files. The corpus is the same on every run.

mod png;

use std::io;

use crate::repository;

/// Small valid files from the repository, for the formats that are too complex to write here.
const SAMPLES: [&str; 13] = [
    "integration-tests/fuzz/corpus/image/animated.webp",
    "integration-tests/fuzz/corpus/image/cmyk.jpg",
    "integration-tests/fuzz/corpus/image/lossless.webp",
    "integration-tests/fuzz/corpus/image/lossy.webp",
    "integration-tests/fuzz/corpus/image/lzw_rgba.tif",
    "integration-tests/fuzz/corpus/image/palette.tif",
    "integration-tests/fuzz/corpus/reduced_jpeg/gray.jpg",
    "integration-tests/fuzz/corpus/reduced_jpeg/progressive_422.jpg",
    "integration-tests/fuzz/corpus/reduced_jpeg/restarts_444.jpg",
    "shard/media/decode/src/decoders/samples/quarters.avif",
    "shard/media/decode/src/decoders/samples/quarters.heic",
    "shard/media/decode/src/decoders/samples/quarters.jxl",
    BASELINE_JPEG,
];
const BASELINE_JPEG: &str = "integration-tests/fuzz/corpus/reduced_jpeg/baseline_420.jpg";
/// A camera raw file that has no preview to decode.
const RAW_FILE: &str = "integration-tests/fuzz/corpus/image/raw.nef";

/// The number of truncated copies of each intact file.
const TRUNCATIONS: usize = 12;
/// The number of copies of each intact file in which some bits are flipped.
const CORRUPTIONS: usize = 6;

/// What a decoder must do with a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Expected {
    /// The file is valid, although it may be unusual.
    Accepted,
    /// The file is not an image, or declares far too many pixels.
    Rejected,
    /// The file is damaged, and a decoder may or may not recover an image from it.
    Either,
}

/// A file of the corpus.
pub struct TestFile {
    /// A unique name that describes the file.
    pub name: String,
    /// The content.
    pub bytes: Vec<u8>,
    /// What a decoder must do with the file.
    pub expected: Expected,
}

impl TestFile {
    fn new(name: impl Into<String>, bytes: impl Into<Vec<u8>>, expected: Expected) -> Self {
        Self {
            name: name.into(),
            bytes: bytes.into(),
            expected,
        }
    }
}

/// Returns the whole corpus: [`crafted_files`], every kind of PNG, and damaged copies of a file in each format.
pub fn all_files() -> io::Result<Vec<TestFile>> {
    let mut files = crafted_files()?;
    files.extend(png::variants());
    for intact in intact_files()? {
        files.extend(truncated_copies(&intact));
        files.extend(corrupted_copies(&intact));
        files.push(intact);
    }
    Ok(files)
}

/// Returns the files that each target one weakness: bombs, forged headers, wrong content, and extreme valid images.
pub fn crafted_files() -> io::Result<Vec<TestFile>> {
    use Expected::{Accepted, Either, Rejected};

    let jpeg = std::fs::read(repository().join(BASELINE_JPEG))?;
    let empty_zip = [&b"PK\x05\x06"[..], &[0; 18]].concat();
    let external_entity = r#"<?xml version="1.0"?><!DOCTYPE svg [<!ENTITY secret SYSTEM "secret.txt">]>
        <svg xmlns="http://www.w3.org/2000/svg" width="90" height="20"><text y="15">&secret;</text></svg>"#;
    let mut files = vec![
        TestFile::new("empty.jpg", [], Rejected),
        TestFile::new("one_byte.png", [0x89], Rejected),
        TestFile::new("magic_only.jpg", &jpeg[..3], Rejected),
        TestFile::new("html.jpg", "<html><body>404 Not Found</body></html>", Rejected),
        TestFile::new("text.png", "This is not an image.\n".repeat(30), Rejected),
        TestFile::new("png_magic.jpg", [png::SIGNATURE, &jpeg].concat(), Rejected),
        TestFile::new("jpeg_magic.png", [&jpeg[..3], &png::noise_image(9, 9)].concat(), Either),
        TestFile::new("icon.ico", [&[0, 0, 1, 0, 1, 0][..], &noise(0, 200)].concat(), Rejected),
        TestFile::new("external_entity.svg", external_entity, Either),
        TestFile::new("half.jpg", &jpeg[..jpeg.len() / 2], Either),
        TestFile::new("huge_frame.jpg", with_largest_frame(&jpeg)?, Rejected),
        TestFile::new("bomb.gif", gif(u16::MAX, 1), Rejected),
        TestFile::new("huge_size.bmp", bmp(60_000, &[0; 64]), Rejected),
        TestFile::new("500_frames.gif", gif(64, 500), Accepted),
        TestFile::new("trailing_garbage.jpg", [&jpeg[..], &noise(1, 4096)].concat(), Accepted),
        TestFile::new("zip_polyglot.jpg", [&jpeg[..], &empty_zip].concat(), Accepted),
    ];
    // Only the orientations from 1 to 8 exist. Viewers ignore any other.
    for orientation in (1..=8).chain([99]) {
        let name = format!("orientation_{orientation}.jpg");
        files.push(TestFile::new(name, with_orientation(&jpeg, orientation), Accepted));
    }
    files.extend(png::crafted_files()?);
    Ok(files)
}

fn intact_files() -> io::Result<Vec<TestFile>> {
    let mut files = vec![
        TestFile::new("noise.png", png::noise_image(24, 18), Expected::Accepted),
        TestFile::new("frames.gif", gif(16, 8), Expected::Accepted),
        TestFile::new("noise.bmp", bmp(16, &noise(2, 3 * 16 * 16)), Expected::Accepted),
        TestFile::new(
            "raw.nef",
            std::fs::read(repository().join(RAW_FILE))?,
            Expected::Rejected,
        ),
    ];
    for path in SAMPLES {
        let name = path.rsplit('/').next().unwrap_or(path);
        files.push(TestFile::new(
            name,
            std::fs::read(repository().join(path))?,
            Expected::Accepted,
        ));
    }
    Ok(files)
}

/// The cuts are closer together near the start of the file, where the headers are.
fn truncated_copies(file: &TestFile) -> Vec<TestFile> {
    let truncate = |step: usize| {
        let length = file.bytes.len() * step.pow(2) / (TRUNCATIONS + 1).pow(2);
        TestFile::new(
            format!("first_{length}_bytes_of_{}", file.name),
            &file.bytes[..length],
            Expected::Either,
        )
    };
    (1..=TRUNCATIONS).map(truncate).collect()
}

/// Each copy has twice as many flipped bits as the previous one.
fn corrupted_copies(file: &TestFile) -> Vec<TestFile> {
    let corrupt = |step: usize| {
        let flips = 1 << step;
        let mut bytes = file.bytes.clone();
        for &[low, high, bit] in noise(step as u32, 3 * flips).as_chunks().0 {
            bytes[usize::from(u16::from_le_bytes([low, high])) % file.bytes.len()] ^= 1 << (bit % 8);
        }
        TestFile::new(
            format!("{flips}_flipped_bits_in_{}", file.name),
            bytes,
            Expected::Either,
        )
    };
    (0..CORRUPTIONS).map(corrupt).collect()
}

/// Returns pseudorandom bytes, from the linear congruential generator in Numerical Recipes.
fn noise(seed: u32, length: usize) -> Vec<u8> {
    let next = |state: &u32| Some(state.wrapping_mul(1_664_525).wrapping_add(1_013_904_223));
    let states = std::iter::successors(Some(seed), next).skip(2);
    states.map(|state| (state >> 24) as u8).take(length).collect()
}

/// Makes a baseline JPEG declare 65,535 x 65,535 pixels.
fn with_largest_frame(jpeg: &[u8]) -> io::Result<Vec<u8>> {
    let frame = memchr::memmem::find(jpeg, b"\xFF\xC0").ok_or(io::ErrorKind::InvalidData)?;
    let mut forged = jpeg.to_vec();
    // The size follows the marker, the length and the sample precision.
    forged[frame + 5..][..4].fill(0xFF);
    Ok(forged)
}

/// Inserts an Exif segment whose only tag is the orientation.
fn with_orientation(jpeg: &[u8], orientation: u8) -> Vec<u8> {
    let header = b"\xFF\xE1\0\x22Exif\0\0II*\0\x08\0\0\0";
    let directory = [1, 0, 0x12, 1, 3, 0, 1, 0, 0, 0, orientation, 0, 0, 0, 0, 0, 0, 0];
    [&jpeg[..2], header, &directory, &jpeg[2..]].concat()
}

/// Builds a GIF with a square canvas, on which each frame draws one more white pixel.
fn gif(side: u16, frame_count: u16) -> Vec<u8> {
    let white_and_black = b"\x80\x01\0\xFF\xFF\xFF\0\0\0";
    let one_pixel = b"\x01\0\x01\0\0\x02\x02D\x01\0";
    let mut file = [
        &b"GIF89a"[..],
        &side.to_le_bytes(),
        &side.to_le_bytes(),
        white_and_black,
    ]
    .concat();
    for frame in 0..frame_count {
        let [left, top] = [frame % side, frame / side].map(u16::to_le_bytes);
        file.extend([&b","[..], &left, &top, one_pixel].concat());
    }
    file.push(b';');
    file
}

/// Builds a square BMP with 24 bits per pixel.
fn bmp(side: u32, pixels: &[u8]) -> Vec<u8> {
    const HEADER_BYTES: u32 = 54;
    let file_header = [HEADER_BYTES + pixels.len() as u32, 0, HEADER_BYTES].map(u32::to_le_bytes);
    let planes_and_depth = 1 | 24 << 16;
    let info_header = [40, side, side, planes_and_depth, 0, 0, 0, 0, 0, 0].map(u32::to_le_bytes);
    [b"BM", file_header.as_flattened(), info_header.as_flattened(), pixels].concat()
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    #[test]
    fn names_are_unique() {
        let mut names = HashSet::new();
        for file in all_files().unwrap() {
            assert!(names.insert(file.name.clone()), "{}", file.name);
        }
    }
}
