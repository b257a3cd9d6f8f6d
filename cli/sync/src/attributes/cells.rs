//! Parses the cells of a table: numbers, times, and placeholders for missing values.

use clap::ValueEnum;
use omma_client::attributes::{boolean, float, integer, parse_timestamp, string, strings, timestamp};
use omma_client::proto::AttributeValue;

/// The type of a column, inferred from its cells or declared in its header.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum AttributeType {
    String,
    Integer,
    Float,
    Bool,
    Timestamp,
    Strings,
}

const TYPES: [(&str, AttributeType); 6] = [
    ("string", AttributeType::String),
    ("integer", AttributeType::Integer),
    ("float", AttributeType::Float),
    ("bool", AttributeType::Bool),
    ("timestamp", AttributeType::Timestamp),
    ("strings", AttributeType::Strings),
];

impl AttributeType {
    pub(super) fn from_name(name: &str) -> Option<Self> {
        TYPES.iter().find(|(word, _)| *word == name).map(|(_, kind)| *kind)
    }

    pub(super) fn name(self) -> &'static str {
        TYPES
            .iter()
            .find(|(_, kind)| *kind == self)
            .map_or("", |(word, _)| word)
    }

    /// Returns the formats of this type, most common first.
    pub(super) fn formats(self) -> Vec<CellFormat> {
        CellFormat::value_variants()
            .iter()
            .copied()
            .filter(|format| format.value_type() == self)
            .collect()
    }
}

/// The format that all cells of a column share. Inference picks the first variant that parses all cells, so variants
/// are ordered from most to least specific.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum CellFormat {
    Integer,
    /// 1234.5
    Float,
    /// 1234,5 or 1.234,5
    DecimalComma,
    /// 1,234.5 or 1'234.5
    ThousandsSeparated,
    /// true, FALSE
    Bool,
    /// 2024-05-01, 2024:05:01 12:30:00, 2024-05-01T12:30:00+02:00
    YearFirst,
    /// 31.12.2024 12:30
    DayFirst,
    /// 12/31/2024
    MonthFirst,
    /// ["cat", "dog"], or ['cat', 'dog'] as Python writes it
    List,
    /// Any text.
    String,
    /// cat; dog
    Strings,
}

impl CellFormat {
    pub(super) fn value_type(self) -> AttributeType {
        match self {
            Self::Integer => AttributeType::Integer,
            Self::Float | Self::DecimalComma | Self::ThousandsSeparated => AttributeType::Float,
            Self::Bool => AttributeType::Bool,
            Self::YearFirst | Self::DayFirst | Self::MonthFirst => AttributeType::Timestamp,
            Self::String => AttributeType::String,
            Self::List | Self::Strings => AttributeType::Strings,
        }
    }
}

/// Separates the strings of a list within a cell.
const LIST_SEPARATOR: char = ';';

/// Parses a cell. Returns `None` if it is not in `format`.
pub(super) fn parse_cell(cell: &str, format: CellFormat) -> Option<AttributeValue> {
    match format {
        CellFormat::String => Some(string(cell)),
        CellFormat::Integer => cell.parse().ok().map(integer),
        CellFormat::Float => parse_float(cell),
        CellFormat::DecimalComma => {
            let (whole, fraction) = cell.rsplit_once(',').unwrap_or((cell, "0"));
            parse_float(&format!(
                "{}.{fraction}",
                strip_grouping(whole, &['.', ' ', '\u{a0}', '\u{202f}', '\''])?
            ))
        }
        CellFormat::ThousandsSeparated => {
            let (whole, fraction) = cell.split_once('.').unwrap_or((cell, "0"));
            parse_float(&format!("{}.{fraction}", strip_grouping(whole, &[',', '\'', '’'])?))
        }
        CellFormat::Bool if cell.eq_ignore_ascii_case("true") => Some(boolean(true)),
        CellFormat::Bool if cell.eq_ignore_ascii_case("false") => Some(boolean(false)),
        CellFormat::Bool => None,
        CellFormat::YearFirst | CellFormat::DayFirst | CellFormat::MonthFirst => {
            parse_timestamp(&DateTimeParts::parse(cell)?.to_rfc3339(format)?).map(timestamp)
        }
        CellFormat::List => parse_list(cell).map(strings),
        CellFormat::Strings => Some(strings(
            cell.split(LIST_SEPARATOR)
                .map(str::trim)
                .filter(|part| !part.is_empty()),
        )),
    }
}

/// Parses a JSON or Python list of strings or numbers.
fn parse_list(cell: &str) -> Option<Vec<String>> {
    let parse_json = |text: &str| serde_json::from_str::<Vec<serde_json::Value>>(text).ok();
    let parse_python = || {
        if cell.contains('"') {
            return None;
        }
        parse_json(&cell.replace('\'', "\""))
    };
    let text = |value: serde_json::Value| match value {
        serde_json::Value::String(text) => Some(text),
        serde_json::Value::Number(number) => Some(number.to_string()),
        _ => None,
    };
    parse_json(cell).or_else(parse_python)?.into_iter().map(text).collect()
}

fn parse_float(text: &str) -> Option<AttributeValue> {
    text.parse().ok().filter(|x: &f64| x.is_finite()).map(float)
}

/// Removes the thousands separators from an integer. Returns `None` if they are misplaced.
fn strip_grouping(text: &str, separators: &[char]) -> Option<String> {
    let digits = text.trim_start_matches(['-', '+']);
    let groups: Vec<&str> = digits.split(separators).collect();
    let all_digits = groups
        .iter()
        .all(|group| !group.is_empty() && group.bytes().all(|b| b.is_ascii_digit()));
    let has_valid_groups =
        groups.len() == 1 || (groups[0].len() <= 3 && groups[1..].iter().all(|group| group.len() == 3));
    (all_digits && has_valid_groups).then(|| format!("{}{}", &text[..text.len() - digits.len()], groups.concat()))
}

/// Returns whether a cell is a placeholder for a missing value.
pub(super) fn is_placeholder(cell: &str) -> bool {
    const PLACEHOLDERS: [&str; 16] = [
        "", "-", "--", "–", "—", "?", "n/a", "na", "#n/a", "#nv", "k.a.", "k. a.", "nan", "null", "<na>", "\\n",
    ];
    // Spreadsheet errors in any language, such as #DIV/0!, #NAME? and #WERT!.
    let is_error = cell.starts_with('#') && cell.ends_with(['!', '?']);
    // Cameras and databases write zeros if they do not know the time.
    let is_zero = cell.starts_with("0000:00:00") || cell.starts_with("0000-00-00");
    is_error || is_zero || PLACEHOLDERS.contains(&cell.to_lowercase().as_str())
}

/// Returns the reason if a numeric cell looks like an identifier, such as a SKU, barcode or phone number. Parsing it as
/// a number would lose information.
pub(super) fn explain_identifier(cell: &str) -> Option<&'static str> {
    let digits = cell.trim_start_matches(['-', '+']);
    let all_digits = digits.bytes().all(|b| b.is_ascii_digit());
    let has_exponent = digits.split_once(['e', 'E']).is_some_and(|(mantissa, exponent)| {
        [mantissa, exponent]
            .iter()
            .all(|part| part.bytes().all(|b| b.is_ascii_digit()))
    });
    match digits.as_bytes() {
        [b'0', b'0'..=b'9', ..] => Some("begins with a zero"),
        // A plus sign and at least seven digits are probably a phone number.
        [_, _, _, _, _, _, _, ..] if all_digits && cell.starts_with('+') => Some("begins with a plus"),
        _ if all_digits && cell.parse::<i64>().is_err() => Some("has too many digits for a 64-bit integer"),
        _ if has_exponent => Some("has a letter in it"),
        _ => None,
    }
}

/// Two-digit years from this one on are in the 1900s, and earlier ones are in the 2000s.
const CENTURY_PIVOT: &str = "70";

/// A date, with or without a time.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct DateTimeParts<'a> {
    date: [&'a str; 3],
    separator: char,
    /// "12:30" or "12:30:00.5"; may be empty.
    time: &'a str,
    /// The hours to add for a 12-hour clock: 0 for AM, 12 for PM. `None` for a 24-hour clock.
    am_pm_offset: Option<u32>,
    /// The time zone in RFC 3339 format, if any.
    zone: Option<String>,
}

impl<'a> DateTimeParts<'a> {
    pub(super) fn parse(text: &'a str) -> Option<Self> {
        let (date, time) = text.split_once([' ', 'T', 't']).unwrap_or((text, ""));
        let separator = date
            .chars()
            .find(|c| !c.is_ascii_digit())
            .filter(|c| ['-', ':', '/', '.'].contains(c))?;
        let date: Vec<&str> = date.split(separator).collect();

        let time = time.trim();
        let end = time
            .find(|c: char| !c.is_ascii_digit() && ![':', '.', ','].contains(&c))
            .unwrap_or(time.len());
        let (time, rest) = time.split_at(end);
        let am_pm_offset = match rest.trim().replace('.', "").to_uppercase().as_str() {
            "AM" => Some(0),
            "PM" => Some(12),
            _ => None,
        };
        let zone = if am_pm_offset.is_some() {
            None
        } else {
            parse_zone(rest.trim())?
        };
        Some(Self {
            date: date.try_into().ok()?,
            separator,
            time,
            am_pm_offset,
            zone,
        })
    }

    /// Returns whether the year has two digits.
    pub(super) fn has_short_year(&self) -> bool {
        self.date.iter().all(|part| part.len() < 4)
    }

    /// Returns whether there is a time but no time zone.
    pub(super) fn lacks_zone(&self) -> bool {
        self.zone.is_none() && !self.time.is_empty()
    }

    /// Converts the parts to RFC 3339, taking the order of year, month and day from `format`.
    fn to_rfc3339(&self, format: CellFormat) -> Option<String> {
        let [a, b, c] = self.date;
        let (year, month, day) = match (format, self.separator) {
            (CellFormat::YearFirst, separator) if a.len() == 4 || separator == '/' => (a, b, c),
            (CellFormat::DayFirst, '.' | '/' | '-') => (c, b, a),
            (CellFormat::MonthFirst, '/' | '-') => (c, a, b),
            _ => return None,
        };

        let is_number = |text: &str, max_len: usize| {
            (1..=max_len).contains(&text.len()) && text.bytes().all(|b| b.is_ascii_digit())
        };
        let mut time = if self.time.is_empty() { "0:00" } else { self.time }.splitn(3, ':');
        let hour = time.next()?;
        let minute = time.next()?;
        let second = time.next().unwrap_or("00").replace(',', ".");
        let hour = match self.am_pm_offset {
            Some(am_pm_offset) => {
                (hour.parse::<u32>().ok().filter(|hour| (1..=12).contains(hour))? % 12 + am_pm_offset).to_string()
            }
            None => hour.to_owned(),
        };

        // With hyphens or colons, the position of a two-digit year is ambiguous.
        let year = match (year.len(), self.separator) {
            (2, '.' | '/') => format!("{}{year}", if year < CENTURY_PIVOT { 20 } else { 19 }),
            _ => year.to_owned(),
        };
        let is_valid = year.len() == 4
            && is_number(&year, 4)
            && [month, day, hour.as_str(), minute]
                .iter()
                .all(|text| is_number(text, 2));
        let zone = self.zone.as_deref().unwrap_or("Z");
        is_valid.then(|| format!("{year}-{month:0>2}-{day:0>2}T{hour:0>2}:{minute:0>2}:{second}{zone}"))
    }
}

/// Converts a time zone such as "+02", "+0200" or "UTC" to RFC 3339. Returns `Some(None)` if `text` is empty, and
/// `None` if it is invalid.
fn parse_zone(text: &str) -> Option<Option<String>> {
    let digits = text.get(1..).unwrap_or_default();
    match (text, digits.len()) {
        ("", _) => Some(None),
        ("Z" | "z" | "UTC" | "GMT", _) => Some(Some("Z".into())),
        (_, 2) if text.starts_with(['+', '-']) => Some(Some(format!("{text}:00"))),
        (_, 4) if text.starts_with(['+', '-']) => Some(Some(format!("{}:{}", text.get(..3)?, text.get(3..)?))),
        (_, 5) if text.starts_with(['+', '-']) => Some(Some(text.to_owned())),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_three_number_formats() {
        for (cell, format, expected) in [
            ("1234.5", CellFormat::Float, Some(1234.5)),
            ("1,5", CellFormat::Float, None),
            ("inf", CellFormat::Float, None),
            ("1,5", CellFormat::DecimalComma, Some(1.5)),
            ("-1.234.567,5", CellFormat::DecimalComma, Some(-1_234_567.5)),
            ("1\u{202f}234", CellFormat::DecimalComma, Some(1234.0)),
            ("1,2E+05", CellFormat::DecimalComma, Some(120_000.0)),
            ("1.5", CellFormat::DecimalComma, None),
            ("1,2,3", CellFormat::DecimalComma, None),
            ("1,234.5", CellFormat::ThousandsSeparated, Some(1234.5)),
            ("1'234.50", CellFormat::ThousandsSeparated, Some(1234.5)),
            ("1,5", CellFormat::ThousandsSeparated, None),
            ("", CellFormat::DecimalComma, None),
        ] {
            assert_eq!(parse_cell(cell, format), expected.map(float), "{cell} {format:?}");
        }
    }

    #[test]
    fn parses_json_and_python_lists() {
        let parse = |cell| parse_cell(cell, CellFormat::List);
        assert_eq!(parse(r#"["cat", "it's", 5]"#), Some(strings(["cat", "it's", "5"])));
        assert_eq!(
            (parse("['cat', 'dog']"), parse("[]")),
            (Some(strings(["cat", "dog"])), Some(strings([""; 0])))
        );
        assert_eq!(
            [parse("[cat]"), parse("cat"), parse(r#"[["cat"]]"#)],
            [None, None, None]
        );
    }

    #[test]
    fn detects_identifiers_and_placeholders() {
        for code in ["00417", "-01", "+4915112345678", "123456789012345678901", "12E4"] {
            assert!(explain_identifier(code).is_some(), "{code}");
        }
        for number in ["0", "0.5", "-0.5", "417", "+5", "1.2e5", "1e+20", "9223372036854775807"] {
            assert_eq!(explain_identifier(number), None, "{number}");
        }
        assert!(
            [
                "",
                "n/a",
                "NaN",
                "NULL",
                "-",
                "#N/A",
                "#DIV/0!",
                "k.A.",
                "0000:00:00 00:00:00"
            ]
            .iter()
            .all(|cell| is_placeholder(cell))
        );
        assert!(!is_placeholder("no") && !is_placeholder("0"));
    }

    #[test]
    fn parses_times_from_cameras_databases_and_spreadsheets() {
        let seconds = |cell, format| match parse_cell(cell, format)?.kind? {
            omma_client::proto::attribute_value::Kind::TimestampValue(time) => Some(time.seconds),
            _ => None,
        };
        let half_past_noon = seconds("2024-05-01T12:30:00Z", CellFormat::YearFirst);
        assert_eq!(half_past_noon, Some(1_714_566_600));
        for (cell, format) in [
            ("2024-05-01 12:30:00", CellFormat::YearFirst),
            ("2024:05:01 12:30:00", CellFormat::YearFirst),
            ("2024-05-01T12:30", CellFormat::YearFirst),
            ("2024/5/1 12:30:00.000", CellFormat::YearFirst),
            ("2024:05:01 14:30:00+02:00", CellFormat::YearFirst),
            ("2024-05-01 14:30:00+02", CellFormat::YearFirst),
            ("2024-05-01 12:30:00 UTC", CellFormat::YearFirst),
            ("01.05.2024 12:30", CellFormat::DayFirst),
            ("1/5/2024 12:30", CellFormat::DayFirst),
            ("5/1/2024 12:30", CellFormat::MonthFirst),
            ("5/1/2024 12:30 PM", CellFormat::MonthFirst),
            ("2024-05-01 12:30:00 p.m.", CellFormat::YearFirst),
            ("1.5.24 12:30", CellFormat::DayFirst),
            ("5/1/24 12:30 PM", CellFormat::MonthFirst),
        ] {
            assert_eq!(seconds(cell, format), half_past_noon, "{cell}");
        }
        assert_eq!(
            seconds("5/2/2024 12:30 AM", CellFormat::MonthFirst),
            half_past_noon.map(|noon| noon + 12 * 3600)
        );
        assert_eq!(seconds("5/1/2024 13:30 PM", CellFormat::MonthFirst), None);
        assert_eq!(
            seconds("2024-05-01", CellFormat::YearFirst),
            seconds("2024-05-01 00:00:00", CellFormat::YearFirst)
        );
        for bad in [
            "",
            "2024",
            "12:30:00",
            "2024-13-01",
            "2024-05-01 25:00",
            "2024-05-01 soon",
            "1.2.3",
            "10.0.0.1",
            "24-05-01",
        ] {
            assert_eq!(seconds(bad, CellFormat::YearFirst), None, "{bad}");
        }
    }
}
