//! Reads the size of a GIF's first frame, which may exceed the logical screen size in the file header, and detects
//! animations (GIF89a, sections 20 and 24).

/// The length of the signature and the logical screen descriptor, which precede the global color table.
const HEADER_BYTES: usize = 13;
const EXTENSION_INTRODUCER: u8 = 0x21;
const IMAGE_SEPARATOR: u8 = 0x2C;

/// Returns the width and height of the first frame, and the bytes after its image separator.
///
/// Returns `None` if there is no frame, or if invalid data precedes it.
pub(crate) fn first_frame(gif: &[u8]) -> Option<((u32, u32), &[u8])> {
    let (header, rest) = gif.split_at_checked(HEADER_BYTES)?;
    let screen_flags = header[10];
    let frame = next_frame(rest.get(color_table_bytes(screen_flags)..)?)?;

    // The image descriptor starts with the left, top, width and height of the frame, in two bytes each.
    let &[width_low, width_high, height_low, height_high] = frame.get(4..8)? else {
        return None;
    };
    let width = u16::from_le_bytes([width_low, width_high]);
    let height = u16::from_le_bytes([height_low, height_high]);
    Some(((width.into(), height.into()), frame))
}

/// Whether another frame follows `frame`, which starts just after its image separator.
pub(crate) fn has_next_frame(frame: &[u8]) -> bool {
    let find_next_frame = || {
        // The pixel data follows the position and size (8 bytes), the flags (1 byte), the optional local color table,
        // and the LZW code size (1 byte).
        let flags = *frame.get(8)?;
        let data = frame.get(8 + 1 + color_table_bytes(flags) + 1..)?;
        next_frame(skip_sub_blocks(data)?)
    };
    find_next_frame().is_some()
}

/// Returns the length of the color table that `flags` declares. Each color takes three bytes.
fn color_table_bytes(flags: u8) -> usize {
    let has_color_table = flags & 0x80 != 0;
    let color_count: usize = 1 << ((flags & 0b111) + 1);
    if has_color_table { 3 * color_count } else { 0 }
}

/// Skips extensions, and returns the bytes after the next image separator.
fn next_frame(mut rest: &[u8]) -> Option<&[u8]> {
    loop {
        let (kind, after) = rest.split_first()?;
        rest = match *kind {
            // An extension consists of a one-byte label, followed by sub-blocks.
            EXTENSION_INTRODUCER => skip_sub_blocks(after.get(1..)?)?,
            IMAGE_SEPARATOR => return Some(after),
            _ => return None,
        }
    }
}

/// Returns the bytes after a sequence of sub-blocks, which an empty sub-block terminates.
fn skip_sub_blocks(mut rest: &[u8]) -> Option<&[u8]> {
    loop {
        let (size, after) = rest.split_first()?;
        rest = after.get(usize::from(*size)..)?;
        if *size == 0 {
            return Some(rest);
        }
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// A GIF whose frame declares the size `frame` and has no pixels.
    pub(crate) fn gif(screen: (u16, u16), frame: (u16, u16), extensions: &[&[u8]]) -> Vec<u8> {
        let mut gif = [
            &b"GIF89a"[..],
            &screen.0.to_le_bytes(),
            &screen.1.to_le_bytes(),
            &[0x80, 0, 0],
        ]
        .concat();
        // The global color table that the flag 0x80 declares: black and white.
        gif.extend([0, 0, 0, 255, 255, 255]);
        gif.extend(extensions.concat());
        gif.push(IMAGE_SEPARATOR);
        gif.extend([[0, 0], [0, 0], frame.0.to_le_bytes(), frame.1.to_le_bytes()].concat());
        // The frame's flags, the LZW code size, a sub-block of two bytes, an empty sub-block, and the trailer (0x3B).
        gif.extend([0, 2, 2, 0x4C, 0x01, 0, 0x3B]);
        gif
    }

    #[test]
    fn finds_the_frame_after_tables_and_extensions() {
        let control = [EXTENSION_INTRODUCER, 0xF9, 4, 0, 0, 0, 0, 0];
        let comment = [
            &[
                EXTENSION_INTRODUCER,
                0xFE,
                2,
                IMAGE_SEPARATOR,
                IMAGE_SEPARATOR,
                1,
                IMAGE_SEPARATOR,
                0,
            ][..],
            &[EXTENSION_INTRODUCER, 0xFE, 0],
        ]
        .concat();
        for extensions in [&[][..], &[&control[..]], &[&comment, &control]] {
            let gif = gif((1, 1), (300, 200), extensions);
            assert_eq!(first_frame(&gif).unwrap().0, (300, 200));
            let descriptor_end = gif.len() - 7;
            for end in 0..gif.len() {
                assert_eq!(first_frame(&gif[..end]).is_some(), end >= descriptor_end, "{end}");
            }
        }
        // A complete frame of 1 x 1 pixels, with a local color table of two colors.
        let frame = [
            IMAGE_SEPARATOR,
            0,
            0,
            0,
            0,
            1,
            0,
            1,
            0,
            0x80,
            0,
            0,
            0,
            1,
            1,
            1,
            2,
            1,
            0,
            0,
        ];
        let two_frames = gif((1, 1), (300, 200), &[&frame]);
        // The second frame begins at byte 39, so cutting the file there leaves a still image.
        let is_animated = |gif: &[u8]| has_next_frame(first_frame(gif).unwrap().1);
        assert!(
            is_animated(&two_frames) && !is_animated(&two_frames[..39]) && !is_animated(&gif((1, 1), (300, 200), &[]))
        );
        let trailer_first = gif((1, 1), (300, 200), &[&[0x3B]]);
        assert_eq!(first_frame(&trailer_first), None);
    }
}
