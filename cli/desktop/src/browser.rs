//! Opens the web UI in the user's browser.

use std::io::IsTerminal;
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};

/// Opens `url` if the session is interactive. Failures are ignored, so the caller must also print the URL.
pub(crate) fn open(url: &str) {
    if !std::io::stdout().is_terminal() {
        return;
    }

    let program = if cfg!(target_os = "macos") { "open" } else { "xdg-open" };
    let mut command = Command::new(program);
    command
        .arg(url)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null());
    // In its own process group, a newly started browser does not receive the Ctrl-C that stops Omma.
    command.process_group(0);
    std::thread::spawn(move || command.status());
}
