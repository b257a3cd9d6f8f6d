//! Removes the chunks of a PNG that its decoder would inflate to any size: texts and colour profiles. W3C PNG, 5.3.

use std::borrow::Cow;
use std::io::Read;

use crate::colours::MAX_PROFILE_BYTES;

/// Bytes of the signature, before the first chunk.
pub(crate) const SIGNATURE_BYTES: usize = 8;
/// Bytes of a chunk beside its data: length, type and checksum.
pub(crate) const CHUNK_OVERHEAD: usize = 12;
/// The final chunk, which some programs omit. It has no data, so its checksum is always the same.
const FINAL_CHUNK: &[u8] = b"\0\0\0\0IEND\xAE\x42\x60\x82";
const UNWANTED: [&[u8]; 4] = [b"iCCP", b"zTXt", b"iTXt", b"tEXt"];

/// Type and size of the first chunk in `bytes`, with its length and checksum; `None` if it is cut off.
fn chunk(bytes: &[u8]) -> Option<(&[u8], usize)> {
    let length = u32::from_be_bytes(bytes.get(..4)?.try_into().ok()?);
    let size = usize::try_from(length).ok()?.checked_add(CHUNK_OVERHEAD)?;
    (size <= bytes.len()).then_some((bytes.get(4..8)?, size))
}

/// The types and the data of all chunks that are whole.
pub(crate) fn chunks(png: &[u8]) -> impl Iterator<Item = (&[u8], &[u8])> {
    let mut rest = png.get(SIGNATURE_BYTES..).unwrap_or_default();
    std::iter::from_fn(move || {
        let (kind, size) = chunk(rest)?;
        Some((kind, &rest.split_off(..size)?[8..size - 4]))
    })
}

/// The colour profile in the data of its chunk. `None` if it is damaged or too large.
pub(crate) fn inflate(chunk: &[u8]) -> Option<Vec<u8>> {
    // The name ends with a zero. The compression method follows, of which there is only one.
    let packed = chunk.get(chunk.iter().position(|&byte| byte == 0)? + 2..)?;
    let mut profile = Vec::new();
    flate2::read::ZlibDecoder::new(packed)
        .take(MAX_PROFILE_BYTES as u64 + 1)
        .read_to_end(&mut profile)
        .ok()?;
    (profile.len() <= MAX_PROFILE_BYTES).then_some(profile)
}

/// Whether `rest` consists of complete chunks without a final one.
fn lacks_end(mut rest: &[u8]) -> bool {
    while let Some((kind, size)) = chunk(rest) {
        if kind == b"IEND" {
            return false;
        }
        rest = &rest[size..];
    }
    rest.is_empty()
}

/// Returns `png` without the unwanted chunks before its pixels, and with a final chunk; borrows it if nothing changes.
/// Invalid chunks stay, for the decoder to refuse. Also returns the data of the first colour profile.
pub(crate) fn without_metadata(png: &[u8]) -> (Cow<'_, [u8]>, Option<&[u8]>) {
    let mut rest = png.get(SIGNATURE_BYTES..).unwrap_or_default();
    let (mut kept, mut profile) = (None::<Vec<u8>>, None);
    while let Some((kind, size)) = chunk(rest)
        && kind != b"IDAT"
    {
        let (whole, next) = rest.split_at(size);
        if UNWANTED.contains(&kind) {
            kept.get_or_insert_with(|| png[..png.len() - rest.len()].to_vec());
        } else if let Some(kept) = &mut kept {
            kept.extend_from_slice(whole);
        }
        if kind == b"iCCP" && profile.is_none() {
            profile = Some(&whole[8..size - 4]);
        }
        rest = next;
    }
    let end: &[u8] = if !rest.is_empty() && lacks_end(rest) {
        FINAL_CHUNK
    } else {
        b""
    };
    let start: &[u8] = match &kept {
        None if end.is_empty() => return (Cow::Borrowed(png), profile),
        None => &png[..png.len() - rest.len()],
        Some(kept) => kept,
    };
    (Cow::Owned([start, rest, end].concat()), profile)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn made_of(kinds: &[&[u8; 4]]) -> Vec<u8> {
        let chunk = |kind: &&[u8; 4]| [&3u32.to_be_bytes()[..], &kind[..], b"xyz", &[0; 4]].concat();
        [b"\x89PNG\r\n\x1a\n".to_vec(), kinds.iter().flat_map(chunk).collect()].concat()
    }

    #[test]
    fn only_texts_and_profiles_before_the_pixels_are_removed() {
        let plain = made_of(&[b"IHDR", b"eXIf", b"PLTE", b"IDAT", b"IEND"]);
        assert!(matches!(without_metadata(&plain).0, Cow::Borrowed(same) if same == plain));
        let full = made_of(&[
            b"IHDR", b"iCCP", b"eXIf", b"zTXt", b"PLTE", b"tEXt", b"iTXt", b"IDAT", b"IEND",
        ]);
        assert_eq!(without_metadata(&full).0, plain);
        let after = made_of(&[b"IHDR", b"IDAT", b"zTXt", b"IEND"]);
        assert_eq!(without_metadata(&after).0, after);
    }

    #[test]
    fn a_missing_final_chunk_is_added() {
        let whole = made_of(&[b"IHDR", b"tEXt", b"IDAT", b"IDAT"]);
        assert_eq!(
            without_metadata(&whole).0,
            [&made_of(&[b"IHDR", b"IDAT", b"IDAT"]), FINAL_CHUNK].concat()
        );
        assert_eq!(
            without_metadata(&whole[..whole.len() - 1]).0.len(),
            whole.len() - 1 - 15,
            "the last chunk is cut off"
        );
    }

    #[test]
    fn invalid_chunks_stay() {
        let whole = made_of(&[b"IHDR", b"tEXt", b"PLTE"]);
        for end in 0..whole.len() {
            let cut = &whole[..end];
            // The second chunk is 15 bytes from byte 23 on.
            let expected = if end < 38 {
                cut.to_vec()
            } else {
                [&cut[..23], &cut[38..]].concat()
            };
            assert_eq!(without_metadata(cut).0, expected, "{end}");
        }
        let endless = [&whole[..8], &u32::MAX.to_be_bytes(), b"tEXt"].concat();
        assert_eq!(without_metadata(&endless).0, endless);
    }
}
