//! Prints results as human-readable text or as JSON.

use std::fmt::Display;
use std::io::Write;

use omma_cli_common::text::sanitize_for_terminal;
use serde_json::Value;

use crate::exit::CliError;
use crate::progress;

/// Prints to standard output in the selected format. Unlike `println!`, it does not panic if the pipe is closed.
#[derive(Debug, Clone, Copy)]
pub struct Output {
    /// Whether results are printed as JSON.
    pub json: bool,
}

impl Output {
    /// Prints the result of a command. Only the closure for the selected format is called.
    ///
    /// # Errors
    /// Fails if standard output cannot be written.
    pub fn print_result(
        self,
        render_json: impl FnOnce() -> Value,
        render_text: impl FnOnce() -> String,
    ) -> Result<(), CliError> {
        let text = if self.json {
            format!("{:#}", render_json())
        } else {
            sanitize_for_terminal(&render_text())
        };
        print_line(&text)
    }

    /// Prints a status message. With `--json` it goes to standard error, so that standard output remains valid JSON.
    ///
    /// # Errors
    /// Fails if standard output cannot be written.
    pub fn print_status(self, text: impl Display) -> Result<(), CliError> {
        if self.json {
            print_note(text);
            return Ok(());
        }
        print_line(&sanitize_for_terminal(&text.to_string()))
    }
}

/// Prints a line to standard output and flushes it.
///
/// # Errors
/// Fails if standard output cannot be written.
pub fn print_line(text: &str) -> Result<(), CliError> {
    let mut out = std::io::stdout().lock();
    let end = if text.ends_with('\n') || text.is_empty() {
        ""
    } else {
        "\n"
    };
    progress::suspend(|| write!(out, "{text}{end}").and_then(|()| out.flush())).map_err(CliError::from_stdout_error)
}

/// Prints a message on standard error.
pub fn print_note(text: impl Display) {
    // If standard error is closed, there is nowhere left to report to.
    let _ = progress::suspend(|| writeln!(std::io::stderr(), "{}", sanitize_for_terminal(&text.to_string())));
}
