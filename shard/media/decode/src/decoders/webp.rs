//! Reads the size of a WebP's frames from their own headers. RFC 9649.
//!
//! A file declares its size twice: for its canvas and for each frame. The decoder decompresses a whole lossy frame
//! before it compares the two, so a canvas of one pixel could hide a frame of 16,383 x 16,383.

/// Bytes of the file header: `RIFF`, the size, `WEBP`.
const HEADER_BYTES: usize = 12;
/// Bytes of an animation frame's header: position, size and duration. The frame's chunks follow.
const FRAME_HEADER_BYTES: usize = 16;

/// A chunk's type, and all bytes from its content on: the decoder does not always stop at the chunk's end.
type RiffChunk<'a> = ([u8; 4], &'a [u8]);

fn chunks(mut rest: &[u8]) -> impl Iterator<Item = RiffChunk<'_>> {
    std::iter::from_fn(move || {
        let (kind, sized) = rest.split_first_chunk::<4>()?;
        let (size, content) = sized.split_first_chunk::<4>()?;
        let size = usize::try_from(u32::from_le_bytes(*size)).ok()?;
        rest = content.get(size.saturating_add(size % 2)..).unwrap_or_default();
        Some((*kind, content))
    })
}

/// Size of a lossy frame: two numbers of 14 bits behind the tag and the start code. The bits above them are for
/// scaling.
fn lossy_size(content: &[u8]) -> Option<(u32, u32)> {
    let &[a, b, c, d] = content.get(6..10)? else {
        return None;
    };
    let side = |bytes| u32::from(u16::from_le_bytes(bytes) & 0x3FFF);
    Some((side([a, b]), side([c, d])))
}

/// Size of a lossless frame: two numbers of 14 bits behind the signature, each one less than the side.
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

/// Size of an animation frame. If its first chunk is transparency, the decoder reads the next one as lossy, whatever
/// its type.
fn animated_frame_size(content: &[u8]) -> Option<(u32, u32)> {
    let mut parts = chunks(content.get(FRAME_HEADER_BYTES..)?);
    let first = parts.next()?;
    if &first.0 == b"ALPH" {
        lossy_size(parts.next()?.1)
    } else {
        frame_size(first)
    }
}

/// Size of a frame that exceeds `canvas`: the picture's own, or one of the first `frames` of an animation.
pub(crate) fn oversized_frame(webp: &[u8], canvas: (u32, u32), frames: usize) -> Option<(u32, u32)> {
    let all = || chunks(webp.get(HEADER_BYTES..).unwrap_or_default());
    let animated = all().filter(|(kind, _)| kind == b"ANMF").take(frames);
    let mut sizes = all()
        .filter_map(frame_size)
        .chain(animated.filter_map(|(_, content)| animated_frame_size(content)));
    sizes.find(|(width, height)| *width > canvas.0 || *height > canvas.1)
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

    fn file(canvas: (u32, u32), animated: bool, parts: &[Vec<u8>]) -> Vec<u8> {
        let side = |n: u32| (n - 1).to_le_bytes()[..3].to_vec();
        let flags = [if animated { 2 } else { 0 }, 0, 0, 0];
        let extended = chunk(b"VP8X", &[&flags[..], &side(canvas.0), &side(canvas.1)].concat());
        let body = [b"WEBP".to_vec(), extended, parts.concat()].concat();
        [b"RIFF".to_vec(), (body.len() as u32).to_le_bytes().to_vec(), body].concat()
    }

    /// Files with a canvas of one pixel and a frame of 16,383 x 16,383.
    pub(crate) fn bombs() -> Vec<Vec<u8>> {
        let large = chunk(b"VP8 ", &vp8(16383, 16383));
        let anim = chunk(b"ANIM", &[0; 6]);
        let part = |parts: &[Vec<u8>]| chunk(b"ANMF", &[vec![0; FRAME_HEADER_BYTES], parts.concat()].concat());
        let alpha = chunk(b"ALPH", &[0, 0]);
        let odd = chunk(b"XXXX", &vp8(16383, 16383));
        vec![
            file((1, 1), false, std::slice::from_ref(&large)),
            file((1, 1), false, &[chunk(b"ICCP", &[7; 3]), large.clone()]),
            file((1, 1), true, &[anim.clone(), part(std::slice::from_ref(&large))]),
            file((1, 1), true, &[anim.clone(), part(&[alpha.clone(), large])]),
            file((1, 1), true, &[anim, part(&[alpha, odd])]),
        ]
    }

    #[test]
    fn finds_oversized_frames() {
        for (i, bomb) in bombs().iter().enumerate() {
            assert_eq!(oversized_frame(bomb, (1, 1), 1), Some((16383, 16383)), "{i}");
            assert_eq!(oversized_frame(bomb, (16383, 16382), 1), Some((16383, 16383)), "{i}");
            assert_eq!(oversized_frame(bomb, (16383, 16383), 1), None, "{i}");
        }
        let part = |side| {
            chunk(
                b"ANMF",
                &[vec![0; FRAME_HEADER_BYTES], chunk(b"VP8 ", &vp8(side, 1))].concat(),
            )
        };
        let second = file((9, 9), true, &[part(9), part(10)]);
        assert_eq!(
            (oversized_frame(&second, (9, 9), 1), oversized_frame(&second, (9, 9), 2)),
            (None, Some((10, 1)))
        );
        // The bits above the size only scale the picture when it is shown.
        let scaled = file((40, 30), false, &[chunk(b"VP8 ", &vp8(40 | 0x4000, 30 | 0xC000))]);
        assert_eq!(oversized_frame(&scaled, (40, 30), 1), None);
        let lossless = file((40, 30), false, &[chunk(b"VP8L", &vp8l(41, 30))]);
        assert_eq!(
            (
                oversized_frame(&lossless, (40, 30), 1),
                oversized_frame(&lossless, (41, 30), 1)
            ),
            (Some((41, 30)), None)
        );
    }

    #[test]
    fn truncated_files_end_the_search() {
        for bomb in bombs() {
            for end in 0..bomb.len() {
                let found = oversized_frame(&bomb[..end], (1, 1), 1);
                assert!(found.is_none_or(|size| size == (16383, 16383)), "{end}");
            }
        }
        let endless = [&[0; HEADER_BYTES][..], b"VP8X", &u32::MAX.to_le_bytes(), &[0; 40]].concat();
        assert_eq!(oversized_frame(&endless, (1, 1), 1), None);
    }
}
