//! Ends the process in a way that the standard library does not offer.

#![allow(unsafe_code)]

use std::io::Write;

/// Flushes standard output and ends the process with `code`, without running the exit handlers of C and C++ libraries.
///
/// A program that loads models must end with this function instead of returning from `main`. ONNX Runtime's exit
/// handlers destroy its global state, which crashes any thread that is still loading or running a model.
pub fn exit_process(code: u8) -> ! {
    // If standard output is closed, nobody can read the remaining output.
    let _ = std::io::stdout().flush();
    // SAFETY: `_exit` has no preconditions.
    unsafe { libc::_exit(code.into()) }
}
