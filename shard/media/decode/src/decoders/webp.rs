//! Decodes WebP (RFC 9649), and reads the sizes of its frames from their bitstream headers.
//!
//! A file declares sizes both for its canvas and for each frame. The `image` crate decompresses a whole lossy frame
//! before it compares the two, so a canvas of one pixel could hide a frame of 16,383 x 16,383 pixels.

mod decoder;
mod libwebp;

pub(crate) use decoder::WebPDecoder;

/// The length of the file header: `RIFF`, the size, and `WEBP`.
const HEADER_BYTES: usize = 12;
/// The length of an animation frame's header: position, size and duration. The frame's chunks follow.
const FRAME_HEADER_BYTES: usize = 16;

/// A chunk's type, and the rest of the file from its content on. The content is not cut off at the declared size,
/// because the decoder does not always stop there.
type RiffChunk<'a> = ([u8; 4], &'a [u8]);

fn chunks(mut rest: &[u8]) -> impl Iterator<Item = RiffChunk<'_>> {
    std::iter::from_fn(move || {
        let (kind, after_kind) = rest.split_first_chunk::<4>()?;
        let (size, content) = after_kind.split_first_chunk::<4>()?;
        let size = usize::try_from(u32::from_le_bytes(*size)).ok()?;
        // Chunks are padded to an even size.
        rest = content.get(size.saturating_add(size % 2)..).unwrap_or_default();
        Some((*kind, content))
    })
}

/// Returns the size of a VP8 frame. The width and height follow the frame tag and the start code. Each has 14 bits, and
/// two scaling bits above them.
fn lossy_size(content: &[u8]) -> Option<(u32, u32)> {
    let &[width_low, width_high, height_low, height_high] = content.get(6..10)? else {
        return None;
    };
    let side = |bytes| u32::from(u16::from_le_bytes(bytes) & 0x3FFF);
    Some((side([width_low, width_high]), side([height_low, height_high])))
}

/// Returns the size of a VP8L frame. The signature is followed by the width and the height, each minus one, in 14 bits.
fn lossless_size(content: &[u8]) -> Option<(u32, u32)> {
    let bits = u32::from_le_bytes(content.get(1..5)?.try_into().ok()?);
    Some(((bits & 0x3FFF) + 1, (bits >> 14 & 0x3FFF) + 1))
}

fn frame_size((kind, content): RiffChunk<'_>) -> Option<(u32, u32)> {
    match &kind {
        b"VP8 " => lossy_size(content),
        b"VP8L" => lossless_size(content),
        _ => None,
    }
}

/// Returns the size of an animation frame. If its first chunk is the alpha channel, the decoder reads the second one as
/// a lossy frame, whatever its type.
fn animated_frame_size(content: &[u8]) -> Option<(u32, u32)> {
    let mut frame_chunks = chunks(content.get(FRAME_HEADER_BYTES..)?);
    let first = frame_chunks.next()?;
    if &first.0 == b"ALPH" {
        lossy_size(frame_chunks.next()?.1)
    } else {
        frame_size(first)
    }
}

/// Returns the size of a frame that is larger than `canvas`, if there is one.
///
/// This checks the frame of a still image, and the first `max_frames` frames of an animation.
pub(crate) fn find_oversized_frame(webp: &[u8], canvas: (u32, u32), max_frames: usize) -> Option<(u32, u32)> {
    let body = webp.get(HEADER_BYTES..).unwrap_or_default();
    let still_sizes = chunks(body).filter_map(frame_size);
    let animated_sizes = chunks(body)
        .filter(|(kind, _)| kind == b"ANMF")
        .take(max_frames)
        .filter_map(|(_, content)| animated_frame_size(content));

    still_sizes
        .chain(animated_sizes)
        .find(|(width, height)| *width > canvas.0 || *height > canvas.1)
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    fn chunk(kind: &[u8; 4], content: &[u8]) -> Vec<u8> {
        let padding = vec![0; content.len() % 2];
        [&kind[..], &(content.len() as u32).to_le_bytes(), content, &padding].concat()
    }

    fn vp8(width: u16, height: u16) -> Vec<u8> {
        [
            &[0x10, 0, 0, 0x9D, 0x01, 0x2A][..],
            &width.to_le_bytes(),
            &height.to_le_bytes(),
            &[0; 20],
        ]
        .concat()
    }

    fn vp8l(width: u32, height: u32) -> Vec<u8> {
        [&[0x2F][..], &((width - 1) | (height - 1) << 14).to_le_bytes(), &[0; 20]].concat()
    }

    fn file(canvas: (u32, u32), animated: bool, frame_chunks: &[Vec<u8>]) -> Vec<u8> {
        let side = |n: u32| (n - 1).to_le_bytes()[..3].to_vec();
        let flags = [if animated { 2 } else { 0 }, 0, 0, 0];
        let extended = chunk(b"VP8X", &[&flags[..], &side(canvas.0), &side(canvas.1)].concat());
        let body = [b"WEBP".to_vec(), extended, frame_chunks.concat()].concat();
        [b"RIFF".to_vec(), (body.len() as u32).to_le_bytes().to_vec(), body].concat()
    }

    /// Returns decompression bombs: files with a canvas of one pixel and a frame of 16,383 x 16,383.
    pub(crate) fn bombs() -> Vec<Vec<u8>> {
        let large = chunk(b"VP8 ", &vp8(16383, 16383));
        let anim = chunk(b"ANIM", &[0; 6]);
        let animation_frame =
            |frame_chunks: &[Vec<u8>]| chunk(b"ANMF", &[vec![0; FRAME_HEADER_BYTES], frame_chunks.concat()].concat());
        let alpha = chunk(b"ALPH", &[0, 0]);
        let mislabeled = chunk(b"XXXX", &vp8(16383, 16383));
        vec![
            file((1, 1), false, std::slice::from_ref(&large)),
            file((1, 1), false, &[chunk(b"ICCP", &[7; 3]), large.clone()]),
            file(
                (1, 1),
                true,
                &[anim.clone(), animation_frame(std::slice::from_ref(&large))],
            ),
            file((1, 1), true, &[anim.clone(), animation_frame(&[alpha.clone(), large])]),
            file((1, 1), true, &[anim, animation_frame(&[alpha, mislabeled])]),
        ]
    }

    #[test]
    fn finds_oversized_frames() {
        for (i, bomb) in bombs().iter().enumerate() {
            assert_eq!(find_oversized_frame(bomb, (1, 1), 1), Some((16383, 16383)), "{i}");
            assert_eq!(
                find_oversized_frame(bomb, (16383, 16382), 1),
                Some((16383, 16383)),
                "{i}"
            );
            assert_eq!(find_oversized_frame(bomb, (16383, 16383), 1), None, "{i}");
        }
        let animation_frame = |side| {
            chunk(
                b"ANMF",
                &[vec![0; FRAME_HEADER_BYTES], chunk(b"VP8 ", &vp8(side, 1))].concat(),
            )
        };
        let second_is_oversized = file((9, 9), true, &[animation_frame(9), animation_frame(10)]);
        assert_eq!(
            (
                find_oversized_frame(&second_is_oversized, (9, 9), 1),
                find_oversized_frame(&second_is_oversized, (9, 9), 2)
            ),
            (None, Some((10, 1)))
        );
        // The bits above the size only scale the image when it is shown.
        let scaled = file((40, 30), false, &[chunk(b"VP8 ", &vp8(40 | 0x4000, 30 | 0xC000))]);
        assert_eq!(find_oversized_frame(&scaled, (40, 30), 1), None);
        let lossless = file((40, 30), false, &[chunk(b"VP8L", &vp8l(41, 30))]);
        assert_eq!(
            (
                find_oversized_frame(&lossless, (40, 30), 1),
                find_oversized_frame(&lossless, (41, 30), 1)
            ),
            (Some((41, 30)), None)
        );
    }

    #[test]
    fn truncated_files_end_the_search() {
        for bomb in bombs() {
            for end in 0..bomb.len() {
                let found = find_oversized_frame(&bomb[..end], (1, 1), 1);
                assert!(found.is_none_or(|size| size == (16383, 16383)), "{end}");
            }
        }
        let oversized_chunk = [&[0; HEADER_BYTES][..], b"VP8X", &u32::MAX.to_le_bytes(), &[0; 40]].concat();
        assert_eq!(find_oversized_frame(&oversized_chunk, (1, 1), 1), None);
    }
}
