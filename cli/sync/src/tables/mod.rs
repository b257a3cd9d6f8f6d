//! Reads the tables and lists that users type or save: attributes, labels, and lists of IDs, URLs or texts.
//!
//! A [`Table`] holds the cells of a CSV or JSON Lines file as text. One of its columns, the *ID column*, names the
//! images. A cell is kept as it was written, or an error or a note names its line.

mod id_column;
mod json_lines;
mod labels;
mod lists;
pub(crate) mod missing;
mod names;
mod separated;

use std::borrow::Cow;
use std::path::Path;

use omma_cli_common::text::decode_naming_encoding;

use crate::kind::{FileKind, classify_name};
pub use labels::Labels;
pub use lists::{List, ListKind};
pub use names::ImageNames;

/// The maximum number of column names in an error message.
const MAX_LISTED_COLUMNS: usize = 20;

/// How to recognize the column that says what a row is about.
#[derive(Clone, Copy)]
struct Key {
    /// Its usual headers, in lowercase and without spaces or punctuation.
    headers: &'static [&'static str],
    /// Whether a cell looks like one of its values.
    is_value: fn(&str) -> bool,
}

impl Key {
    const IMAGE: Self = Self {
        headers: &["id", "file", "filename", "path", "sourcefile"],
        is_value: is_file_name,
    };

    fn is_header(self, header: &str) -> bool {
        let letters = without_type(header).chars().filter(|c| c.is_alphanumeric());
        let letters = letters.map(|c| c.to_ascii_lowercase());
        self.headers.iter().any(|name| name.chars().eq(letters.clone()))
    }

    /// Returns whether at least half of the cells of `column` look like values of this key.
    fn fills(self, column: &Column) -> bool {
        let count = column.cells().filter(|cell| (self.is_value)(cell.text)).count();
        count > 0 && count * 2 >= column.cells.len()
    }
}

/// Removes the type from a header such as "id:string".
fn without_type(header: &str) -> &str {
    header.strip_suffix(":string").unwrap_or(header)
}

fn is_file_name(cell: &str) -> bool {
    let name = Path::new(cell);
    name.extension().is_some() && classify_name(name) != FileKind::Other
}

/// How a cell was written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Notation {
    /// Text between separators, whose type has to be inferred.
    Plain,
    /// A JSON string. The cell holds its content.
    JsonString,
    /// A JSON number, boolean or list. The cell holds it as JSON.
    JsonValue,
}

/// A cell with a value.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Cell<'a> {
    /// The line on which the cell's row begins, from 1. It identifies the row.
    pub(crate) line: usize,
    pub(crate) text: &'a str,
    pub(crate) notation: Notation,
}

/// A column. Empty cells take no space, because each line of JSON may have other keys.
#[derive(Debug, Default)]
pub(crate) struct Column {
    /// Empty if the column has no name.
    pub(crate) header: String,
    /// The texts of all cells, one after another.
    texts: String,
    cells: Vec<StoredCell>,
}

#[derive(Debug)]
struct StoredCell {
    line: usize,
    length: usize,
    notation: Notation,
}

impl Column {
    fn new(header: &str) -> Self {
        Self {
            // Spreadsheet headers may contain line breaks for layout.
            header: header.replace(char::is_control, " "),
            ..Self::default()
        }
    }

    fn push(&mut self, line: usize, text: &str, notation: Notation) {
        let length = text.len();
        self.texts.push_str(text);
        self.cells.push(StoredCell { line, length, notation });
    }

    /// Returns the cells from top to bottom.
    pub(crate) fn cells(&self) -> impl Iterator<Item = Cell<'_>> + Clone {
        let mut rest = self.texts.as_str();
        self.cells.iter().map(move |&StoredCell { line, length, notation }| {
            let text;
            (text, rest) = rest.split_at(length);
            Cell { line, text, notation }
        })
    }
}

/// The content of a CSV or JSON Lines file.
#[derive(Debug, Default)]
pub struct Table {
    pub(crate) columns: Vec<Column>,
    /// The line on which each row begins.
    row_lines: Vec<usize>,
    /// The character between the cells, or `None` for JSON Lines.
    pub(crate) separator: Option<u8>,
    /// The rows above the header, such as a title.
    title_rows: Vec<Vec<String>>,
    /// The line of a row that could be the header too, unless it names an image.
    rival_header_line: Option<usize>,
    /// What the user should know about how the file was read.
    pub(crate) notes: Vec<String>,
}

impl Table {
    /// Reads a table that has a row for each image. Performs blocking I/O.
    ///
    /// # Errors
    /// Fails if the file is unreadable or malformed. The message names the file, the line and the cause.
    pub fn read(path: &Path) -> Result<Self, String> {
        read_file(path, Self::parse)
    }

    /// `extension` is that of the file's name, in lowercase.
    pub(crate) fn parse(bytes: &[u8], extension: &str) -> Result<Self, String> {
        let (text, encoding_note) = decode(bytes, extension)?;
        let mut table = if json_lines::is_json(&text, extension) {
            json_lines::parse(&text)?
        } else {
            separated::Layout::detect(&text, Key::IMAGE).parse()?
        };
        if table.columns.is_empty() {
            return Err("is empty".to_owned());
        }
        table.notes.splice(..0, encoding_note);
        Ok(table)
    }

    fn list_headers(&self) -> String {
        let headers = self.columns.iter().map(|column| column.header.as_str());
        let headers: Vec<_> = headers
            .filter(|name| !name.is_empty())
            .take(MAX_LISTED_COLUMNS)
            .collect();
        headers.join(", ")
    }
}

/// Passes the content of a file and its lowercase extension to `parse`, and adds the path to any error.
fn read_file<T>(path: &Path, parse: impl FnOnce(&[u8], &str) -> Result<T, String>) -> Result<T, String> {
    let bytes = std::fs::read(path).map_err(|error| format!("cannot read {}: {error}", path.display()))?;
    let extension = path.extension().unwrap_or_default().to_string_lossy().to_lowercase();
    parse(&bytes, &extension).map_err(|reason| format!("{}: {reason}", path.display()))
}

/// Returns the text of a file. If its encoding had to be guessed, also returns a note with which to check the guess.
fn decode<'a>(bytes: &'a [u8], extension: &str) -> Result<(Cow<'a, str>, Option<String>), String> {
    const EXAMPLE_CHARS: usize = 30;

    if ["xlsx", "xlsm", "xls", "ods", "numbers"].contains(&extension) {
        return Err("is a workbook: save the sheet as CSV (UTF-8)".to_owned());
    }
    let (text, encoding) = decode_naming_encoding(bytes);
    let line_at = |offset: usize| 1 + count_line_breaks(&text[..offset]);
    if let Some(offset) = text.find('\0') {
        let line = line_at(offset);
        return Err(format!("line {line} has a NUL character: save the file as UTF-8 text"));
    }
    if let Some(line) = find_damaged_line(bytes, encoding) {
        return Err(format!(
            "line {line} is not UTF-8, but other text in the file is: correct it, and save the file as UTF-8"
        ));
    }

    let note = if let Some(offset) = text.find(char::REPLACEMENT_CHARACTER) {
        Some(format!("line {} has a damaged character", line_at(offset)))
    } else if encoding.starts_with("UTF") {
        None
    } else {
        let word = text
            .split([' ', ',', ';', '\t', '\r', '\n'])
            .find(|word| !word.is_ascii());
        let example: String = word.unwrap_or_default().chars().take(EXAMPLE_CHARS).collect();
        Some(format!(
            "decoded as {encoding} (if \"{example}\" is wrong, save the file as UTF-8)"
        ))
    };
    Ok((text, note))
}

/// Returns the first line that is not UTF-8, if other text is. Reading that text in `encoding` would garble it.
fn find_damaged_line(bytes: &[u8], encoding: &str) -> Option<usize> {
    let offset = str::from_utf8(bytes).err()?.valid_up_to();
    let runs = || bytes.split(u8::is_ascii).filter(|run| !run.is_empty());
    let valid_runs = runs().filter_map(|run| str::from_utf8(run).ok());
    let has_utf8 = match encoding {
        "UTF-8" => true,
        "UTF-16LE" | "UTF-16BE" => false,
        // Nobody writes "Ã¼", which is what becomes of "ü".
        "windows-1252"
            if valid_runs
                .clone()
                .any(|run| run.starts_with(|c| matches!(c, 'À'..='ÿ'))) =>
        {
            true
        }
        // A few characters of other encodings are valid UTF-8 by chance.
        _ => valid_runs.count() * 2 >= runs().count(),
    };
    has_utf8.then(|| 1 + count_line_breaks(&String::from_utf8_lossy(&bytes[..offset])))
}

/// Splits text at the line breaks of Unix, Windows and old Macs.
fn lines(text: &str) -> impl Iterator<Item = &str> {
    text.lines().flat_map(|line| line.split('\r'))
}

/// Returns the trimmed lines with their numbers. Files that were joined may have a byte order mark on any line.
fn numbered_lines(text: &str) -> impl Iterator<Item = (usize, &str)> {
    (1..).zip(lines(text).map(|line| line.trim_start_matches('\u{feff}').trim()))
}

fn count_line_breaks(text: &str) -> usize {
    text.matches(['\r', '\n']).count() - text.matches("\r\n").count()
}

#[cfg(test)]
mod tests;
