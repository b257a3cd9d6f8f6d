//! Formats an image's attributes and file metadata for tables. `omma get` and `--json` show the exact values.

use omma_cli_common::text::format_size;
use omma_client::proto::attribute_value::Kind;
use omma_client::proto::{AttributeValue, Image};
use omma_cluster::schema::built_in;
use omma_common::file_attributes::{Attributes, TAKEN_ATTRIBUTE};
use omma_terminal::table::Column;
use prost_types::Timestamp;

/// The file attributes that [`file_cells`] shows.
pub(super) const FILE_CELL_ATTRIBUTES: [&str; 4] = [TAKEN_ATTRIBUTE, "width", "height", "bytes"];
/// Longer values, such as OCR text, are truncated.
const MAX_VALUE_CHARS: usize = 40;

/// Returns the columns for [`file_cells`].
pub(super) fn file_columns() -> [Column<'static>; 3] {
    [
        Column::left("taken"),
        Column::right("dimensions"),
        Column::right("size"),
    ]
}

/// Formats the capture time, the dimensions and the file size. Unknown values are empty.
pub(super) fn file_cells(file_attributes: &Attributes) -> [String; 3] {
    let [taken, width, height, bytes] = FILE_CELL_ATTRIBUTES.map(|name| file_attributes.get(name));
    let dimensions = width
        .zip(height)
        .map(|(width, height)| format!("{}x{}", format_value(width), format_value(height)));
    let size = match bytes.and_then(|value| value.kind.as_ref()) {
        Some(Kind::IntegerValue(bytes)) => u64::try_from(*bytes).ok().map(format_size),
        _ => None,
    };
    [taken.map(format_value), dimensions, size].map(Option::unwrap_or_default)
}

/// Returns the values that the server has computed for `image`, such as tags, without those of built-in fields.
pub(super) fn computed_values(image: &Image) -> Attributes {
    let mut values = image.fields.clone();
    values.retain(|name, _| !name.starts_with(built_in::PREFIX));
    values
}

/// Formats the attributes that are not empty, as in `price=9.5 title="Red boot"`.
pub(super) fn format_attributes(attributes: &Attributes) -> String {
    let mut pairs = Vec::new();
    for (name, value) in attributes {
        let text = format_value(value);
        if text.contains(' ') {
            pairs.push(format!("{name}=\"{text}\""));
        } else if !text.is_empty() {
            pairs.push(format!("{name}={text}"));
        }
    }
    pairs.join(" ")
}

/// Formats a value on one short line.
pub(super) fn format_value(value: &AttributeValue) -> String {
    match &value.kind {
        Some(Kind::StringValue(text)) => shorten(text),
        Some(Kind::StringListValue(list)) => shorten(&list.values.join(",")),
        Some(Kind::NumberListValue(list)) => {
            let numbers: Vec<String> = list.values.iter().map(f64::to_string).collect();
            shorten(&numbers.join(","))
        }
        Some(Kind::IntegerValue(number)) => number.to_string(),
        Some(Kind::FloatValue(number)) => format_float(*number),
        Some(Kind::BoolValue(flag)) => flag.to_string(),
        Some(Kind::TimestampValue(time)) => format_time(*time),
        None => String::new(),
    }
}

/// Formats a time as "2024-05-17 14:03".
pub(super) fn format_time(time: Timestamp) -> String {
    let text = time.to_string().replace('T', " ");
    format!("{text:.16}")
}

/// Rounds to four decimal places, or uses scientific notation if that would hide the value.
fn format_float(number: f64) -> String {
    if number != 0.0 && number.abs() < 1e-3 {
        return format!("{number:.2e}");
    }
    let text = format!("{number:.4}");
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}

fn shorten(text: &str) -> String {
    let line = text.replace(char::is_whitespace, " ");
    match line.char_indices().nth(MAX_VALUE_CHARS) {
        Some((end, _)) => format!("{}…", &line[..end]),
        None => line,
    }
}

#[cfg(test)]
mod tests {
    use omma_client::attributes::{float, string};

    use super::*;

    #[test]
    fn attributes_are_short_and_empty_ones_are_omitted() {
        let attributes = Attributes::from([
            ("note".to_owned(), string("")),
            ("price".to_owned(), float(9.5)),
            ("title".to_owned(), string("Red\nboot")),
        ]);
        assert_eq!(format_attributes(&attributes), "price=9.5 title=\"Red boot\"");
        assert_eq!(shorten(&"猫".repeat(41)), "猫".repeat(40) + "…");
        assert_eq!(
            [0.0, 100.0, 0.123_456, 0.000_02].map(format_float),
            ["0", "100", "0.1235", "2.00e-5"]
        );
    }
}
