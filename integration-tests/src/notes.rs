//! Notes for people: what tests have measured.

use std::io::Write;

/// Environment variable with a file for the notes. The test runner only shows the output of failed tests.
const VARIABLE: &str = "OMMA_TEST_NOTES";

/// Prints a note, and appends it to the file in `OMMA_TEST_NOTES`.
pub fn note(text: &str) {
    println!("{text}");
    if let Some(path) = std::env::var_os(VARIABLE) {
        let file = std::fs::OpenOptions::new().create(true).append(true).open(path);
        let written = file.and_then(|mut f| writeln!(f, "{text}"));
        if let Err(e) = written {
            eprintln!("cannot write to the file in {VARIABLE}: {e}");
        }
    }
}

/// Like `println!`, with [`note`].
#[macro_export]
macro_rules! note {
    ($($arg:tt)*) => { $crate::notes::note(&format!($($arg)*)) };
}
