//! Reports measurements and seeds from tests.

use std::io::Write;

/// The environment variable that names the notes file. The test runner itself only shows the output of failed tests.
const NOTES_VARIABLE: &str = "OMMA_TEST_NOTES";

/// Prints a note, and appends it to the file in `OMMA_TEST_NOTES`.
pub fn note(text: &str) {
    println!("{text}");
    if let Some(path) = std::env::var_os(NOTES_VARIABLE) {
        let file = std::fs::OpenOptions::new().create(true).append(true).open(path);
        let result = file.and_then(|mut f| writeln!(f, "{text}"));
        if let Err(e) = result {
            eprintln!("cannot write to the file in {NOTES_VARIABLE}: {e}");
        }
    }
}

/// Formats its arguments like `println!`, and passes the text to [`note`].
#[macro_export]
macro_rules! note {
    ($($arg:tt)*) => { $crate::notes::note(&format!($($arg)*)) };
}
