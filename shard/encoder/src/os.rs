//! What a process that loads ONNX Runtime must do at its start and at its end.

#![allow(unsafe_code)]

use std::io::Write;

/// Turns off ONNX Runtime's telemetry. Recent builds report to Microsoft while they initialize, before their API can
/// forbid it, unless this variable is set.
#[used]
#[cfg_attr(target_os = "macos", unsafe(link_section = "__DATA,__mod_init_func"))]
#[cfg_attr(not(target_os = "macos"), unsafe(link_section = ".init_array"))]
static BEFORE_MAIN: extern "C" fn() = {
    extern "C" fn disable_telemetry() {
        // SAFETY: before `main`, there is no other thread that could read the environment.
        unsafe { std::env::set_var("ORT_DISABLE_TELEMETRY", "1") };
    }
    disable_telemetry
};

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
