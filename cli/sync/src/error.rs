//! The error type of this crate.

use std::fmt::Display;
use std::path::Path;

use omma_cli_common::store::StoreError;
use omma_client::{ClientError, Origin};
use tonic::Code;

/// An error that ends a run. Its message can be shown to the user without further context.
#[derive(Debug, thiserror::Error)]
pub enum SyncError {
    /// The options are invalid, or refer to files that cannot be used.
    #[error("{0}")]
    Usage(String),
    /// A request to the cluster failed.
    #[error("{0}")]
    Client(#[from] ClientError),
    /// A request to the object store failed.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// Any other error.
    #[error("{0}")]
    Failed(String),
    /// Some images or attributes could not be stored. Contains their number; [`crate::PassResults`] has the details.
    #[error("{0} failed")]
    Incomplete(usize),
    /// The run was stopped.
    #[error("interrupted")]
    Interrupted,
    /// The [`crate::Observer`], which reports progress to the user, returned an error.
    #[error(transparent)]
    Observer(#[from] Box<dyn std::error::Error + Send + Sync>),
}

impl SyncError {
    /// Returns a function that converts an I/O error to "cannot {action}: {error}".
    pub fn io(action: impl Display) -> impl FnOnce(std::io::Error) -> Self {
        move |error| Self::Failed(format!("cannot {action}: {error}"))
    }

    /// Returns a function that converts an I/O error to "cannot read {path}: {error}".
    pub fn read_error(path: &Path) -> impl FnOnce(std::io::Error) -> Self {
        Self::io(format!("read {}", path.display()))
    }
}

/// Returns whether the cluster was unreachable or timed out, in which case a retry may succeed.
pub fn is_unavailable(error: &ClientError) -> bool {
    error.origin() == Origin::Transport || matches!(error.code(), Code::Unavailable | Code::DeadlineExceeded)
}

/// Runs `work` on the blocking thread pool.
///
/// # Errors
/// If `work` panics, the error is "{action} was interrupted".
pub async fn run_blocking<T: Send + 'static>(
    action: &str,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, SyncError> {
    tokio::task::spawn_blocking(work)
        .await
        .map_err(|_| SyncError::Failed(format!("{action} was interrupted")))
}
