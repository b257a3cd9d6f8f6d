//! Parses CSV and TSV files with a header line.
//!
//! Each row holds the attributes of one image, for `omma index --attributes`. A header may declare the type of its
//! column, as in `name:type`. Otherwise the type is inferred from the cells. A *placeholder* is a cell that stands for
//! a missing value, such as "n/a" or "-".

use std::collections::HashSet;
use std::path::Path;

use csv::StringRecord;
use omma_common::file_attributes::Attributes;

use super::cells::{AttributeType, is_placeholder};
use super::columns::{ColumnParser, best_format_for_type, format_for_collection_type, infer_format};
use super::invalid_values::InvalidValues;
use super::text::{detect_separator, parse_records};
use super::{AttributeTable, ColumnTypes, push_row, split_name_and_type};
use crate::kind::{FileKind, classify_name};
use crate::sources::skipped::CountWithExample;

/// The case-insensitive names of the column that identifies the images.
const ID_COLUMNS: [&str; 7] = ["id", "file", "filename", "file name", "file_name", "path", "sourcefile"];

struct Column {
    index: usize,
    name: String,
    declared_type: Option<AttributeType>,
    parser: ColumnParser,
    is_empty: bool,
}

/// Parses a table. `column_types` applies to the columns whose header declares no type.
pub(super) fn parse(text: &str, column_types: &ColumnTypes) -> Result<AttributeTable, String> {
    let full_text = text;
    let (separator, separator_name, text) = detect_separator(text, is_id_header);
    let (headers, mut rows) = parse_records(text, separator)?;
    fix_line_numbers(full_text, full_text.len() - text.len(), &mut rows);

    // Skip blank rows. Spreadsheet programs still export a row after the user has cleared all its cells.
    rows.retain(|row| row.iter().any(|cell| !cell.is_empty()));
    let has_extra_cells = |row: &&StringRecord| row.iter().skip(headers.len()).any(|cell| !cell.is_empty());
    if let Some(row) = rows.iter().find(has_extra_cells) {
        let line = line_number(row);
        let cells = row.len();
        let columns = headers.len();
        return Err(format!(
            "line {line} has {cells} cells for {columns} columns: a cell with a separator in it needs quotes"
        ));
    }

    let id_column = find_id_column(&headers, &rows)?;
    let has_id = |row: &StringRecord| row.get(id_column).is_some_and(|id| !id.is_empty());
    let mut rows_without_id = CountWithExample::default();
    for row in rows.iter().filter(|row| !has_id(row)) {
        rows_without_id.add(&format!("line {}", line_number(row)));
    }
    // Skip rows without an ID, such as a row of totals.
    rows.retain(has_id);

    let (columns, unnamed_count) = infer_columns(&headers, &rows, id_column, separator, column_types)?;
    let mut parsed_rows = Vec::new();
    let mut placeholders = CountWithExample::default();
    let mut invalid_values = InvalidValues::default();
    for row in &rows {
        let line = line_number(row);
        let id = row.get(id_column).unwrap_or_default();
        let mut attributes = Attributes::new();
        for column in &columns {
            let cell = row.get(column.index).unwrap_or_default();
            if is_missing_value(cell, column.declared_type) {
                if !cell.is_empty() {
                    placeholders.add(&format!("{cell:?}"));
                }
                continue;
            }
            let name = &column.name;
            match column.parser.parse_cell(cell) {
                Some(value) => {
                    attributes.insert(name.clone(), value);
                }
                // A cell can only be invalid if its type is declared, since an inferred type fits all cells.
                None => invalid_values.add(
                    name,
                    &format!(
                        "line {line}, {name}: {cell:?} is not of type {:?}",
                        column.parser.format.value_type()
                    ),
                ),
            }
        }
        push_row(&mut parsed_rows, id, attributes, line as usize)?;
    }

    let mut summary = summarize_types(separator_name, &columns, unnamed_count, &placeholders);
    // If the ID column has no standard header, it was recognized by its cells, so tell the user which column it is.
    // If its header is itself an image file name, the file has no header line.
    if let Some(name) = headers.get(id_column).filter(|name| !is_id_header(name)) {
        if is_image_name(name) {
            return Err(format!(
                "the first line must name the columns, such as id,price, but has {name}"
            ));
        }
        summary += &format!("; {name} is the ID column");
    }
    if rows_without_id.count > 0 {
        summary += &format!(
            "; left out: {}",
            rows_without_id.describe("row without an ID", "rows without an ID")
        );
    }
    Ok(AttributeTable {
        first_errors: invalid_values.first_error_by_attribute(),
        invalid_values: invalid_values.summarize(&parsed_rows)?,
        rows: parsed_rows,
        summary: Some(summary),
    })
}

/// Corrects the line number of each row. The CSV reader is off by one after an empty line or a CRLF line break. `start`
/// is the offset in `text` at which the reader began.
fn fix_line_numbers(text: &str, start: usize, rows: &mut [StringRecord]) {
    let bytes = text.as_bytes();
    let mut line = 1;
    let mut scanned_bytes = 0;
    for row in rows {
        let Some(mut position) = row.position().cloned() else {
            continue;
        };
        // The reported position may point at line breaks that precede the row, so skip them.
        let rest = bytes.get(start + position.byte() as usize..).unwrap_or_default();
        let row_start = bytes.len() - rest.len() + rest.iter().take_while(|byte| b"\r\n".contains(byte)).count();
        line += bytes[scanned_bytes..row_start]
            .iter()
            .filter(|byte| **byte == b'\n')
            .count() as u64;
        scanned_bytes = row_start;
        position.set_line(line);
        row.set_position(Some(position));
    }
}

fn line_number(row: &StringRecord) -> u64 {
    row.position().map_or(0, csv::Position::line)
}

pub(super) fn is_id_header(header: &str) -> bool {
    ID_COLUMNS.iter().any(|name| header.eq_ignore_ascii_case(name))
}

/// Returns whether a cell has no value. Placeholders are kept in a declared string column, where "NA" may be a country.
fn is_missing_value(cell: &str, declared_type: Option<AttributeType>) -> bool {
    cell.is_empty() || (declared_type != Some(AttributeType::String) && is_placeholder(cell))
}

/// Finds the column that identifies the images.
///
/// Normally its header is one of [`ID_COLUMNS`]. If there are several such columns, the one with the most file names
/// (cells with a dot) wins. If there is none, for example because the headers are in another language, picks the first
/// column in which at least half of the cells are image file names.
pub(super) fn find_id_column(headers: &StringRecord, rows: &[StringRecord]) -> Result<usize, String> {
    let count_file_names = |index: usize| {
        rows.iter()
            .filter(|row| row.get(index).is_some_and(|cell| cell.contains('.')))
            .count()
    };
    // `max_by_key` returns the last maximum, so reverse the order to let the leftmost column win a tie.
    let candidates = (0..headers.len())
        .rev()
        .filter(|index| headers.get(*index).is_some_and(is_id_header));
    let has_image_names = |index: &usize| {
        let cells = || {
            rows.iter()
                .filter_map(|row| row.get(*index))
                .filter(|cell| !cell.is_empty())
        };
        let image_count = cells().filter(|cell| is_image_name(cell)).count();
        image_count > 0 && image_count * 2 >= cells().count()
    };

    candidates
        .max_by_key(|index| count_file_names(*index))
        .or_else(|| (0..headers.len()).find(has_image_names))
        .ok_or_else(|| {
            if headers.is_empty() {
                return "is empty".to_owned();
            }
            let names: Vec<_> = headers.iter().take(10).collect();
            format!("there is no column \"id\" or \"file\", only: {}", names.join(", "))
        })
}

fn is_image_name(cell: &str) -> bool {
    let name = Path::new(cell);
    name.extension().is_some()
        && matches!(
            classify_name(name),
            FileKind::Image | FileKind::Video | FileKind::Archive
        )
}

/// Returns the attribute columns, and the number of columns that were skipped for having no name.
fn infer_columns(
    headers: &StringRecord,
    rows: &[StringRecord],
    id_column: usize,
    separator: u8,
    column_types: &ColumnTypes,
) -> Result<(Vec<Column>, usize), String> {
    let mut columns = Vec::new();
    let mut unnamed_count = 0;
    let mut names = HashSet::new();
    for (index, header) in headers.iter().enumerate().filter(|(index, _)| *index != id_column) {
        let (name, declared_type) = split_name_and_type(header);
        // Spreadsheet headers may contain line breaks for layout.
        let name: String = name.chars().map(|c| if c.is_control() { ' ' } else { c }).collect();
        if name.is_empty() {
            unnamed_count += 1;
            continue;
        }
        if !names.insert(name.clone()) {
            return Err(format!("two columns are called {name:?}"));
        }

        let cells = rows.iter().filter_map(|row| Some((line_number(row), row.get(index)?)));
        let cells: Vec<_> = cells
            .filter(|(_, cell)| !is_missing_value(cell, declared_type))
            .collect();
        let parser = match (declared_type, column_types.get(&name)) {
            (Some(kind), _) => best_format_for_type(&cells, kind, separator),
            (None, Some(column_type)) => format_for_collection_type(&cells, column_type, separator),
            (None, None) => infer_format(&cells, separator),
        };
        let is_empty = cells.is_empty();
        columns.push(Column {
            index,
            name,
            declared_type,
            parser,
            is_empty,
        });
    }
    Ok((columns, unnamed_count))
}

/// Summarizes the type of each column, and the reason for it.
fn summarize_types(
    separator_name: &str,
    columns: &[Column],
    unnamed_count: usize,
    placeholders: &CountWithExample,
) -> String {
    let describe_column = |column: &Column| {
        let kind = column.parser.format.value_type().name();
        match &column.parser.reason {
            _ if column.is_empty => format!("{} has no values", column.name),
            Some(reason) => format!("{} is {kind} ({reason})", column.name),
            None => format!("{} is {kind}", column.name),
        }
    };

    let mut parts = vec![format!("columns separated by {separator_name}")];
    parts.extend(columns.iter().map(describe_column));
    match unnamed_count {
        0 => {}
        1 => parts.push("a column without a name is left out".into()),
        n => parts.push(format!("{n} columns without a name are left out")),
    }
    if placeholders.count > 0 {
        parts.push(format!("empty: {}", placeholders.describe("cell", "cells")));
    }
    parts.join("; ")
}

#[cfg(test)]
mod tests;
