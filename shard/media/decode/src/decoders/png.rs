//! Parses PNG chunks, and strips the text and ICC profile chunks that the decoder would inflate without any limit on
//! their size (W3C PNG, section 5.3).

use std::borrow::Cow;
use std::io::Read;

use crate::color::MAX_PROFILE_BYTES;

/// The length of the signature that precedes the first chunk.
pub(crate) const SIGNATURE_BYTES: usize = 8;
/// The bytes that a chunk has in addition to its data: the length, the type and the checksum.
pub(crate) const CHUNK_OVERHEAD: usize = 12;
/// The final chunk, which some programs omit. It has no data, so its checksum is always the same.
const FINAL_CHUNK: &[u8] = b"\0\0\0\0IEND\xAE\x42\x60\x82";
const STRIPPED_CHUNKS: [&[u8]; 4] = [b"iCCP", b"zTXt", b"iTXt", b"tEXt"];

/// Returns the type and the total size of the first chunk in `bytes`, or `None` if it is truncated.
fn peek_chunk(bytes: &[u8]) -> Option<(&[u8], usize)> {
    let length = u32::from_be_bytes(bytes.get(..4)?.try_into().ok()?);
    let size = usize::try_from(length).ok()?.checked_add(CHUNK_OVERHEAD)?;
    (size <= bytes.len()).then_some((bytes.get(4..8)?, size))
}

/// Returns the data of a complete chunk, which lies between its length and type (8 bytes) and its checksum (4 bytes).
fn chunk_data(chunk: &[u8]) -> &[u8] {
    &chunk[8..chunk.len() - 4]
}

/// Iterates over the type and the data of each complete chunk.
pub(crate) fn chunks(png: &[u8]) -> impl Iterator<Item = (&[u8], &[u8])> {
    let mut rest = png.get(SIGNATURE_BYTES..).unwrap_or_default();
    std::iter::from_fn(move || {
        let (kind, size) = peek_chunk(rest)?;
        let chunk = rest.split_off(..size)?;
        Some((kind, chunk_data(chunk)))
    })
}

/// Decompresses the ICC profile in the data of an `iCCP` chunk. Returns `None` if it is damaged or too large.
pub(crate) fn inflate_profile(chunk: &[u8]) -> Option<Vec<u8>> {
    // Skip the NUL-terminated profile name and the compression method, which is always zlib.
    let compressed = chunk.get(chunk.iter().position(|&byte| byte == 0)? + 2..)?;
    let mut profile = Vec::new();
    flate2::read::ZlibDecoder::new(compressed)
        .take(MAX_PROFILE_BYTES as u64 + 1)
        .read_to_end(&mut profile)
        .ok()?;
    (profile.len() <= MAX_PROFILE_BYTES).then_some(profile)
}

/// Whether `rest` consists only of complete chunks, none of which is the final `IEND` chunk.
fn lacks_final_chunk(mut rest: &[u8]) -> bool {
    while let Some((kind, size)) = peek_chunk(rest) {
        if kind == b"IEND" {
            return false;
        }
        rest = &rest[size..];
    }
    rest.is_empty()
}

/// Removes the [`STRIPPED_CHUNKS`] that precede the pixels, and appends the final chunk if it is missing.
///
/// Returns the resulting file, which is borrowed if nothing changed, and the data of the first `iCCP` chunk. Invalid
/// chunks are kept, so that the decoder rejects them.
pub(crate) fn without_metadata(png: &[u8]) -> (Cow<'_, [u8]>, Option<&[u8]>) {
    let mut rest = png.get(SIGNATURE_BYTES..).unwrap_or_default();
    // A copy of the chunks that are kept. It is only made once a chunk has to be removed.
    let mut retained_bytes: Option<Vec<u8>> = None;
    let mut profile = None;

    while let Some((kind, size)) = peek_chunk(rest)
        && kind != b"IDAT"
    {
        let (chunk, next) = rest.split_at(size);
        if STRIPPED_CHUNKS.contains(&kind) {
            retained_bytes.get_or_insert_with(|| png[..png.len() - rest.len()].to_vec());
        } else if let Some(retained_bytes) = &mut retained_bytes {
            retained_bytes.extend_from_slice(chunk);
        }
        if kind == b"iCCP" && profile.is_none() {
            profile = Some(chunk_data(chunk));
        }
        rest = next;
    }

    let needs_final_chunk = !rest.is_empty() && lacks_final_chunk(rest);
    if retained_bytes.is_none() && !needs_final_chunk {
        return (Cow::Borrowed(png), profile);
    }

    let start = retained_bytes.as_deref().unwrap_or(&png[..png.len() - rest.len()]);
    let end: &[u8] = if needs_final_chunk { FINAL_CHUNK } else { b"" };
    (Cow::Owned([start, rest, end].concat()), profile)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn png_with_chunks(kinds: &[&[u8; 4]]) -> Vec<u8> {
        let chunk = |kind: &&[u8; 4]| [&3u32.to_be_bytes()[..], &kind[..], b"xyz", &[0; 4]].concat();
        [b"\x89PNG\r\n\x1a\n".to_vec(), kinds.iter().flat_map(chunk).collect()].concat()
    }

    #[test]
    fn only_texts_and_profiles_before_the_pixels_are_removed() {
        let plain = png_with_chunks(&[b"IHDR", b"eXIf", b"PLTE", b"IDAT", b"IEND"]);
        assert!(matches!(without_metadata(&plain).0, Cow::Borrowed(same) if same == plain));
        let full = png_with_chunks(&[
            b"IHDR", b"iCCP", b"eXIf", b"zTXt", b"PLTE", b"tEXt", b"iTXt", b"IDAT", b"IEND",
        ]);
        assert_eq!(without_metadata(&full).0, plain);
        let after = png_with_chunks(&[b"IHDR", b"IDAT", b"zTXt", b"IEND"]);
        assert_eq!(without_metadata(&after).0, after);
    }

    #[test]
    fn a_missing_final_chunk_is_added() {
        let whole = png_with_chunks(&[b"IHDR", b"tEXt", b"IDAT", b"IDAT"]);
        assert_eq!(
            without_metadata(&whole).0,
            [&png_with_chunks(&[b"IHDR", b"IDAT", b"IDAT"]), FINAL_CHUNK].concat()
        );
        assert_eq!(
            without_metadata(&whole[..whole.len() - 1]).0.len(),
            // One byte was cut off, and the 15-byte `tEXt` chunk is removed. No final chunk is added.
            whole.len() - 1 - 15,
            "the last chunk is cut off"
        );
    }

    #[test]
    fn invalid_chunks_are_kept() {
        let whole = png_with_chunks(&[b"IHDR", b"tEXt", b"PLTE"]);
        for end in 0..whole.len() {
            let truncated = &whole[..end];
            // The `tEXt` chunk occupies the bytes 23..38. It is only removed if it is complete.
            let expected = if end < 38 {
                truncated.to_vec()
            } else {
                [&truncated[..23], &truncated[38..]].concat()
            };
            assert_eq!(without_metadata(truncated).0, expected, "{end}");
        }
        let oversized = [&whole[..8], &u32::MAX.to_be_bytes(), b"tEXt"].concat();
        assert_eq!(without_metadata(&oversized).0, oversized);
    }
}
