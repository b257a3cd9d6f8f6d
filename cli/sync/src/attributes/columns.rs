//! Finds the type of a column from all its cells. Pure.

use clap::ValueEnum;
use omma_client::proto::AttributeValue;

use super::cells::{CellFormat, Moment, Type, is_code, value};
use super::units::{unit_of, without_unit};

/// Notation of a column, and the reason for it, if that is not obvious.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ColumnNotation {
    pub(super) reading: CellFormat,
    /// The unit that all cells have.
    unit: Option<&'static str>,
    pub(super) why: Option<String>,
}

impl ColumnNotation {
    /// The column is text, whatever its cells look like.
    pub(super) fn text(why: String) -> Self {
        Self {
            reading: CellFormat::String,
            unit: None,
            why: Some(why),
        }
    }

    /// Parses a cell; `None` if it has another notation.
    pub(super) fn value(&self, cell: &str) -> Option<AttributeValue> {
        let number = self.unit.and_then(|unit| without_unit(cell, unit));
        value(number.unwrap_or(cell), self.reading)
    }
}

/// Finds the notation of a column. `cells` are its non-empty cells with their line numbers. Unless commas separate the
/// columns, a comma in a number is more likely a decimal comma.
pub(super) fn reading_of(cells: &[(u64, &str)], separator: u8) -> ColumnNotation {
    let mut readings = CellFormat::value_variants().to_vec();
    if separator == b',' {
        readings.swap(2, 3);
    }
    let unit = first_unit(cells).filter(|unit| cells.iter().all(|(_, cell)| without_unit(cell, unit).is_some()));
    let numbers = without(cells, unit);
    let fits = |reading: &CellFormat| numbers.iter().all(|(_, cell)| value(cell, *reading).is_some());
    let reading = readings.iter().copied().find(fits).unwrap_or(CellFormat::String);
    if let Some(why) = better_as_text(&numbers, reading).or_else(|| ambiguous_separator(&numbers, reading, separator)) {
        return ColumnNotation::text(why);
    }
    let why = match reading {
        CellFormat::String => {
            odd_cell(&without(cells, first_unit(cells)), &readings).or_else(|| unknown_notation(cells))
        }
        _ => how(&numbers, reading, unit),
    };
    ColumnNotation { reading, unit, why }
}

/// For a column whose name sets its type: the notation that fits most cells.
pub(super) fn reading_as(cells: &[(u64, &str)], kind: Type) -> ColumnNotation {
    let unit = first_unit(cells).filter(|_| matches!(kind, Type::Integer | Type::Float));
    let numbers = without(cells, unit);
    let fitting = |reading: &CellFormat| {
        numbers
            .iter()
            .filter(|(_, cell)| value(cell, *reading).is_some())
            .count()
    };
    // The first of equally good ones.
    let reading = kind
        .readings()
        .into_iter()
        .rev()
        .max_by_key(fitting)
        .unwrap_or(CellFormat::String);
    ColumnNotation {
        reading,
        unit,
        why: how(&numbers, reading, unit),
    }
}

fn first_unit(cells: &[(u64, &str)]) -> Option<&'static str> {
    cells.iter().find_map(|(_, cell)| unit_of(cell))
}

/// The cells, without the unit where they have it.
fn without<'a>(cells: &[(u64, &'a str)], unit: Option<&str>) -> Vec<(u64, &'a str)> {
    let number = |cell: &'a str| unit.and_then(|unit| without_unit(cell, unit)).unwrap_or(cell);
    cells.iter().map(|(line, cell)| (*line, number(cell))).collect()
}

/// Says how numbers and times are read, if that is not obvious.
fn how(cells: &[(u64, &str)], reading: CellFormat, unit: Option<&str>) -> Option<String> {
    let some = |is_such: fn(&Moment<'_>) -> bool| {
        let mut times = cells.iter().filter(|_| reading.kind() == Type::Timestamp);
        times.any(|(_, cell)| Moment::parse(cell).is_some_and(|moment| is_such(&moment)))
    };
    let parts = [
        unit.map(|unit| format!("in {unit}")),
        (reading == CellFormat::DecimalComma).then(|| "with a decimal comma".to_owned()),
        (reading == CellFormat::CommaGroups).then(|| "with separated thousands".to_owned()),
        some(|moment| moment.has_short_year()).then(|| "with years from 1970 to 2069".to_owned()),
        some(|moment| moment.lacks_zone()).then(|| "in UTC, as there is no time zone".to_owned()),
    ];
    let parts: Vec<String> = parts.into_iter().flatten().collect();
    (!parts.is_empty()).then(|| parts.join(", "))
}

/// Explains why a column is text although its cells look like numbers or times.
fn better_as_text(cells: &[(u64, &str)], reading: CellFormat) -> Option<String> {
    match reading.kind() {
        Type::Integer | Type::Float => cells
            .iter()
            .find_map(|(_, cell)| Some(format!("as {cell:?} {}", is_code(cell)?))),
        Type::Timestamp => {
            let others = [CellFormat::YearFirst, CellFormat::DayFirst, CellFormat::MonthFirst]
                .into_iter()
                .filter(|r| *r != reading);
            let mut others = others.filter(|other| cells.iter().all(|(_, cell)| value(cell, *other).is_some()));
            let cell = others.find_map(|other| {
                cells
                    .iter()
                    .find(|(_, cell)| value(cell, other) != value(cell, reading))
            });
            cell.map(|(_, cell)| format!("as it is unclear which part of {cell:?} is the day: write it as 2024-12-31"))
        }
        _ => None,
    }
}

/// Explains that a number such as 1.234 may be about one or more than a thousand. Only where commas separate the
/// columns, points and commas in numbers are certainly those of programs.
fn ambiguous_separator(cells: &[(u64, &str)], reading: CellFormat, separator: u8) -> Option<String> {
    let parts = |cell: &str| {
        let (whole, rest) = cell.trim_start_matches(['-', '+']).split_once(['.', ','])?;
        let all_digits = [whole, rest]
            .iter()
            .all(|part| part.bytes().all(|b| b.is_ascii_digit()));
        let of_three = (1..=3).contains(&whole.len()) && !whole.starts_with('0') && rest.len() == 3;
        (all_digits && of_three).then(|| (whole.to_owned(), rest.to_owned()))
    };
    let separated: Vec<&str> = cells
        .iter()
        .map(|(_, cell)| *cell)
        .filter(|cell| cell.contains(['.', ',']))
        .collect();
    let (whole, rest) = parts(separated.first()?)?;
    let unclear =
        reading.kind() == Type::Float && separator != b',' && separated.iter().all(|cell| parts(cell).is_some());
    let cell = separated[0];
    unclear
        .then(|| format!("as {cell:?} may be {whole}{rest} or {whole}.{rest}: write {whole}{rest} or {whole}.{rest}0"))
}

/// Explains why a column is text although at least half of its cells look like numbers, times or bools.
fn unknown_notation(cells: &[(u64, &str)]) -> Option<String> {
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
    let most = |is_such: &dyn Fn(&str) -> bool| {
        let such: Vec<&str> = cells
            .iter()
            .map(|(_, cell)| *cell)
            .filter(|cell| is_such(cell))
            .collect();
        such.first().copied().filter(|_| such.len() * 2 >= cells.len())
    };
    let has_month = |cell: &str| {
        let mut words = cell.split(|c: char| !c.is_alphabetic()).map(str::to_lowercase);
        cell.contains(|c: char| c.is_ascii_digit())
            && words.any(|word| word.len() > 2 && MONTHS.iter().any(|month| month.starts_with(&word)))
    };
    // Two or three numbers of at most four digits.
    let has_parts = |cell: &str| {
        let parts: Vec<&str> = cell.split([':', '/', '.', '-', ' ']).collect();
        let all_numbers = parts.iter().all(|part| part.len() <= 4 && part.parse::<u16>().is_ok());
        all_numbers && (parts.len() > 2 || cell.contains(':'))
    };
    let is_time = |cell: &str| has_month(cell) || has_parts(cell);
    if let Some(cell) = most(&is_time) {
        return Some(format!(
            "as {cell:?} is not a time in a known notation: write it as 2024-12-31 14:30"
        ));
    }
    let is_bool = |cell: &str| BOOLS.contains(&cell.to_lowercase().as_str());
    if let Some((_, cell)) = cells.first().filter(|_| cells.iter().all(|(_, cell)| is_bool(cell))) {
        return Some(format!("as {cell:?} is a word: write true or false"));
    }
    most(&is_mostly_number).map(|cell| format!("as {cell:?} is more than a number"))
}

/// Whether a cell begins with a digit, or has as many digits as letters.
fn is_mostly_number(cell: &str) -> bool {
    let digits = cell.chars().filter(char::is_ascii_digit).count();
    let letters = cell.chars().filter(|c| c.is_alphabetic()).count();
    cell.starts_with(|c: char| c.is_ascii_digit()) || (digits > 0 && digits >= letters)
}

/// The first cell that made a column text, if at least half of the cells have a narrower type.
fn odd_cell(cells: &[(u64, &str)], readings: &[CellFormat]) -> Option<String> {
    let narrow = readings
        .iter()
        .filter(|reading| !matches!(reading, CellFormat::String | CellFormat::Strings));
    let fitting = |reading: CellFormat| cells.iter().filter(|(_, cell)| value(cell, reading).is_some()).count();
    let (most, reading) = narrow
        .map(|reading| (fitting(*reading), *reading))
        .max_by_key(|(count, _)| *count)?;
    let (line, cell) = cells
        .iter()
        .find(|(_, cell)| value(cell, reading).is_none())
        .filter(|_| most * 2 >= cells.len())?;
    let others = match reading.kind() {
        Type::Timestamp => "times",
        Type::Bool => "bools",
        Type::Strings => "lists",
        _ => "numbers",
    };
    Some(format!(
        "because of {cell:?} in line {line}, while {most} of {} cells are {others}",
        cells.len()
    ))
}

#[cfg(test)]
mod tests {
    use omma_client::attributes::float;

    use super::*;

    fn notation(cells: &[&str], separator: u8) -> (CellFormat, String) {
        let cells: Vec<_> = (2..).zip(cells.iter().copied()).collect();
        let ColumnNotation { reading, why, .. } = reading_of(&cells, separator);
        (reading, why.unwrap_or_default())
    }

    #[test]
    fn all_cells_decide_the_type_of_a_column() {
        let unclear = |cell| format!("as it is unclear which part of {cell:?} is the day: write it as 2024-12-31");
        let not_a_time = |cell| format!("as {cell:?} is not a time in a known notation: write it as 2024-12-31 14:30");
        for (cells, separator, reading, why) in [
            (&["1", "2"][..], b',', CellFormat::Integer, ""),
            (&["1", "2.5"], b';', CellFormat::Float, ""),
            (&["1,5", "2"], b';', CellFormat::DecimalComma, "with a decimal comma"),
            (&["1,5", "2"], b',', CellFormat::DecimalComma, "with a decimal comma"),
            (
                &["1,234", "17"],
                b',',
                CellFormat::CommaGroups,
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
                "as \"12 pcs\" is more than a number",
            ),
            (
                &["CHF 12.50", "CHF 1'200.00"],
                b';',
                CellFormat::CommaGroups,
                "in CHF, with separated thousands",
            ),
            (
                &["Fr. 12.50", "Fr. 7"],
                b';',
                CellFormat::String,
                "as \"Fr. 12.50\" is more than a number",
            ),
            (
                &["0171/123", "4,5/5"],
                b';',
                CellFormat::String,
                "as \"0171/123\" is more than a number",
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
            assert_eq!(notation(cells, separator), (reading, why.to_owned()), "{cells:?}");
        }
    }

    #[test]
    fn a_requested_type_applies_to_all_cells() {
        let reading = |cells: &[(u64, &str)], kind| reading_as(cells, kind).reading;
        assert_eq!(reading(&[(2, "1,5")], Type::Float), CellFormat::DecimalComma);
        assert_eq!(reading(&[(2, "00417")], Type::Integer), CellFormat::Integer);
        assert_eq!(reading(&[(2, "cheap")], Type::Float), CellFormat::Float);
        let odd = reading_as(&[(2, "cheap"), (3, "1,5 €")], Type::Float);
        assert_eq!((odd.value("1,5 €"), odd.value("cheap")), (Some(float(1.5)), None));
        assert_eq!(reading(&[(2, "03/05/2024")], Type::Timestamp), CellFormat::DayFirst);
    }
}
