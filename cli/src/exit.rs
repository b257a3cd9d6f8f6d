//! Errors of commands, their messages and exit codes.

use std::fmt::Display;
use std::io::{ErrorKind, Write};
use std::path::Path;
use std::process::ExitCode;

use omma_client::{ClientError, Origin};
use omma_sync::{SyncError, is_unavailable};
use tonic::Code;

use crate::store::StoreError;

/// Printed at the end of `omma --help`.
pub(crate) const EXIT_CODES: &str = "\
Exit codes:
  0    success
  1    the request was refused or failed; of several images or files, at least one failed
  2    the command line is wrong
  3    the cluster, an object store, or the hub of a model is unreachable, unavailable, or did not answer in time
  130  interrupted";

/// Why a command failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CliError {
    #[error("{0}")]
    Usage(String),
    /// An error of the cluster, or of the connection to it.
    #[error("{0}")]
    Client(#[from] ClientError),
    /// An error of a backup's folder or object store.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// A server other than the cluster cannot be reached, or is not available.
    #[error("{0}")]
    Unavailable(String),
    /// Any other error, as a whole sentence.
    #[error("{0}")]
    Failed(String),
    /// Some images or files failed. They have been printed already.
    #[error("{0} failed")]
    Some(usize),
    /// SIGINT or SIGTERM.
    #[error("interrupted")]
    Interrupted,
    /// The reader of the output has closed it.
    #[error("the output was closed")]
    OutputClosed,
}

impl CliError {
    /// `what` completes the sentence "cannot …".
    pub(crate) fn io(what: impl Display) -> impl FnOnce(std::io::Error) -> Self {
        move |error| Self::Failed(format!("cannot {what}: {error}"))
    }

    pub(crate) fn reading(path: &Path) -> impl FnOnce(std::io::Error) -> Self {
        Self::io(format!("read {}", path.display()))
    }

    pub(crate) fn writing(path: &Path) -> impl FnOnce(std::io::Error) -> Self {
        Self::io(format!("write {}", path.display()))
    }

    pub(crate) fn output(error: std::io::Error) -> Self {
        match error.kind() {
            ErrorKind::BrokenPipe => Self::OutputClosed,
            _ => Self::io("write the output")(error),
        }
    }

    fn code(&self) -> u8 {
        match self {
            Self::Usage(_) => 2,
            Self::Client(error) if is_unavailable(error) => 3,
            Self::Store(error) if error.is_unavailable() => 3,
            Self::Unavailable(_) => 3,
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
            SyncError::Usage(text) => Self::Usage(text),
            SyncError::Client(error) => Self::Client(error),
            SyncError::Store(error) => Self::Store(error),
            SyncError::Failed(text) => Self::Failed(text),
            SyncError::Incomplete(failed) => Self::Some(failed),
            SyncError::Interrupted => Self::Interrupted,
            SyncError::Observer(error) => error
                .downcast()
                .map_or_else(|e| Self::Failed(e.to_string()), |own| *own),
        }
    }
}

/// Does blocking work on a thread of its own. `what` begins the sentence "… was interrupted".
pub(crate) async fn blocking<T: Send + 'static>(
    what: &str,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, CliError> {
    tokio::task::spawn_blocking(work)
        .await
        .map_err(|_| CliError::Failed(format!("{what} was interrupted")))
}

pub(crate) fn report(error: &CliError) -> ExitCode {
    if !matches!(error, CliError::OutputClosed | CliError::Some(_)) {
        // If standard error is closed, there is nowhere left to report to.
        let _ = writeln!(std::io::stderr(), "omma: {error}");
    }
    ExitCode::from(error.code())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codes_are_those_of_the_help() {
        let io = |kind| CliError::output(std::io::Error::from(kind));
        assert_eq!(CliError::Usage("x".into()).code(), 2);
        assert_eq!(CliError::Client(tonic::Status::unavailable("x").into()).code(), 3);
        assert_eq!(CliError::Client(tonic::Status::not_found("x").into()).code(), 1);
        assert_eq!(
            (io(ErrorKind::BrokenPipe).code(), io(ErrorKind::StorageFull).code()),
            (0, 1)
        );
        assert_eq!((CliError::Some(3).code(), CliError::Interrupted.code()), (1, 130));
        assert_eq!(
            CliError::from(SyncError::Observer(io(ErrorKind::BrokenPipe).into())).code(),
            0
        );
    }
}
