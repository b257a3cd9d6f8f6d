//! Formats tables for a terminal, aligned by display width.

use omma_cli_common::text::sanitize_for_terminal;
use unicode_width::UnicodeWidthStr;

const COLUMN_GAP: &str = "  ";
/// Replaces line breaks within a cell, which would break up its row.
const REPLACEMENT_CHARACTER: &str = "\u{fffd}";

#[derive(Debug, Clone, Copy)]
enum Alignment {
    Left,
    Right,
}

/// A column of a [`Table`]. Its heading is printed in uppercase.
#[derive(Debug, Clone, Copy)]
pub struct Column<'a> {
    heading: &'a str,
    alignment: Alignment,
}

impl<'a> Column<'a> {
    /// Creates a left-aligned column.
    pub fn left(heading: &'a str) -> Self {
        Self {
            heading,
            alignment: Alignment::Left,
        }
    }

    /// Creates a right-aligned column, for numbers.
    pub fn right(heading: &'a str) -> Self {
        Self {
            heading,
            alignment: Alignment::Right,
        }
    }
}

/// A text table with a header row and two spaces between columns.
#[derive(Debug)]
pub struct Table<'a> {
    columns: Vec<Column<'a>>,
    rows: Vec<Vec<String>>,
}

impl<'a> Table<'a> {
    /// Creates a table without rows.
    pub fn new(columns: &[Column<'a>]) -> Self {
        Self {
            columns: columns.to_vec(),
            rows: Vec::new(),
        }
    }

    /// Adds a row. Missing cells are empty; surplus cells are dropped.
    pub fn add_row(&mut self, cells: impl IntoIterator<Item = String>) {
        let mut row: Vec<String> = cells
            .into_iter()
            .map(|cell| sanitize_for_terminal(&cell).replace('\n', REPLACEMENT_CHARACTER))
            .collect();
        row.resize(self.columns.len(), String::new());
        self.rows.push(row);
    }

    /// Removes the columns in which no row has a value.
    pub fn without_empty_columns(mut self) -> Self {
        for index in (0..self.columns.len()).rev() {
            if self.rows.iter().all(|row| row[index].is_empty()) {
                self.columns.remove(index);
                for row in &mut self.rows {
                    row.remove(index);
                }
            }
        }
        self
    }

    /// Formats the table, with a line break after each row.
    pub fn render(&self) -> String {
        let headings: Vec<String> = self
            .columns
            .iter()
            .map(|column| column.heading.to_uppercase())
            .collect();
        let widths: Vec<usize> = (0..self.columns.len())
            .map(|i| {
                self.rows
                    .iter()
                    .chain([&headings])
                    .map(|row| row[i].width())
                    .max()
                    .unwrap_or(0)
            })
            .collect();

        let mut out = String::new();
        for row in [&headings].into_iter().chain(&self.rows) {
            let mut line = String::new();
            for ((cell, &width), column) in row.iter().zip(&widths).zip(&self.columns) {
                let padding = " ".repeat(width - cell.width());
                match column.alignment {
                    Alignment::Left => line.extend([cell.as_str(), &padding, COLUMN_GAP]),
                    Alignment::Right => line.extend([padding.as_str(), cell, COLUMN_GAP]),
                }
            }
            out.push_str(line.trim_end());
            out.push('\n');
        }
        out
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_line_up_by_display_width() {
        let mut table = Table::new(&[Column::left("id"), Column::right("n")]);
        table.add_row(["猫".into(), "1".into()]);
        table.add_row(["e\u{301}".into(), "23".into()]);
        table.add_row(["long one".into()]);
        assert_eq!(
            table.render(),
            "ID         N\n猫         1\ne\u{301}         23\nlong one\n"
        );
    }

    #[test]
    fn control_characters_do_not_reach_the_terminal() {
        let mut table = Table::new(&[Column::left("id")]);
        table.add_row(["a\u{1b}[2Jb\n".into()]);
        assert_eq!(table.render(), "ID\na\u{fffd}[2Jb\u{fffd}\n");
    }

    #[test]
    fn empty_table_renders_only_headings() {
        assert_eq!(Table::new(&[Column::right("a"), Column::left("b")]).render(), "A  B\n");
    }
}
