//! Decodes the text of a table and finds the separator of its columns.

use csv::{ReaderBuilder, StringRecord, Trim};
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

/// Possible separators, with their names.
const SEPARATORS: [(u8, &str); 4] = [(b',', "commas"), (b';', "semicolons"), (b'\t', "tabs"), (b'|', "bars")];

/// Detects the column separator. Prefers one that yields a header accepted by `is_id_column`, and then the one that
/// yields the most columns. Returns the separator, its name, and the text without any leading "sep=;" line.
pub(super) fn detect_separator(text: &str, is_id_column: impl Fn(&str) -> bool) -> (u8, &'static str, &str) {
    // Excel lets a file declare its separator in a first line such as "sep=;".
    let declared_separator = text.strip_prefix("sep=").and_then(|rest| {
        let separator = rest.bytes().next()?;
        let rest = rest.get(1..)?;
        let (_, name) = SEPARATORS.iter().find(|(candidate, _)| *candidate == separator)?;
        Some((separator, *name, rest.trim_start_matches('\r').strip_prefix('\n')?))
    });

    let detect = || {
        let rank = |separator| {
            let mut reader = ReaderBuilder::new()
                .delimiter(separator)
                .trim(Trim::All)
                .from_reader(text.as_bytes());
            reader
                .headers()
                .map(|headers| (headers.iter().any(&is_id_column), headers.len()))
                .unwrap_or_default()
        };
        // `max_by_key` returns the last maximum, so reverse the order to let the first separator win a tie.
        let best = SEPARATORS.iter().rev().max_by_key(|(separator, _)| rank(*separator));
        best.map_or((b',', "commas", text), |(separator, name)| (*separator, *name, text))
    };
    declared_separator.unwrap_or_else(detect)
}

/// Parses the header and rows. Rows may be short, because spreadsheets omit trailing empty cells.
pub(super) fn parse_records(text: &str, separator: u8) -> Result<(StringRecord, Vec<StringRecord>), String> {
    let mut reader = ReaderBuilder::new();
    let mut reader = reader
        .delimiter(separator)
        .trim(Trim::All)
        .flexible(true)
        .from_reader(text.as_bytes());
    let headers = reader.headers().map_err(|e| e.to_string())?.clone();
    let rows = reader
        .records()
        .collect::<Result<Vec<_>, _>>()
        .map_err(|e| e.to_string())?;
    Ok((headers, rows))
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

    #[test]
    fn detects_the_separator_from_the_header() {
        let detect = |text| detect_separator(text, |name| name == "id").0 as char;
        assert_eq!(
            ["id,a;b;c", "id;a,b,c", "a\tid", "id", "x;\"a,b,c\";id", "a;b"].map(detect),
            [',', ';', '\t', ',', ';', ';']
        );
        assert_eq!(
            detect_separator("sep=;\r\nid;a\n", |_| true),
            (b';', "semicolons", "id;a\n")
        );
    }
}
