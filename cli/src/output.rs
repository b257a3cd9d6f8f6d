//! Prints results as human-readable text or as JSON.

use std::fmt::Display;
use std::io::Write;

use serde_json::Value;

use crate::exit::CliError;
use crate::text::printable;

/// Prints to standard output in the selected format. Unlike `println!`, it does not panic if the pipe is closed.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Output {
    pub(crate) json: bool,
}

impl Output {
    /// Prints the result of a command. Only the closure for the selected format is called.
    // RENAME: print_result
    pub(crate) fn result(
        self,
        render_json: impl FnOnce() -> Value,
        render_text: impl FnOnce() -> String,
    ) -> Result<(), CliError> {
        let text = if self.json {
            format!("{:#}", render_json())
        } else {
            printable(&render_text())
        };
        print(&text)
    }

    /// Prints a status message. With `--json` it goes to standard error, so that standard output remains valid JSON.
    // RENAME: print_status
    pub(crate) fn message(self, text: impl Display) -> Result<(), CliError> {
        if self.json {
            note(text);
            return Ok(());
        }
        print(&printable(&text.to_string()))
    }
}

/// Prints a line to standard output and flushes it.
// RENAME: print_line
pub(crate) fn print(text: &str) -> Result<(), CliError> {
    let mut out = std::io::stdout().lock();
    let end = if text.ends_with('\n') || text.is_empty() {
        ""
    } else {
        "\n"
    };
    write!(out, "{text}{end}")
        .and_then(|()| out.flush())
        .map_err(CliError::output)
}

/// Prints a message on standard error.
// RENAME: print_note
pub(crate) fn note(text: impl Display) {
    // If standard error is closed, there is nowhere left to report to.
    let _ = writeln!(std::io::stderr(), "{}", printable(&text.to_string()));
}
