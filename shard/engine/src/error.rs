//! The error type of the engine, and its conversions for Raft and for the API.

use std::path::PathBuf;

use omma_common::error::{ApiError, Reason};
use omma_common::limits::MAX_MESSAGE_BYTES;
use omma_index::IndexError;
use omma_raft::format::DamagedData;
use omma_raft::state_machine::StateMachineError;
use omma_raft::store::StoreError;

/// An error while changing, reading or transferring the images of a replica.
#[derive(Debug, thiserror::Error)]
pub enum StateError {
    /// The key-value store failed.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// Stored or transferred data is corrupt.
    #[error(transparent)]
    Damaged(#[from] DamagedData),
    /// The collection was deleted.
    #[error("the collection was deleted")]
    CollectionDropped,
    /// A field was dropped, or the caller's schema is out of date.
    #[error("the collection's fields have changed")]
    FieldDropped,
    /// The request covers hash slots (partitions of the image IDs) that the group does not own, or that are moving to
    /// another group.
    #[error("slots of the request have moved or are moving; refresh the cluster map")]
    SlotsMoved,
    /// The response exceeds the message size limit.
    #[error("the response would be too large: request less at a time")]
    ResponseTooLarge,
    /// Grouping the hits of a search exceeded its time limit.
    #[error("grouping the hits takes more than {0:?}: request fewer hits, lower the accuracy, or add a filter")]
    CollapseTimeout(std::time::Duration),
    /// The snapshot of a backup has expired.
    #[error(
        "the backup's snapshot has expired, because it was not read for two minutes, or because its node restarted or \
         ran low on memory or disk space"
    )]
    BackupExpired,
    /// The tenant is running too many backups of the group. The value is the group's limit for all tenants together.
    #[error("this tenant is using its share of the group's {0} concurrent backups: try again in two minutes")]
    TooManyBackups(usize),
    /// The vector index failed.
    #[error("the index failed: {0}")]
    Index(#[from] IndexError),
    /// A file outside the key-value store cannot be read or written.
    #[error("cannot use {path}: {source}")]
    File {
        /// The file's path.
        path: PathBuf,
        /// The underlying error.
        source: std::io::Error,
    },
    /// The operating system has refused to start a thread.
    #[error("cannot start the maintenance thread of a replica: {0}")]
    Thread(#[source] std::io::Error),
    /// A failure that Raft reports, such as an unreadable chunk of a transferred snapshot.
    #[error(transparent)]
    Raft(StateMachineError),
}

impl From<StateMachineError> for StateError {
    fn from(error: StateMachineError) -> Self {
        match error {
            StateMachineError::Store(error) => Self::Store(error),
            StateMachineError::Damaged(error) => Self::Damaged(error),
            other => Self::Raft(other),
        }
    }
}

impl From<StateError> for StateMachineError {
    fn from(error: StateError) -> Self {
        match error {
            StateError::Store(error) => Self::Store(error),
            StateError::Damaged(error) => Self::Damaged(error),
            StateError::Raft(error) => error,
            other => Self::Other(other.into()),
        }
    }
}

impl From<StateError> for ApiError {
    fn from(error: StateError) -> Self {
        let reason = match &error {
            StateError::ResponseTooLarge => {
                let limit = MAX_MESSAGE_BYTES;
                let message = format!("the response would have more than {limit} bytes: request less data at a time");
                return ApiError::new(Reason::MessageTooLarge, message).with_limit("message bytes", limit);
            }
            StateError::Damaged(_) | StateError::Store(StoreError::Damaged { .. }) => Reason::DataLoss,
            StateError::Index(_) => Reason::Internal,
            StateError::BackupExpired => Reason::BackupExpired,
            StateError::TooManyBackups(_) | StateError::CollapseTimeout(_) => Reason::Overloaded,
            StateError::CollectionDropped => Reason::CollectionNotFound,
            StateError::FieldDropped => Reason::FieldNotFound,
            StateError::SlotsMoved => Reason::SlotsMoved,
            StateError::Store(_) | StateError::File { .. } | StateError::Thread(_) | StateError::Raft(_) => {
                Reason::Internal
            }
        };
        ApiError::new(reason, error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use omma_raft::format::damaged;

    use super::*;

    /// A node rebuilds a replica only if Raft recognizes the error as damage.
    #[test]
    fn damage_stays_recognizable_in_both_directions() {
        let for_raft = StateMachineError::from(StateError::from(damaged("record", "too short")));
        assert!(matches!(for_raft, StateMachineError::Damaged(_)));

        let for_client = ApiError::from(StateError::from(for_raft));
        assert_eq!(for_client.reason, Reason::DataLoss);
        assert_eq!(for_client.message, "damaged record: too short");
    }
}
