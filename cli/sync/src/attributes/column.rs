//! Reads a single column of a table as text.

use std::collections::HashMap;
use std::path::Path;

use super::table::{id_column, is_id};
use super::text;

/// The text in the column `wanted` for each picture, or in the first of `usual` that there is. Empty cells are left
/// out. A picture may be there several times, but with one text. An error is a whole sentence.
pub fn read_column(path: &Path, wanted: Option<&str>, usual: &[&str]) -> Result<HashMap<String, String>, String> {
    let bytes = std::fs::read(path).map_err(|e| format!("cannot read {}: {e}", path.display()))?;
    text::decode(bytes)
        .and_then(|(text, _)| column(&text, wanted, usual))
        .map_err(|why| format!("{}: {why}", path.display()))
}

fn column(text: &str, wanted: Option<&str>, usual: &[&str]) -> Result<HashMap<String, String>, String> {
    let (separator, _, text) = text::separator(text, is_id);
    let (headers, rows) = text::records(text, separator)?;
    let id_column = id_column(&headers, &rows)?;
    let names = wanted.map_or_else(|| usual.to_vec(), |name| vec![name]);
    let place = |name: &&str| headers.iter().position(|header| header.eq_ignore_ascii_case(name));
    let column = names.iter().find_map(place).ok_or_else(|| {
        let all: Vec<_> = headers.iter().take(20).collect();
        format!("there is no column {}, only: {}", names.join(" or "), all.join(", "))
    })?;
    let mut found = HashMap::new();
    for row in &rows {
        let id = row.get(id_column).unwrap_or_default();
        let cell = row.get(column).unwrap_or_default();
        if id.is_empty() || cell.is_empty() {
            continue;
        }
        if let Some(other) = found
            .insert(id.to_owned(), cell.to_owned())
            .filter(|other| other != cell)
        {
            return Err(format!("{id:?} occurs twice, as {other:?} and {cell:?}"));
        }
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_column_is_read_as_text() {
        let usual = ["label", "class"];
        let table = "path;Class;size\na.jpg;007;1\nb.jpg;;2\na.jpg;007;3\n";
        let of = |wanted| column(table, wanted, &usual);
        assert_eq!(of(None).unwrap(), [("a.jpg".to_owned(), "007".to_owned())].into());
        assert_eq!(
            of(Some("size")).unwrap_err(),
            "\"a.jpg\" occurs twice, as \"1\" and \"3\""
        );
        assert_eq!(
            of(Some("kind")).unwrap_err(),
            "there is no column kind, only: path, Class, size"
        );
    }
}
