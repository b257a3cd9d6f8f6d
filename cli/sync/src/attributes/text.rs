//! Decodes the text of a table and finds the separator of its columns.

use csv::{ReaderBuilder, StringRecord, Trim};
use encoding_rs::WINDOWS_1252;

/// Decodes Windows-1252, in which spreadsheets save tables in the west of Europe and in America. `None` if it is more
/// likely another encoding of that kind: Greek, Russian and Asian words have most letters beyond ASCII, western ones
/// few.
fn decode_western(bytes: &[u8]) -> Option<String> {
    const MOST_IN_A_ROW: usize = 2;
    let is_western = bytes.split(u8::is_ascii).all(|letters| letters.len() <= MOST_IN_A_ROW);
    let (text, _) = WINDOWS_1252.decode_without_bom_handling(bytes);
    // Bytes without a character become these.
    (is_western && !text.contains(|c| matches!(c, '\u{80}'..='\u{9f}'))).then(|| text.into_owned())
}

/// Decodes UTF-8 or UTF-16, with or without a byte order mark, or else Windows-1252. Also returns whether it was the
/// last one.
pub(super) fn decode(bytes: Vec<u8>) -> Result<(String, bool), String> {
    let from: Option<fn([u8; 2]) -> u16> = match bytes.as_slice() {
        [0xFF, 0xFE, ..] => Some(u16::from_le_bytes),
        [0xFE, 0xFF, ..] => Some(u16::from_be_bytes),
        [first, 0, ..] if *first != 0 => Some(u16::from_le_bytes),
        [0, second, ..] if *second != 0 => Some(u16::from_be_bytes),
        _ => None,
    };
    let (text, is_western) = match from {
        Some(from) => {
            let units: Vec<u16> = bytes.chunks_exact(2).map(|pair| from([pair[0], pair[1]])).collect();
            (
                String::from_utf16(&units).map_err(|_| "is neither UTF-8 nor UTF-16".to_owned())?,
                false,
            )
        }
        None => String::from_utf8(bytes).map(|text| (text, false)).or_else(|error| {
            let before = &error.as_bytes()[..error.utf8_error().valid_up_to()];
            let line = 1 + before.iter().filter(|b| **b == b'\n').count();
            let why = format!("line {line} is not UTF-8: save it as \"CSV UTF-8\", or convert it with iconv -t UTF-8");
            // Else it is UTF-8 with a damaged character.
            let text = before.is_ascii().then(|| decode_western(error.as_bytes())).flatten();
            text.map(|text| (text, true)).ok_or(why)
        })?,
    };
    Ok((text.trim_start_matches('\u{feff}').to_owned(), is_western))
}

/// Possible separators, with their names.
const SEPARATORS: [(u8, &str); 4] = [(b',', "commas"), (b';', "semicolons"), (b'\t', "tabs"), (b'|', "bars")];

/// Finds the separator of the columns: the one that gives the first line a column for which `wanted` holds, else the
/// most columns. Also returns the text without the line "sep=;" that some spreadsheets write first.
pub(super) fn separator(text: &str, wanted: impl Fn(&str) -> bool) -> (u8, &'static str, &str) {
    let declared = text.strip_prefix("sep=").and_then(|rest| {
        let separator = rest.bytes().next()?;
        let rest = rest.get(1..)?;
        let known = SEPARATORS.iter().find(|(known, _)| *known == separator)?;
        Some((known.0, known.1, rest.trim_start_matches('\r').strip_prefix('\n')?))
    });
    let detect = || {
        let columns = |separator| {
            let mut reader = ReaderBuilder::new()
                .delimiter(separator)
                .trim(Trim::All)
                .from_reader(text.as_bytes());
            reader
                .headers()
                .map(|headers| (headers.iter().any(&wanted), headers.len()))
                .unwrap_or_default()
        };
        // The first of equally good ones.
        let best = SEPARATORS.iter().rev().max_by_key(|(separator, _)| columns(*separator));
        best.map_or((b',', "commas", text), |(separator, name)| (*separator, *name, text))
    };
    declared.unwrap_or_else(detect)
}

/// The header and the rows of a table. Spreadsheets omit the separators of empty cells at the end of a row.
pub(super) fn records(text: &str, separator: u8) -> Result<(StringRecord, Vec<StringRecord>), String> {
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
    fn spreadsheets_save_in_several_encodings() {
        let text = "id;Größe\na;1";
        let utf16 =
            |from: fn(u16) -> [u8; 2], mark: &str| format!("{mark}{text}").encode_utf16().flat_map(from).collect();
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
    fn the_header_tells_the_separator() {
        let of = |text| separator(text, |name| name == "id").0 as char;
        assert_eq!(
            ["id,a;b;c", "id;a,b,c", "a\tid", "id", "x;\"a,b,c\";id", "a;b"].map(of),
            [',', ';', '\t', ',', ';', ';']
        );
        assert_eq!(separator("sep=;\r\nid;a\n", |_| true), (b';', "semicolons", "id;a\n"));
    }
}
