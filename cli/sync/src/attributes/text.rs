//! Finds the separator of a table's columns, and parses its rows.

use csv::{ReaderBuilder, StringRecord, Trim};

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
