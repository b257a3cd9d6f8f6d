//! Runs a server as a child process that is killed when the demo exits.

use std::ffi::OsString;
use std::fs::OpenOptions;
use std::path::PathBuf;
use std::process::Stdio;

use omma_terminal::exit::CliError;
use tokio::process::{Child, Command};

/// The number of log lines to show when a process exits unexpectedly.
const TAIL_LINES: usize = 15;

/// A child process that runs this executable as a server. It is killed when dropped.
#[derive(Debug)]
pub(super) struct ServerProcess {
    pub(super) name: String,
    pub(super) address: String,
    arguments: Vec<OsString>,
    log: PathBuf,
    child: Option<Child>,
}

impl ServerProcess {
    /// Prepares a process without starting it. `command` is `shard` or `coordinator`; `log` receives its output.
    pub(super) fn new(name: String, address: &str, command: &str, flags: Vec<OsString>, log: PathBuf) -> Self {
        let arguments = std::iter::once(command.into()).chain(flags).collect();
        Self {
            name,
            address: address.to_owned(),
            arguments,
            log,
            child: None,
        }
    }

    /// Starts the process, or restarts it after `kill`.
    pub(super) fn start(&mut self) -> Result<(), CliError> {
        let start_error = || CliError::io_error(format!("start {}", self.name));
        let binary = std::env::current_exe().map_err(start_error())?;
        let log = OpenOptions::new()
            .create(true)
            .append(true)
            .open(&self.log)
            .map_err(CliError::write_error(&self.log))?;
        let stderr_log = log.try_clone().map_err(CliError::write_error(&self.log))?;
        let child = Command::new(binary)
            .args(&self.arguments)
            // The demo chooses all addresses itself, so the servers must not inherit any from the user's environment.
            .env_remove("OMMA_ENDPOINT")
            .env_remove("OMMA_LISTEN")
            .env_remove("OMMA_ADMIN_LISTEN")
            .stdin(Stdio::null())
            .stdout(log)
            .stderr(stderr_log)
            .kill_on_drop(true)
            .spawn()
            .map_err(start_error())?;
        self.child = Some(child);
        Ok(())
    }

    pub(super) fn pid(&self) -> Option<u32> {
        self.child.as_ref().and_then(Child::id)
    }

    /// Sends SIGKILL, so that the server cannot flush anything. Returns when the process is gone.
    pub(super) async fn kill(&mut self) -> Result<(), CliError> {
        if let Some(mut child) = self.child.take() {
            child
                .kill()
                .await
                .map_err(CliError::io_error(format!("kill {}", self.name)))?;
        }
        Ok(())
    }

    /// Returns an error with the last lines of the log if the process has exited.
    pub(super) fn check_running(&mut self) -> Result<(), CliError> {
        let Some(status) = self.child.as_mut().and_then(|child| child.try_wait().ok().flatten()) else {
            return Ok(());
        };
        let name = &self.name;
        let tail = self.log_tail();
        Err(CliError::Failed(format!(
            "{name} exited unexpectedly ({status}). Last lines of its log:\n{tail}"
        )))
    }

    pub(super) fn log_tail(&self) -> String {
        match std::fs::read(&self.log) {
            Ok(text) => last_lines(&String::from_utf8_lossy(&text), TAIL_LINES),
            Err(error) => format!("  (cannot read {}: {error})", self.log.display()),
        }
    }
}

fn last_lines(text: &str, count: usize) -> String {
    let lines: Vec<&str> = text.lines().collect();
    let tail = &lines[lines.len().saturating_sub(count)..];
    tail.iter()
        .map(|line| format!("  {line}"))
        .collect::<Vec<_>>()
        .join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn last_lines_returns_the_indented_tail() {
        let text: String = (0..100).map(|n| format!("line {n}\n")).collect();
        assert_eq!(last_lines(&text, 2), "  line 98\n  line 99");
        assert_eq!(last_lines("", 2), "");
    }

    #[tokio::test]
    async fn unexpected_exit_is_detected() {
        let folder = tempfile::tempdir().unwrap();
        // The test binary rejects the unknown flag and exits immediately.
        let flags = vec!["--no-such-flag".into()];
        let mut process = ServerProcess::new("x".into(), "a:1", "shard", flags, folder.path().join("log"));
        process.start().unwrap();
        for _ in 0..200 {
            if let Err(error) = process.check_running() {
                assert!(error.to_string().contains("no-such-flag"), "{error}");
                return;
            }
            tokio::time::sleep(std::time::Duration::from_millis(50)).await;
        }
        panic!("the process still runs");
    }
}
