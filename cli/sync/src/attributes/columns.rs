//! Infers the type of a column from its cells.
//!
//! Cells are passed as pairs of a line number and a text. The `explain_*` and `describe_*` functions return a clause
//! that tells the user why a type was chosen, such as `as "00417" begins with a zero`. The caller prints the clause
//! after the column's name and type.

use clap::ValueEnum;
use omma_client::proto::AttributeValue;

use super::ColumnType;
use super::cells::{AttributeType, CellFormat, DateTimeParts, explain_if_identifier, parse_cell};
use super::units::{find_unit, without_unit};

/// The format of a column, with an explanation for the user if the choice is not obvious.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ColumnParser {
    pub(super) format: CellFormat,
    /// The unit to strip from each cell before parsing it, such as "€" or "kg".
    unit: Option<&'static str>,
    pub(super) reason: Option<String>,
}

impl ColumnParser {
    /// Returns a parser that reads every cell as a string, even if it looks like a number or a time.
    fn forced_string(reason: String) -> Self {
        Self {
            format: CellFormat::String,
            unit: None,
            reason: Some(reason),
        }
    }

    /// Parses a cell. Returns `None` if it is not in the column's format.
    pub(super) fn parse_cell(&self, cell: &str) -> Option<AttributeValue> {
        let number = self.unit.and_then(|unit| without_unit(cell, unit));
        parse_cell(number.unwrap_or(cell), self.format)
    }
}

/// Returns all formats in the order in which they are tried.
///
/// A comma in a number can mark decimals or thousands. If the file's columns are separated by commas, the file probably
/// follows the English convention, so thousands are tried first. In all other files, decimals are tried first.
fn formats_by_preference(column_separator: u8) -> Vec<CellFormat> {
    let mut formats = CellFormat::value_variants().to_vec();
    if column_separator == b',' {
        // Try `ThousandsSeparated` before `DecimalComma`. Each variant's discriminant is its index in `formats`.
        formats.swap(
            CellFormat::DecimalComma as usize,
            CellFormat::ThousandsSeparated as usize,
        );
    }
    formats
}

/// Infers the format of a column from its non-empty `cells`.
pub(super) fn infer_format(cells: &[(u64, &str)], column_separator: u8) -> ColumnParser {
    let formats = formats_by_preference(column_separator);

    // A unit is only removed if every cell has the same one.
    let unit = first_unit(cells).filter(|unit| cells.iter().all(|(_, cell)| without_unit(cell, unit).is_some()));
    let cells_without_unit = strip_units(cells, unit);
    let parses_all = |format: &CellFormat| {
        cells_without_unit
            .iter()
            .all(|(_, cell)| parse_cell(cell, *format).is_some())
    };
    let format = formats.iter().copied().find(parses_all).unwrap_or(CellFormat::String);
    if let Some(reason) = explain_string_fallback(&cells_without_unit, format)
        .or_else(|| explain_ambiguous_separator(&cells_without_unit, format, column_separator))
    {
        return ColumnParser::forced_string(reason);
    }

    let reason = match format {
        CellFormat::String => {
            explain_outlier(&strip_units(cells, first_unit(cells)), &formats).or_else(|| explain_unknown_format(cells))
        }
        _ => describe_format(&cells_without_unit, format, unit),
    };
    ColumnParser { format, unit, reason }
}

/// Returns the format of `declared_type` that parses the most cells.
pub(super) fn best_format_for_type(
    cells: &[(u64, &str)],
    declared_type: AttributeType,
    column_separator: u8,
) -> ColumnParser {
    let unit = match declared_type {
        AttributeType::Integer | AttributeType::Float => first_unit(cells),
        _ => None,
    };
    let cells_without_unit = strip_units(cells, unit);
    let count_valid = |format: &CellFormat| {
        cells_without_unit
            .iter()
            .filter(|(_, cell)| parse_cell(cell, *format).is_some())
            .count()
    };
    // `max_by_key` returns the last maximum. Reverse the formats, so that the first and most common one wins a tie.
    let format = formats_by_preference(column_separator)
        .into_iter()
        .filter(|format| format.value_type() == declared_type)
        .rev()
        .max_by_key(count_valid)
        .unwrap_or(CellFormat::String);
    ColumnParser {
        format,
        unit,
        reason: describe_format(&cells_without_unit, format, unit),
    }
}

/// Returns the parser for a column whose type comes from the collection. Unlike a type in the header, that type also
/// allows lists.
pub(super) fn format_for_collection_type(
    cells: &[(u64, &str)],
    ColumnType { value_type, reason }: &ColumnType,
    column_separator: u8,
) -> ColumnParser {
    let has_lists = cells
        .iter()
        .all(|(_, cell)| parse_cell(cell, CellFormat::List).is_some());
    let mut parser = match value_type {
        AttributeType::String if has_lists => best_format_for_type(cells, AttributeType::Strings, column_separator),
        _ if has_lists => infer_format(cells, column_separator),
        _ => best_format_for_type(cells, *value_type, column_separator),
    };
    parser.reason = parser.reason.or_else(|| Some(reason.clone()));
    parser
}

fn first_unit(cells: &[(u64, &str)]) -> Option<&'static str> {
    cells.iter().find_map(|(_, cell)| find_unit(cell))
}

/// Removes `unit` from the cells that have it.
fn strip_units<'a>(cells: &[(u64, &'a str)], unit: Option<&str>) -> Vec<(u64, &'a str)> {
    let number = |cell: &'a str| unit.and_then(|unit| without_unit(cell, unit)).unwrap_or(cell);
    cells.iter().map(|(line, cell)| (*line, number(cell))).collect()
}

/// Describes any non-obvious choices in how numbers and times are parsed.
fn describe_format(cells: &[(u64, &str)], format: CellFormat, unit: Option<&str>) -> Option<String> {
    let any_timestamp_matches = |predicate: fn(&DateTimeParts<'_>) -> bool| {
        format.value_type() == AttributeType::Timestamp
            && cells
                .iter()
                .any(|(_, cell)| DateTimeParts::parse(cell).is_some_and(|time| predicate(&time)))
    };
    let parts = [
        unit.map(|unit| format!("in {unit}")),
        (format == CellFormat::DecimalComma).then(|| "with a decimal comma".to_owned()),
        (format == CellFormat::ThousandsSeparated).then(|| "with separated thousands".to_owned()),
        any_timestamp_matches(|time| time.has_short_year()).then(|| "with years from 1970 to 2069".to_owned()),
        any_timestamp_matches(|time| time.lacks_zone()).then(|| "in UTC, as there is no time zone".to_owned()),
    ];
    let parts: Vec<String> = parts.into_iter().flatten().collect();
    (!parts.is_empty()).then(|| parts.join(", "))
}

/// Returns the reason if a column must be read as strings although its cells parse as numbers or times.
fn explain_string_fallback(cells: &[(u64, &str)], format: CellFormat) -> Option<String> {
    match format.value_type() {
        AttributeType::Integer | AttributeType::Float => cells
            .iter()
            .find_map(|(_, cell)| Some(format!("as {cell:?} {}", explain_if_identifier(cell)?))),
        AttributeType::Timestamp => {
            // The dates are ambiguous if another format also parses all cells, but gives a different date for one.
            let mut other_valid_formats = [CellFormat::YearFirst, CellFormat::DayFirst, CellFormat::MonthFirst]
                .into_iter()
                .filter(|other| *other != format)
                .filter(|other| cells.iter().all(|(_, cell)| parse_cell(cell, *other).is_some()));
            let cell = other_valid_formats.find_map(|other| {
                cells
                    .iter()
                    .find(|(_, cell)| parse_cell(cell, other) != parse_cell(cell, format))
            });
            cell.map(|(_, cell)| format!("as it is unclear which part of {cell:?} is the day: write it as 2024-12-31"))
        }
        _ => None,
    }
}

/// Returns an explanation if the separator in numbers such as 1.234 could mark either decimals or thousands.
/// Comma-separated files are assumed to use the English convention.
fn explain_ambiguous_separator(cells: &[(u64, &str)], format: CellFormat, column_separator: u8) -> Option<String> {
    let split_if_ambiguous = |cell: &str| {
        // Splits "1.234" into "1" and "234". Returns `None` if the separator cannot be a thousands separator.
        let (whole, rest) = cell.trim_start_matches(['-', '+']).split_once(['.', ','])?;
        let all_digits = [whole, rest]
            .iter()
            .all(|part| part.bytes().all(|b| b.is_ascii_digit()));
        let may_be_thousands = (1..=3).contains(&whole.len()) && !whole.starts_with('0') && rest.len() == 3;
        (all_digits && may_be_thousands).then(|| (whole.to_owned(), rest.to_owned()))
    };

    let cells_with_separator: Vec<&str> = cells
        .iter()
        .map(|(_, cell)| *cell)
        .filter(|cell| cell.contains(['.', ',']))
        .collect();
    let (whole, rest) = split_if_ambiguous(cells_with_separator.first()?)?;
    let is_ambiguous = format.value_type() == AttributeType::Float
        && column_separator != b','
        && cells_with_separator
            .iter()
            .all(|cell| split_if_ambiguous(cell).is_some());
    let cell = cells_with_separator[0];
    is_ambiguous
        .then(|| format!("as {cell:?} may be {whole}{rest} or {whole}.{rest}: write {whole}{rest} or {whole}.{rest}0"))
}

/// Returns an explanation if at least half of the cells look like numbers, times or booleans in an unsupported format.
fn explain_unknown_format(cells: &[(u64, &str)]) -> Option<String> {
    const MONTHS: [&str; 12] = [
        "january",
        "february",
        "march",
        "april",
        "may",
        "june",
        "july",
        "august",
        "september",
        "october",
        "november",
        "december",
    ];
    const BOOLS: [&str; 10] = ["yes", "no", "y", "n", "ja", "nein", "oui", "non", "si", "sí"];

    // Returns the first cell that satisfies `predicate`, provided that at least half of the cells do.
    let majority_example = |predicate: &dyn Fn(&str) -> bool| {
        let matching: Vec<&str> = cells
            .iter()
            .map(|(_, cell)| *cell)
            .filter(|cell| predicate(cell))
            .collect();
        if matching.len() * 2 < cells.len() {
            return None;
        }
        matching.first().copied()
    };
    let has_month = |cell: &str| {
        let mut words = cell.split(|c: char| !c.is_alphabetic()).map(str::to_lowercase);
        cell.contains(|c: char| c.is_ascii_digit())
            && words.any(|word| word.len() > 2 && MONTHS.iter().any(|month| month.starts_with(&word)))
    };
    // Matches groups of up to four digits, such as "12:30" or "2024 12 31".
    let is_numeric_time = |cell: &str| {
        let parts: Vec<&str> = cell.split([':', '/', '.', '-', ' ']).collect();
        let all_numbers = parts.iter().all(|part| part.len() <= 4 && part.parse::<u16>().is_ok());
        all_numbers && (parts.len() > 2 || cell.contains(':'))
    };
    let is_time = |cell: &str| has_month(cell) || is_numeric_time(cell);

    if let Some(cell) = majority_example(&is_time) {
        return Some(format!(
            "as {cell:?} is not a time in a known notation: write it as 2024-12-31 14:30"
        ));
    }
    let is_bool = |cell: &str| BOOLS.contains(&cell.to_lowercase().as_str());
    if let Some((_, cell)) = cells.first()
        && cells.iter().all(|(_, cell)| is_bool(cell))
    {
        return Some(format!("as {cell:?} is a word: write true or false"));
    }
    majority_example(&is_mostly_number).map(|cell| format!("as {cell:?} is not a plain number"))
}

/// Returns whether a cell starts with a digit, or has at least as many digits as letters.
fn is_mostly_number(cell: &str) -> bool {
    let digits = cell.chars().filter(char::is_ascii_digit).count();
    let letters = cell.chars().filter(|c| c.is_alphabetic()).count();
    cell.starts_with(|c: char| c.is_ascii_digit()) || (digits > 0 && digits >= letters)
}

/// Describes the first cell that forced a column to be strings, if at least half of the cells have a more specific
/// type.
fn explain_outlier(cells: &[(u64, &str)], formats: &[CellFormat]) -> Option<String> {
    let specific_formats = formats
        .iter()
        .filter(|format| !matches!(format, CellFormat::String | CellFormat::Strings | CellFormat::Numbers));
    let count_valid = |format: CellFormat| {
        cells
            .iter()
            .filter(|(_, cell)| parse_cell(cell, format).is_some())
            .count()
    };
    let (valid_count, format) = specific_formats
        .map(|format| (count_valid(*format), *format))
        .max_by_key(|(count, _)| *count)?;
    let (line, cell) = cells.iter().find(|(_, cell)| parse_cell(cell, format).is_none())?;
    if valid_count * 2 < cells.len() {
        return None;
    }

    let type_name = match format.value_type() {
        AttributeType::Timestamp => "times",
        AttributeType::Bool => "bools",
        AttributeType::Strings | AttributeType::Numbers => "lists",
        _ => "numbers",
    };
    Some(format!(
        "because of {cell:?} in line {line}, while {valid_count} of {} cells are {type_name}",
        cells.len()
    ))
}

#[cfg(test)]
mod tests {
    use omma_client::attributes::float;

    use super::*;

    fn infer(cells: &[&str], column_separator: u8) -> (CellFormat, String) {
        let cells: Vec<_> = (2..).zip(cells.iter().copied()).collect();
        let ColumnParser { format, reason, .. } = infer_format(&cells, column_separator);
        (format, reason.unwrap_or_default())
    }

    #[test]
    fn type_is_inferred_from_all_cells() {
        let unclear = |cell| format!("as it is unclear which part of {cell:?} is the day: write it as 2024-12-31");
        let not_a_time = |cell| format!("as {cell:?} is not a time in a known notation: write it as 2024-12-31 14:30");
        for (cells, column_separator, format, reason) in [
            (&["1", "2"][..], b',', CellFormat::Integer, ""),
            (&["1", "2.5"], b';', CellFormat::Float, ""),
            (&["1,5", "2"], b';', CellFormat::DecimalComma, "with a decimal comma"),
            (&["1,5", "2"], b',', CellFormat::DecimalComma, "with a decimal comma"),
            (
                &["1,234", "17"],
                b',',
                CellFormat::ThousandsSeparated,
                "with separated thousands",
            ),
            (
                &["1,234", "17"],
                b'\t',
                CellFormat::String,
                "as \"1,234\" may be 1234 or 1.234: write 1234 or 1.2340",
            ),
            (&["1.234", "0.500"], b';', CellFormat::Float, ""),
            (&["1.234", "2.500"], b',', CellFormat::Float, ""),
            (
                &["1.234.567", "2.500"],
                b';',
                CellFormat::DecimalComma,
                "with a decimal comma",
            ),
            (
                &["5,99 €", "7 €"],
                b';',
                CellFormat::DecimalComma,
                "in €, with a decimal comma",
            ),
            (
                &["5,99 €", "7 $"],
                b';',
                CellFormat::String,
                "because of \"7 $\" in line 3, while 1 of 2 cells are numbers",
            ),
            (
                &["12 pcs", "3 pcs"],
                b',',
                CellFormat::String,
                "as \"12 pcs\" is not a plain number",
            ),
            (
                &["CHF 12.50", "CHF 1'200.00"],
                b';',
                CellFormat::ThousandsSeparated,
                "in CHF, with separated thousands",
            ),
            (
                &["Fr. 12.50", "Fr. 7"],
                b';',
                CellFormat::String,
                "as \"Fr. 12.50\" is not a plain number",
            ),
            (
                &["0171/123", "4,5/5"],
                b';',
                CellFormat::String,
                "as \"0171/123\" is not a plain number",
            ),
            (
                &["5/13/2024 2:30 PM"],
                b',',
                CellFormat::MonthFirst,
                "in UTC, as there is no time zone",
            ),
            (
                &["5/13/24"],
                b',',
                CellFormat::MonthFirst,
                "with years from 1970 to 2069",
            ),
            (
                &["13.5.98", "1.2.24"],
                b';',
                CellFormat::DayFirst,
                "with years from 1970 to 2069",
            ),
            (&["31/12/24"], b',', CellFormat::String, &unclear("31/12/24")),
            (&["31-Dec-2024"], b',', CellFormat::String, &not_a_time("31-Dec-2024")),
            (&["12:30", "14:00"], b',', CellFormat::String, &not_a_time("12:30")),
            (
                &["yes", "no"],
                b',',
                CellFormat::String,
                "as \"yes\" is a word: write true or false",
            ),
            (&["x", "y"], b',', CellFormat::String, ""),
            (&["['a', 'b']", "[]"], b';', CellFormat::List, ""),
            (&["TRUE", "false"], b',', CellFormat::Bool, ""),
            (&["2024-05-01", "2024-05-02"], b',', CellFormat::YearFirst, ""),
            (
                &["2024-05-01", "2024-05-02 08:00:00"],
                b',',
                CellFormat::YearFirst,
                "in UTC, as there is no time zone",
            ),
            (&["13/05/2024", "01/05/2024"], b',', CellFormat::DayFirst, ""),
            (&["05/13/2024", "01/05/2024"], b',', CellFormat::MonthFirst, ""),
            (&["01.05.2024"], b';', CellFormat::DayFirst, ""),
            (&["03/05/2024"], b',', CellFormat::String, &unclear("03/05/2024")),
            (
                &["417", "00417"],
                b',',
                CellFormat::String,
                "as \"00417\" begins with a zero",
            ),
            (
                &["5", "cheap", "6"],
                b',',
                CellFormat::String,
                "because of \"cheap\" in line 3, while 2 of 3 cells are numbers",
            ),
            (&["red", "blue", "5"], b',', CellFormat::String, ""),
            (&[], b',', CellFormat::Integer, ""),
        ] {
            assert_eq!(infer(cells, column_separator), (format, reason.to_owned()), "{cells:?}");
        }
    }

    #[test]
    fn a_requested_type_applies_to_all_cells() {
        let format = |cells: &[(u64, &str)], declared_type| best_format_for_type(cells, declared_type, b',').format;
        assert_eq!(format(&[(2, "1,5")], AttributeType::Float), CellFormat::DecimalComma);
        assert_eq!(format(&[(2, "00417")], AttributeType::Integer), CellFormat::Integer);
        assert_eq!(format(&[(2, "cheap")], AttributeType::Float), CellFormat::Float);
        let column = best_format_for_type(&[(2, "cheap"), (3, "1,5 €")], AttributeType::Float, b',');
        assert_eq!(
            (column.parse_cell("1,5 €"), column.parse_cell("cheap")),
            (Some(float(1.5)), None)
        );
        assert_eq!(
            format(&[(2, "03/05/2024")], AttributeType::Timestamp),
            CellFormat::DayFirst
        );
    }

    #[test]
    fn the_column_separator_decides_what_a_comma_in_a_declared_float_means() {
        for (cell, separator, expected) in [("1,234", b',', 1234.0), ("1,234", b';', 1.234), ("0,125", b',', 0.125)] {
            let column = best_format_for_type(&[(2, cell)], AttributeType::Float, separator);
            assert_eq!(column.parse_cell(cell), Some(float(expected)), "{cell}");
        }
    }
}
