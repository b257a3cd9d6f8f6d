//! Reads a single column of a CSV or TSV file as text. Each row describes one image.

use std::collections::HashMap;
use std::path::Path;

use super::table::{find_id_column, is_id_header};
use super::text;
use crate::encoding;

/// The maximum number of column names in an error message.
const MAX_LISTED_COLUMNS: usize = 20;

/// Returns the non-empty cells of one column, by image ID. Reads the column `column_name`, or if that is `None`, the
/// first of `default_names` that exists.
///
/// # Errors
/// Fails if the file cannot be parsed, the column does not exist, or an image has two different values.
pub fn read_column(
    path: &Path,
    column_name: Option<&str>,
    default_names: &[&str],
) -> Result<HashMap<String, String>, String> {
    let bytes = std::fs::read(path).map_err(|e| format!("cannot read {}: {e}", path.display()))?;
    encoding::decode(bytes)
        .and_then(|(text, _used_fallback_encoding)| parse_column(&text, column_name, default_names))
        .map_err(|reason| format!("{}: {reason}", path.display()))
}

fn parse_column(
    text: &str,
    column_name: Option<&str>,
    default_names: &[&str],
) -> Result<HashMap<String, String>, String> {
    let (separator, _separator_name, text) = text::detect_separator(text, is_id_header);
    let (headers, rows) = text::parse_records(text, separator)?;
    let id_column = find_id_column(&headers, &rows)?;
    let names = column_name.map_or_else(|| default_names.to_vec(), |name| vec![name]);
    let position = |name: &&str| headers.iter().position(|header| header.eq_ignore_ascii_case(name));
    let column = names.iter().find_map(position).ok_or_else(|| {
        let available_names: Vec<_> = headers.iter().take(MAX_LISTED_COLUMNS).collect();
        format!(
            "there is no column {}, only: {}",
            names.join(" or "),
            available_names.join(", ")
        )
    })?;

    let mut values = HashMap::new();
    for row in &rows {
        let id = row.get(id_column).unwrap_or_default();
        let cell = row.get(column).unwrap_or_default();
        if id.is_empty() || cell.is_empty() {
            continue;
        }
        if let Some(earlier_value) = values.insert(id.to_owned(), cell.to_owned())
            && earlier_value != cell
        {
            return Err(format!("{id:?} occurs twice, as {earlier_value:?} and {cell:?}"));
        }
    }
    Ok(values)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_column_is_read_as_text() {
        let default_names = ["label", "class"];
        let table = "path;Class;size\na.jpg;007;1\nb.jpg;;2\na.jpg;007;3\n";
        let read = |column_name| parse_column(table, column_name, &default_names);
        assert_eq!(read(None).unwrap(), [("a.jpg".to_owned(), "007".to_owned())].into());
        assert_eq!(
            read(Some("size")).unwrap_err(),
            "\"a.jpg\" occurs twice, as \"1\" and \"3\""
        );
        assert_eq!(
            read(Some("kind")).unwrap_err(),
            "there is no column kind, only: path, Class, size"
        );
    }
}
