//! Formats tables for a terminal, aligned by display width.

use unicode_width::UnicodeWidthStr;

use crate::text::sanitize_for_terminal;

/// A text table with a header row and two spaces between columns.
#[derive(Debug)]
pub(crate) struct Table {
    columns: Vec<&'static str>,
    rows: Vec<Vec<String>>,
}

impl Table {
    /// Creates a table with these column names. A name that starts with '>' makes its column right-aligned.
    pub(crate) fn new(columns: &[&'static str]) -> Self {
        Self {
            columns: columns.to_vec(),
            rows: Vec::new(),
        }
    }

    /// Adds a row. Missing cells are empty; surplus cells are dropped.
    pub(crate) fn add_row(&mut self, cells: impl IntoIterator<Item = String>) {
        let mut row: Vec<String> = cells
            .into_iter()
            .map(|cell| sanitize_for_terminal(&cell).replace('\n', "\u{fffd}"))
            .collect();
        row.resize(self.columns.len(), String::new());
        self.rows.push(row);
    }

    /// Formats the table, with a line break after each row.
    pub(crate) fn render(&self) -> String {
        let headings: Vec<String> = self
            .columns
            .iter()
            .map(|name| name.trim_start_matches('>').to_uppercase())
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
                let pad = " ".repeat(width - cell.width());
                if column.starts_with('>') {
                    line.extend([pad.as_str(), cell, "  "]);
                } else {
                    line.extend([cell.as_str(), &pad, "  "]);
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
        let mut table = Table::new(&["id", ">n"]);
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
        let mut table = Table::new(&["id"]);
        table.add_row(["a\u{1b}[2Jb\n".into()]);
        assert_eq!(table.render(), "ID\na\u{fffd}[2Jb\u{fffd}\n");
    }

    #[test]
    fn empty_table_renders_only_headings() {
        assert_eq!(Table::new(&[">a", "b"]).render(), "A  B\n");
    }
}
