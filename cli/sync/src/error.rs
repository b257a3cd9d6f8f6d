//! Why a run fails.

use std::fmt::Display;
use std::path::Path;

use omma_cli_common::store::StoreError;
use omma_client::{ClientError, Origin};
use tonic::Code;

/// Why a run failed. The texts are whole sentences.
#[derive(Debug, thiserror::Error)]
pub enum SyncError {
    /// The options, or the files that they name, cannot be used.
    #[error("{0}")]
    Usage(String),
    /// An error of the cluster, or of the connection to it.
    #[error("{0}")]
    Client(#[from] ClientError),
    /// An error of the bucket.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// Any other error.
    #[error("{0}")]
    Failed(String),
    /// So many pictures or attributes are not in the collection. The tallies have named them.
    #[error("{0} failed")]
    Incomplete(usize),
    /// The run was stopped.
    #[error("interrupted")]
    Interrupted,
    /// The error that the observer has returned.
    #[error(transparent)]
    Observer(#[from] Box<dyn std::error::Error + Send + Sync>),
}

impl SyncError {
    /// `what` completes the sentence "cannot …".
    pub(crate) fn io(what: impl Display) -> impl FnOnce(std::io::Error) -> Self {
        move |error| Self::Failed(format!("cannot {what}: {error}"))
    }

    pub(crate) fn reading(path: &Path) -> impl FnOnce(std::io::Error) -> Self {
        Self::io(format!("read {}", path.display()))
    }
}

/// Whether the cluster cannot be reached or did not answer in time, so that a later attempt may succeed.
pub fn is_unavailable(error: &ClientError) -> bool {
    error.origin() == Origin::Transport || matches!(error.code(), Code::Unavailable | Code::DeadlineExceeded)
}

/// Does blocking work on a thread of its own. `what` begins the sentence "… was interrupted".
pub(crate) async fn blocking<T: Send + 'static>(
    what: &str,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, SyncError> {
    tokio::task::spawn_blocking(work)
        .await
        .map_err(|_| SyncError::Failed(format!("{what} was interrupted")))
}
