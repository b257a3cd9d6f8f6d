//! The interface between a Raft group and the state that it replicates. It does not depend on openraft.

use std::path::PathBuf;

use bytes::Bytes;

use crate::store::StoreError;

/// A committed log entry, ready to be applied.
#[derive(Debug, Clone)]
pub struct CommittedEntry {
    /// The entry's log index.
    pub index: u64,
    /// The command, or `None` for Raft's internal entries (no-ops and membership changes), which only advance the
    /// applied index.
    pub command: Option<Bytes>,
}

/// An error while applying, reading or transferring replicated state.
///
/// If applying an entry fails, the replica stops, so that it cannot diverge from the others.
#[derive(Debug, thiserror::Error)]
pub enum StateError {
    /// The key-value store failed.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// Stored or transferred data is corrupt.
    #[error("damaged {what}: {reason}")]
    Damaged {
        /// The damaged object, such as a record, a checkpoint or a snapshot.
        what: String,
        /// A description of the damage.
        reason: String,
    },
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
    /// The cluster's feature level, a cluster-wide version number for the behavior of metadata commands, is newer than
    /// this binary supports.
    #[error(
        "the cluster has feature level {0}, which this version does not support: run the same version as the other nodes"
    )]
    UnknownFeatureLevel(u32),
    /// The vector index failed.
    #[error("the index failed: {0}")]
    Index(#[from] omma_index::IndexError),
    /// A file outside the key-value store cannot be read or written.
    #[error("cannot use {path}: {source}")]
    File {
        /// The file's path.
        path: PathBuf,
        /// The underlying error.
        source: std::io::Error,
    },
    /// Reading a transferred snapshot failed.
    #[error("cannot read the transferred snapshot: {0}")]
    Transfer(#[from] std::io::Error),
}

/// The data of a snapshot, in chunks of at most about 1 MiB. The iterator performs blocking I/O.
pub type SnapshotChunks = Box<dyn Iterator<Item = Result<Bytes, StateError>> + Send>;

/// The state that a Raft group replicates.
///
/// All methods may block, and are called on blocking threads. At most one call of `apply` or `install` runs at a time;
/// the other methods can run concurrently with them.
///
/// Applying must be deterministic. It may depend only on the state and the commands, and must not use a clock,
/// randomness or floating-point arithmetic.
///
/// The `raft_state` bytes encode the last applied log ID and the membership, and are opaque to the state machine. It
/// must store them atomically with the changes that they accompany, and return the latest ones after a restart.
pub trait StateMachine: Send + Sync + 'static {
    /// Returns the last stored `raft_state`, or `None` if nothing has been applied or installed yet.
    ///
    /// # Errors
    /// Fails if the state cannot be read.
    fn raft_state(&self) -> Result<Option<Bytes>, StateError>;

    /// Applies `entries` in order and stores `raft_state`, in one atomic batch that does not have to be durable yet.
    /// Returns one result for each entry, which is empty for an entry without a command.
    ///
    /// # Errors
    /// Fails if the entries cannot be applied. Any error stops the replica, so a rejected command must be reported in
    /// its result.
    fn apply(&self, entries: Vec<CommittedEntry>, raft_state: Bytes) -> Result<Vec<Bytes>, StateError>;

    /// Makes everything that has been applied so far durable.
    ///
    /// # Errors
    /// Fails if the state cannot be written to disk.
    fn flush(&self) -> Result<(), StateError>;

    /// Returns the current `raft_state` and a snapshot of the state.
    ///
    /// No entry is applied during this call. The chunks are read later, while more entries are applied, and must not
    /// reflect them.
    ///
    /// # Errors
    /// Fails if the state cannot be read.
    fn snapshot(&self) -> Result<(Bytes, SnapshotChunks), StateError>;

    /// Replaces the whole state with a snapshot from the leader. This must be durable on return, and atomic even if the
    /// process crashes.
    ///
    /// # Errors
    /// Fails if the snapshot is unreadable or damaged, or cannot be stored.
    fn install(&self, raft_state: Bytes, chunks: SnapshotChunks) -> Result<(), StateError>;
}
