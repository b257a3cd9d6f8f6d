//! Reads the size of a GIF's first frame, which may exceed the screen size in the file header. GIF89a, 20 and 24.

/// Bytes of the signature and the screen descriptor, before the colour table.
const HEADER_BYTES: usize = 13;
const EXTENSION: u8 = 0x21;
const IMAGE: u8 = 0x2C;

/// Width and height of the first frame, and what follows its marker. `None` if there is none, or invalid data before.
pub(crate) fn first_frame(gif: &[u8]) -> Option<((u32, u32), &[u8])> {
    let (header, rest) = gif.split_at_checked(HEADER_BYTES)?;
    let frame = next_frame(rest.get(colour_table_bytes(header[10])..)?)?;
    let &[a, b, c, d] = frame.get(4..8)? else { return None };
    Some((
        (u16::from_le_bytes([a, b]).into(), u16::from_le_bytes([c, d]).into()),
        frame,
    ))
}

/// Whether another frame follows `frame`, which begins behind its marker.
pub(crate) fn has_next_frame(frame: &[u8]) -> bool {
    let next = || {
        // Position and size, flags, an optional colour table, the code size.
        let data = frame.get(10 + colour_table_bytes(*frame.get(8)?)..)?;
        next_frame(skip_sub_blocks(data)?)
    };
    next().is_some()
}

/// Bytes of the colour table that `flags` declare: three per colour.
fn colour_table_bytes(flags: u8) -> usize {
    if flags & 0x80 != 0 { 3 << ((flags & 7) + 1) } else { 0 }
}

/// The next frame, from behind its marker on.
fn next_frame(mut rest: &[u8]) -> Option<&[u8]> {
    loop {
        let (kind, after) = rest.split_first()?;
        rest = match *kind {
            EXTENSION => skip_sub_blocks(after.get(1..)?)?,
            IMAGE => return Some(after),
            _ => return None,
        }
    }
}

/// The data behind a sequence of sub-blocks, which ends with an empty one.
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
        gif.extend([0, 0, 0, 255, 255, 255]);
        gif.extend(extensions.concat());
        gif.push(IMAGE);
        gif.extend([[0, 0], [0, 0], frame.0.to_le_bytes(), frame.1.to_le_bytes()].concat());
        gif.extend([0, 2, 2, 0x4C, 0x01, 0, 0x3B]);
        gif
    }

    #[test]
    fn finds_the_frame_behind_tables_and_extensions() {
        let control = [EXTENSION, 0xF9, 4, 0, 0, 0, 0, 0];
        let comment = [
            &[EXTENSION, 0xFE, 2, IMAGE, IMAGE, 1, IMAGE, 0][..],
            &[EXTENSION, 0xFE, 0],
        ]
        .concat();
        for extensions in [&[][..], &[&control[..]], &[&comment, &control]] {
            let gif = gif((1, 1), (300, 200), extensions);
            assert_eq!(first_frame(&gif).unwrap().0, (300, 200));
            let whole = gif.len() - 7;
            for end in 0..gif.len() {
                assert_eq!(first_frame(&gif[..end]).is_some(), end >= whole, "{end}");
            }
        }
        let frame = [IMAGE, 0, 0, 0, 0, 1, 0, 1, 0, 0x80, 0, 0, 0, 1, 1, 1, 2, 1, 0, 0];
        let two = gif((1, 1), (300, 200), &[&frame]);
        let is_animated = |gif: &[u8]| has_next_frame(first_frame(gif).unwrap().1);
        assert!(is_animated(&two) && !is_animated(&two[..39]) && !is_animated(&gif((1, 1), (300, 200), &[])));
        let trailer_first = gif((1, 1), (300, 200), &[&[0x3B]]);
        assert_eq!(first_frame(&trailer_first), None);
    }
}
