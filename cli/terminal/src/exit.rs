//! The CLI's error type and exit codes.

use std::fmt::Display;
use std::io::{ErrorKind, Write};
use std::path::Path;

use omma_cli_common::store::StoreError;
use omma_client::{ClientError, Origin};
use omma_sync::{SyncError, is_unavailable};
use tonic::Code;

use crate::secret_urls::hide_in_message;

/// Printed at the end of `omma --help`.
pub const EXIT_CODES: &str = "\
Exit codes:
  0    success
  1    the request was rejected or failed, or at least one image or file failed
  2    invalid command line
  3    the cluster, an object store or the model hub is unavailable or timed out
  4    the cluster is degraded (only `omma status`)
  130  interrupted";

/// Why a command failed.
#[derive(Debug, thiserror::Error)]
pub enum CliError {
    /// The command line is invalid.
    #[error("{0}")]
    Usage(String),
    /// The cluster returned an error, or the connection to it failed.
    #[error("{0}")]
    Client(#[from] ClientError),
    /// A backup folder or object store could not be accessed.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The cluster reports that it is unavailable, or another server cannot be reached.
    #[error("{0}")]
    Unavailable(String),
    /// `omma status` has found problems, but every group has a quorum.
    #[error("the cluster is degraded")]
    Degraded,
    /// Any other error, with a complete message.
    #[error("{0}")]
    Failed(String),
    /// Some images or files failed. Holds the number of failures, whose errors have already been printed.
    #[error("{0} failed")]
    Incomplete(usize),
    /// SIGINT or SIGTERM.
    #[error("interrupted")]
    Interrupted,
    /// Standard output is a pipe that was closed by its reader.
    #[error("the output was closed")]
    OutputClosed,
}

impl CliError {
    /// Returns a function for `map_err` that formats an I/O error as "cannot {action}: {error}".
    pub fn io_error(action: impl Display) -> impl FnOnce(std::io::Error) -> Self {
        move |error| Self::Failed(format!("cannot {action}: {error}"))
    }

    /// Returns a function for `map_err` that reports a failure to read `path`.
    pub fn read_error(path: &Path) -> impl FnOnce(std::io::Error) -> Self {
        Self::io_error(format!("read {}", path.display()))
    }

    /// Returns a function for `map_err` that reports a failure to write `path`.
    pub fn write_error(path: &Path) -> impl FnOnce(std::io::Error) -> Self {
        Self::io_error(format!("write {}", path.display()))
    }

    /// Converts an error from writing to standard output.
    pub fn from_stdout_error(error: std::io::Error) -> Self {
        match error.kind() {
            ErrorKind::BrokenPipe => Self::OutputClosed,
            _ => Self::io_error("write the output")(error),
        }
    }

    /// Returns the exit code, as documented in [`EXIT_CODES`].
    fn exit_code(&self) -> u8 {
        match self {
            Self::Usage(_) => 2,
            Self::Client(error) if is_unavailable(error) => 3,
            Self::Store(error) if error.is_unavailable() => 3,
            Self::Unavailable(_) => 3,
            Self::Degraded => 4,
            // The client library has rejected an argument without asking the server, which is a usage error.
            Self::Client(error) if error.origin() == Origin::Client && error.code() == Code::InvalidArgument => 2,
            Self::Interrupted => 130,
            // Not an error: `omma list | head` closes the pipe early.
            Self::OutputClosed => 0,
            _ => 1,
        }
    }
}

impl From<SyncError> for CliError {
    fn from(error: SyncError) -> Self {
        match error {
            SyncError::Usage(message) => Self::Usage(message),
            SyncError::Client(error) => Self::Client(error),
            SyncError::Store(error) => Self::Store(error),
            SyncError::Failed(message) => Self::Failed(message),
            SyncError::Incomplete(failure_count) => Self::Incomplete(failure_count),
            SyncError::Interrupted => Self::Interrupted,
            // The observer is the CLI's own callback for sync progress, so its error is normally a boxed `CliError`.
            SyncError::Observer(error) => match error.downcast::<Self>() {
                Ok(cli_error) => *cli_error,
                Err(other) => Self::Failed(other.to_string()),
            },
        }
    }
}

/// Runs `work` on the blocking thread pool.
///
/// # Errors
/// If `work` panics or is cancelled, the error is "{action} was interrupted".
pub async fn run_blocking<T: Send + 'static>(
    action: &str,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, CliError> {
    tokio::task::spawn_blocking(work)
        .await
        .map_err(|_| CliError::Failed(format!("{action} was interrupted")))
}

/// Prints `error` unless it has already been reported, and returns its exit code.
pub fn report_error(error: &CliError) -> u8 {
    if !matches!(error, CliError::OutputClosed | CliError::Incomplete(_)) {
        let message = hide_in_message(error.to_string(), std::env::args_os());
        // If standard error is closed, there is nowhere left to report to.
        let _ = writeln!(std::io::stderr(), "omma: {message}");
    }
    error.exit_code()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exit_codes_match_the_help() {
        let io = |kind| CliError::from_stdout_error(std::io::Error::from(kind));
        assert_eq!(CliError::Usage("x".into()).exit_code(), 2);
        assert_eq!(CliError::Client(tonic::Status::unavailable("x").into()).exit_code(), 3);
        assert_eq!(CliError::Client(tonic::Status::not_found("x").into()).exit_code(), 1);
        assert_eq!(
            (
                io(ErrorKind::BrokenPipe).exit_code(),
                io(ErrorKind::StorageFull).exit_code()
            ),
            (0, 1)
        );
        assert_eq!(
            (CliError::Incomplete(3).exit_code(), CliError::Interrupted.exit_code()),
            (1, 130)
        );
        assert_eq!(
            CliError::from(SyncError::Observer(io(ErrorKind::BrokenPipe).into())).exit_code(),
            0
        );
    }
}
