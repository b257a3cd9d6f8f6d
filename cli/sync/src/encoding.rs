//! Decodes text files of unknown encoding, such as tables and subtitles.

use encoding_rs::WINDOWS_1252;

/// Decodes Windows-1252, which spreadsheets use in Western Europe and the Americas. Returns `None` if long runs of
/// non-ASCII bytes suggest another legacy encoding, such as a Greek, Cyrillic or Asian one.
fn decode_windows_1252(bytes: &[u8]) -> Option<String> {
    const MAX_NON_ASCII_RUN: usize = 2;
    let is_windows_1252 = bytes
        .split(u8::is_ascii)
        .all(|non_ascii_run| non_ascii_run.len() <= MAX_NON_ASCII_RUN);
    let (text, _) = WINDOWS_1252.decode_without_bom_handling(bytes);
    // Bytes that Windows-1252 does not define decode to C1 control characters, which also rule out this encoding.
    (is_windows_1252 && !text.contains(|c| matches!(c, '\u{80}'..='\u{9f}'))).then(|| text.into_owned())
}

/// Decodes UTF-8 or UTF-16, with or without a byte order mark, and falls back to Windows-1252. Also returns whether the
/// fallback was used.
pub(crate) fn decode(bytes: Vec<u8>) -> Result<(String, bool), String> {
    // Detect UTF-16 by its byte order mark, or by the zero byte in an initial ASCII character.
    let decode_utf16_unit: Option<fn([u8; 2]) -> u16> = match bytes.as_slice() {
        [0xFF, 0xFE, ..] => Some(u16::from_le_bytes),
        [0xFE, 0xFF, ..] => Some(u16::from_be_bytes),
        [first, 0, ..] if *first != 0 => Some(u16::from_le_bytes),
        [0, second, ..] if *second != 0 => Some(u16::from_be_bytes),
        _ => None,
    };

    let (text, is_windows_1252) = match decode_utf16_unit {
        Some(decode_utf16_unit) => {
            let units: Vec<u16> = bytes
                .chunks_exact(2)
                .map(|pair| decode_utf16_unit([pair[0], pair[1]]))
                .collect();
            (
                String::from_utf16(&units).map_err(|_| "is neither UTF-8 nor UTF-16".to_owned())?,
                false,
            )
        }
        None => String::from_utf8(bytes).map(|text| (text, false)).or_else(|error| {
            let valid_prefix = &error.as_bytes()[..error.utf8_error().valid_up_to()];
            let line = 1 + valid_prefix.iter().filter(|b| **b == b'\n').count();
            let reason =
                format!("line {line} is not UTF-8: save it as \"CSV UTF-8\", or convert it with iconv -t UTF-8");
            // Valid non-ASCII text before the error indicates damaged UTF-8 rather than another encoding.
            let text = valid_prefix
                .is_ascii()
                .then(|| decode_windows_1252(error.as_bytes()))
                .flatten();
            text.map(|text| (text, true)).ok_or(reason)
        })?,
    };
    Ok((text.trim_start_matches('\u{feff}').to_owned(), is_windows_1252))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decodes_spreadsheet_encodings() {
        let text = "id;Größe\na;1";
        let utf16 = |to_bytes: fn(u16) -> [u8; 2], byte_order_mark: &str| {
            format!("{byte_order_mark}{text}")
                .encode_utf16()
                .flat_map(to_bytes)
                .collect()
        };
        let encoded: [Vec<u8>; 5] = [
            text.into(),
            format!("\u{feff}{text}").into(),
            utf16(u16::to_le_bytes, "\u{feff}"),
            utf16(u16::to_be_bytes, "\u{feff}"),
            utf16(u16::to_le_bytes, ""),
        ];
        for bytes in encoded {
            assert_eq!(decode(bytes.clone()), Ok((text.to_owned(), false)), "{bytes:?}");
        }
        assert_eq!(
            decode(b"id;Gr\xf6\xdfe\na;1 \x80".to_vec()),
            Ok(("id;Größe\na;1 €".to_owned(), true))
        );
        let russian = b"id\n\xf0\xe0\xe7\xec\xe5\xf0".to_vec();
        let damaged = "id\nGrö\u{df}e".as_bytes()[..8].to_vec();
        for other in [russian, damaged] {
            assert!(
                decode(other)
                    .unwrap_err()
                    .starts_with("line 2 is not UTF-8: save it as")
            );
        }
        assert_eq!(decode(vec![]), Ok((String::new(), false)));
    }
}
