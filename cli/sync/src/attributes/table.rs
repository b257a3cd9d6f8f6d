//! Reads tables with a header, as spreadsheets and programs save them.

use std::collections::HashSet;
use std::path::Path;

use csv::StringRecord;

use super::cells::{Type, is_nothing};
use super::columns::{ColumnNotation, reading_as, reading_of};
use super::odd_values::OddValues;
use super::text::{records, separator};
use super::{AsText, Attributes, Table, keep, split_name};
use crate::kind::{Kind, of_name};
use crate::sources::left_out::Examples;

/// Names of the column that identifies the pictures, in any case.
const ID_COLUMNS: [&str; 7] = ["id", "file", "filename", "file name", "file_name", "path", "sourcefile"];

struct Column {
    at: usize,
    name: String,
    declared_type: Option<Type>,
    notation: ColumnNotation,
    is_empty: bool,
}

pub(super) fn parse(text: &str, as_text: &AsText) -> Result<Table, String> {
    let whole = text;
    let (separator, separated, text) = separator(text, is_id);
    let (headers, mut rows) = records(text, separator)?;
    set_lines(whole, whole.len() - text.len(), &mut rows);
    // Spreadsheets also save rows that were emptied.
    rows.retain(|row| row.iter().any(|cell| !cell.is_empty()));
    let is_beyond = |row: &&StringRecord| row.iter().skip(headers.len()).any(|cell| !cell.is_empty());
    if let Some(row) = rows.iter().find(is_beyond) {
        let line = line(row);
        let cells = row.len();
        let columns = headers.len();
        return Err(format!(
            "line {line} has {cells} cells for {columns} columns: a cell with a separator in it needs quotes"
        ));
    }
    let id_column = id_column(&headers, &rows)?;
    let has_id = |row: &StringRecord| row.get(id_column).is_some_and(|id| !id.is_empty());
    let mut nameless = Examples::default();
    rows.iter()
        .filter(|row| !has_id(row))
        .for_each(|row| nameless.add(&format!("line {}", line(row))));
    // Such as a row with totals.
    rows.retain(has_id);
    let (columns, unnamed) = columns(&headers, &rows, id_column, separator, as_text)?;
    let mut named = Vec::new();
    let mut nothing = Examples::default();
    let mut odd = OddValues::default();
    for row in &rows {
        let line = line(row);
        let id = row.get(id_column).unwrap_or_default();
        let mut attributes = Attributes::new();
        for column in &columns {
            let cell = row.get(column.at).unwrap_or_default();
            if stands_for_nothing(cell, column.declared_type) {
                if !cell.is_empty() {
                    nothing.add(&format!("{cell:?}"));
                }
                continue;
            }
            let name = &column.name;
            match column.notation.value(cell) {
                Some(value) => _ = attributes.insert(name.clone(), value),
                // Only if the column's name says its type.
                None => odd.add(
                    name,
                    &format!(
                        "line {line}, {name}: {cell:?} is not of type {:?}",
                        column.notation.reading.kind()
                    ),
                ),
            }
        }
        keep(&mut named, id, attributes, line as usize)?;
    }
    let mut understood = understood(separated, &columns, unnamed, &nothing);
    if let Some(name) = headers.get(id_column).filter(|name| !is_id(name)) {
        if names_picture(name) {
            return Err(format!(
                "the first line must name the columns, such as id,price, but has {name}"
            ));
        }
        understood += &format!("; {name} names the pictures");
    }
    if nameless.count > 0 {
        understood += &format!(
            "; left out: {}",
            nameless.describe("row without an id", "rows without an id")
        );
    }
    Ok(Table {
        first_odd_values: odd.first_by_attribute(),
        odd: odd.summarise(&named)?,
        named,
        understood: Some(understood),
    })
}

/// Sets the line of each row. The reader names the line before if a row follows an empty line or a line break of two
/// characters. `start`: where the reader began in `text`.
fn set_lines(text: &str, start: usize, rows: &mut [StringRecord]) {
    let bytes = text.as_bytes();
    let mut line = 1;
    let mut counted = 0;
    for row in rows {
        let Some(mut position) = row.position().cloned() else {
            continue;
        };
        let rest = bytes.get(start + position.byte() as usize..).unwrap_or_default();
        let begin = bytes.len() - rest.len() + rest.iter().take_while(|byte| b"\r\n".contains(byte)).count();
        line += bytes[counted..begin].iter().filter(|byte| **byte == b'\n').count() as u64;
        counted = begin;
        position.set_line(line);
        row.set_position(Some(position));
    }
}

fn line(row: &StringRecord) -> u64 {
    row.position().map_or(0, csv::Position::line)
}

pub(super) fn is_id(header: &str) -> bool {
    ID_COLUMNS.iter().any(|name| header.eq_ignore_ascii_case(name))
}

/// In a column whose name sets the type string, only an empty cell has no value: "NA" may be a country.
fn stands_for_nothing(cell: &str, declared_type: Option<Type>) -> bool {
    cell.is_empty() || (declared_type != Some(Type::String) && is_nothing(cell))
}

/// Finds the column that names the pictures. Of several candidates, takes the one with most dots, as file names have
/// them. The others number rows or name folders. Without a candidate, takes one in which at least half of the cells
/// name pictures: the header may be in any language.
pub(super) fn id_column(headers: &StringRecord, rows: &[StringRecord]) -> Result<usize, String> {
    let files = |at: usize| {
        rows.iter()
            .filter(|row| row.get(at).is_some_and(|cell| cell.contains('.')))
            .count()
    };
    let called = (0..headers.len())
        .rev()
        .filter(|at| headers.get(*at).is_some_and(is_id));
    let pictures = |at: &usize| {
        let cells = || {
            rows.iter()
                .filter_map(|row| row.get(*at))
                .filter(|cell| !cell.is_empty())
        };
        let named = cells().filter(|cell| names_picture(cell)).count();
        named > 0 && named * 2 >= cells().count()
    };
    called
        .max_by_key(|at| files(*at))
        .or_else(|| (0..headers.len()).find(pictures))
        .ok_or_else(|| {
            if headers.is_empty() {
                return "is empty".to_owned();
            }
            let names: Vec<_> = headers.iter().take(10).collect();
            format!("there is no column \"id\" or \"file\", only: {}", names.join(", "))
        })
}

fn names_picture(cell: &str) -> bool {
    let name = Path::new(cell);
    name.extension().is_some() && matches!(of_name(name), Kind::Picture | Kind::Video | Kind::Archive)
}

/// All columns except that of the ids, and the number of columns without a name.
fn columns(
    headers: &StringRecord,
    rows: &[StringRecord],
    id_column: usize,
    separator: u8,
    as_text: &AsText,
) -> Result<(Vec<Column>, usize), String> {
    let mut columns = Vec::new();
    let mut unnamed = 0;
    let mut names = HashSet::new();
    for (at, header) in headers.iter().enumerate().filter(|(at, _)| *at != id_column) {
        let (name, declared_type) = split_name(header);
        // Headers may contain line breaks that only serve their layout.
        let name: String = name.chars().map(|c| if c.is_control() { ' ' } else { c }).collect();
        if name.is_empty() {
            unnamed += 1;
            continue;
        }
        if !names.insert(name.clone()) {
            return Err(format!("two columns are called {name:?}"));
        }
        let cells = rows.iter().filter_map(|row| Some((line(row), row.get(at)?)));
        let cells: Vec<_> = cells
            .filter(|(_, cell)| !stands_for_nothing(cell, declared_type))
            .collect();
        let notation = match (declared_type, as_text.get(&name)) {
            (Some(kind), _) => reading_as(&cells, kind),
            (None, Some(why)) => ColumnNotation::text(why.clone()),
            (None, None) => reading_of(&cells, separator),
        };
        let is_empty = cells.is_empty();
        columns.push(Column {
            at,
            name,
            declared_type,
            notation,
            is_empty,
        });
    }
    Ok((columns, unnamed))
}

/// One sentence on the type of each column, and the reason for it.
fn understood(separated: &str, columns: &[Column], unnamed: usize, nothing: &Examples) -> String {
    let column = |column: &Column| {
        let kind = column.notation.reading.kind().name();
        match &column.notation.why {
            _ if column.is_empty => format!("{} has no values", column.name),
            Some(why) => format!("{} is {kind} ({why})", column.name),
            None => format!("{} is {kind}", column.name),
        }
    };
    let mut parts = vec![format!("columns separated by {separated}")];
    parts.extend(columns.iter().map(column));
    match unnamed {
        0 => {}
        1 => parts.push("a column without a name is left out".into()),
        n => parts.push(format!("{n} columns without a name are left out")),
    }
    if nothing.count > 0 {
        parts.push(format!("empty: {}", nothing.describe("cell", "cells")));
    }
    parts.join("; ")
}

#[cfg(test)]
mod tests;
