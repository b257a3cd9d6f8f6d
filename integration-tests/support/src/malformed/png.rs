//! Writes PNG files chunk by chunk, including files that an encoder would refuse to write.

use std::io::{self, Write};

use flate2::write::ZlibEncoder;
use flate2::{Compression, Crc};

use super::Expected::{Accepted, Either, Rejected};
use super::{TestFile, noise};

pub(super) const SIGNATURE: &[u8] = b"\x89PNG\r\n\x1A\n";

const GRAY: u8 = 0;
const RGB: u8 = 2;
const PALETTE: u8 = 3;
const GRAY_ALPHA: u8 = 4;
const RGBA: u8 = 6;
/// Each color type, and its valid bit depths.
const DEPTHS: [(u8, &[u8]); 5] = [
    (GRAY, &[1, 2, 4, 8, 16]),
    (RGB, &[8, 16]),
    (PALETTE, &[1, 2, 4, 8]),
    (GRAY_ALPHA, &[8, 16]),
    (RGBA, &[8, 16]),
];
/// The passes of an interlaced image: the first column, the first row, and the distances between columns and rows.
const ADAM7: [[u32; 4]; 7] = [
    [0, 0, 8, 8],
    [4, 0, 8, 8],
    [0, 4, 4, 8],
    [2, 0, 4, 4],
    [0, 2, 2, 4],
    [1, 0, 2, 2],
    [0, 1, 1, 2],
];
const FILTER_COUNT: usize = 5;
/// The modulus of the Adler-32 checksum, which ends a zlib stream.
const ADLER_MODULUS: usize = 65_521;

#[derive(Clone, Copy)]
struct Header {
    width: u32,
    height: u32,
    depth: u8,
    color_type: u8,
    is_interlaced: bool,
}

impl Header {
    fn rgb(width: u32, height: u32) -> Self {
        Self {
            width,
            height,
            depth: 8,
            color_type: RGB,
            is_interlaced: false,
        }
    }

    /// Builds a file with this header and the given chunks.
    fn file(self, chunks: &[Vec<u8>]) -> Vec<u8> {
        let size = [self.width, self.height].map(u32::to_be_bytes);
        let layout = [self.depth, self.color_type, 0, 0, self.is_interlaced.into()];
        let header = chunk(b"IHDR", &[size.as_flattened(), &layout].concat());
        [SIGNATURE, &header, &chunks.concat(), &chunk(b"IEND", &[])].concat()
    }

    /// Returns a data chunk with random pixels, whose rows use each filter in turn.
    fn noise_chunk(self) -> Vec<u8> {
        let channels = match self.color_type {
            RGB => 3,
            GRAY_ALPHA => 2,
            RGBA => 4,
            _ => 1,
        };
        let passes = if self.is_interlaced {
            &ADAM7[..]
        } else {
            &[[0, 0, 1, 1]]
        };

        let mut rows = Vec::new();
        for &[left, top, column_step, row_step] in passes.iter().filter(|[left, ..]| *left < self.width) {
            let columns = (self.width - left).div_ceil(column_step);
            let row_bytes = (columns * channels * u32::from(self.depth)).div_ceil(8);
            for (index, y) in (top..self.height).step_by(row_step as usize).enumerate() {
                rows.push((index % FILTER_COUNT) as u8);
                rows.extend(noise(y, row_bytes as usize));
            }
        }
        chunk(b"IDAT", &compress(&rows))
    }
}

/// Returns a valid RGB image.
pub(super) fn noise_image(width: u32, height: u32) -> Vec<u8> {
    let header = Header::rgb(width, height);
    header.file(&[header.noise_chunk()])
}

/// Returns valid files with every combination of color type, bit depth and interlacing. The smaller sizes leave some
/// passes empty, and end their rows within a byte.
pub(super) fn variants() -> Vec<TestFile> {
    let mut files = Vec::new();
    for (color_type, depths) in DEPTHS {
        for &depth in depths {
            for (side, is_interlaced) in [1, 3, 9, 32].into_iter().flat_map(|side| [(side, false), (side, true)]) {
                let header = Header {
                    depth,
                    color_type,
                    is_interlaced,
                    ..Header::rgb(side, side)
                };
                let mut chunks = vec![header.noise_chunk()];
                if color_type == PALETTE {
                    chunks.insert(0, chunk(b"PLTE", &noise(0, 3 << depth)));
                }
                let name = format!("type_{color_type}_depth_{depth}_side_{side}_interlaced_{is_interlaced}.png");
                files.push(TestFile::new(name, header.file(&chunks), Accepted));
            }
        }
    }
    files
}

/// Returns bombs, files with invalid headers or chunks, and valid files with extreme sizes.
pub(super) fn crafted_files() -> io::Result<Vec<TestFile>> {
    let small = Header::rgb(8, 8);
    let with_header = |header: Header| header.file(&[small.noise_chunk()]);
    let with_chunk = |kind: &[u8; 4], content: &[u8]| small.file(&[chunk(kind, content), small.noise_chunk()]);

    let mut bad_checksum = with_header(small);
    let header_checksum_offset = 29;
    bad_checksum[header_checksum_offset] ^= 1;

    let huge = Header {
        depth: 1,
        color_type: GRAY,
        ..Header::rgb(30_000, 30_000)
    };
    let huge_row_bytes = 1 + 30_000 / 8;
    let pixel_bomb = huge.file(&[chunk(b"IDAT", &compress_zeros(100 * huge_row_bytes, 300)?)]);
    let text_bomb = [&b"Comment\0\0"[..], &compress_zeros(1 << 20, 64)?].concat();
    let profile_bomb = [&b"Profile\0\0"[..], &compress_zeros(1 << 20, 96)?].concat();
    let max_side = i32::MAX as u32;

    Ok(vec![
        TestFile::new("pixel_bomb.png", pixel_bomb, Rejected),
        TestFile::new("text_bomb.png", with_chunk(b"zTXt", &text_bomb), Either),
        TestFile::new("profile_bomb.png", with_chunk(b"iCCP", &profile_bomb), Either),
        TestFile::new("huge_size.png", with_header(Header::rgb(max_side, max_side)), Rejected),
        TestFile::new("zero_size.png", with_header(Header::rgb(0, 0)), Rejected),
        TestFile::new("bad_depth.png", with_header(Header { depth: 3, ..small }), Rejected),
        TestFile::new(
            "bad_color_type.png",
            with_header(Header { color_type: 9, ..small }),
            Rejected,
        ),
        TestFile::new(
            "no_palette.png",
            with_header(Header {
                color_type: PALETTE,
                ..small
            }),
            Either,
        ),
        TestFile::new("too_few_rows.png", with_header(Header::rgb(8, 800)), Either),
        TestFile::new("no_data.png", small.file(&[]), Rejected),
        TestFile::new("bad_checksum.png", bad_checksum, Either),
        TestFile::new("unknown_critical_chunk.png", with_chunk(b"OMMA", b"?"), Either),
        TestFile::new("unknown_optional_chunk.png", with_chunk(b"omMa", b"?"), Accepted),
        TestFile::new("transparent_color.png", with_chunk(b"tRNS", &[0; 6]), Accepted),
        TestFile::new("png_named.jpg", noise_image(160, 120), Accepted),
        TestFile::new("one_column.png", noise_image(1, 20_000), Accepted),
        TestFile::new("one_row.png", noise_image(20_000, 1), Accepted),
    ])
}

fn chunk(kind: &[u8; 4], content: &[u8]) -> Vec<u8> {
    let mut checksum = Crc::new();
    checksum.update(kind);
    checksum.update(content);
    [
        &(content.len() as u32).to_be_bytes(),
        kind,
        content,
        &checksum.sum().to_be_bytes(),
    ]
    .concat()
}

#[allow(clippy::expect_used, reason = "writing to a vector cannot fail")]
fn compress(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = ZlibEncoder::new(Vec::new(), Compression::fast());
    encoder
        .write_all(bytes)
        .and_then(|()| encoder.finish())
        .expect("the output is a vector")
}

/// Returns a zlib stream of `block_bytes * block_count` zeros. One compressed block is repeated, which is much faster
/// than compressing them all.
fn compress_zeros(block_bytes: usize, block_count: usize) -> io::Result<Vec<u8>> {
    let mut encoder = ZlibEncoder::new(Vec::new(), Compression::best());
    encoder.write_all(&vec![0; block_bytes])?;
    // Flushing ends the block at a byte boundary.
    encoder.flush()?;
    let (header, block) = encoder.get_ref().split_at(2);

    let empty_final_block = [1, 0, 0, 0xFF, 0xFF];
    let checksum = ((block_bytes * block_count % ADLER_MODULUS) as u32) << 16 | 1;
    Ok([
        header,
        &block.repeat(block_count),
        &empty_final_block,
        &checksum.to_be_bytes(),
    ]
    .concat())
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use super::*;

    #[test]
    fn repeated_blocks_form_a_valid_stream() {
        let mut zeros = Vec::new();
        let stream = compress_zeros(50_000, 3).unwrap();
        flate2::read::ZlibDecoder::new(&stream[..])
            .read_to_end(&mut zeros)
            .unwrap();
        assert!(zeros == [0; 150_000]);
    }
}
