//! What a group needs from the state that it replicates. Independent of openraft.

use std::path::PathBuf;

use bytes::Bytes;

use crate::store::StoreError;

/// One committed log entry.
#[derive(Debug, Clone)]
pub struct CommittedEntry {
    /// Its log index.
    pub index: u64,
    /// The application's command; `None` for Raft's own entries, which only advance the index.
    pub command: Option<Bytes>,
}

/// Applying, reading or transferring state failed. A replica that cannot apply an entry stops rather than diverge.
#[derive(Debug, thiserror::Error)]
pub enum StateError {
    /// The store failed.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// Stored or transferred bytes are damaged.
    #[error("damaged {what}: {reason}")]
    Damaged {
        /// Which record, checkpoint, snapshot, …
        what: String,
        /// What is wrong with it.
        reason: String,
    },
    /// The collection was deleted.
    #[error("the collection was deleted")]
    Dropped,
    /// A field was dropped, or the caller does not know the latest one.
    #[error("the collection's fields have changed")]
    FieldDropped,
    /// The group does not own all slots of the request, or some of them are moving.
    #[error("slots of the request have moved or are moving; refresh the cluster map")]
    SlotsMoved,
    /// The answer does not fit into a message.
    #[error("the answer would be too large: ask for less at a time")]
    TooLarge,
    /// Grouping the hits of a search has taken longer than it may.
    #[error(
        "grouping the hits takes more than {0:?}: ask for fewer, lower the accuracy, or narrow the search by a filter"
    )]
    TooSlow(std::time::Duration),
    /// The snapshot of a backup has expired.
    #[error(
        "the backup's snapshot has expired, because nobody read it for two minutes, or its node restarted or \
         needed the memory or the disk space: back up the group again"
    )]
    BackupExpired,
    /// Too many backups of the group are running.
    #[error("this tenant has its share of the {0} backups that a group runs at once: try again in two minutes")]
    TooManyBackups(usize),
    /// The cluster has a feature level that this version does not know.
    #[error(
        "the cluster has feature level {0}, which this version does not know: run the same version as the other nodes"
    )]
    UnknownFeatureLevel(u32),
    /// The vector index failed.
    #[error("the index failed: {0}")]
    Index(#[from] omma_index::IndexError),
    /// A file outside the store cannot be used.
    #[error("cannot use {path}: {source}")]
    File {
        /// The file.
        path: PathBuf,
        /// Why.
        source: std::io::Error,
    },
    /// Reading a transferred snapshot failed.
    #[error("cannot read the transferred snapshot: {0}")]
    Transfer(#[from] std::io::Error),
}

/// Chunks of a snapshot, each at most about 1 MiB. Reading them blocks.
pub type SnapshotChunks = Box<dyn Iterator<Item = Result<Bytes, StateError>> + Send>;

/// A replicated state. All methods block, so they are called on blocking threads.
///
/// `apply` and `install` never run at the same time as each other or themselves; the other methods may. Applying depends on
/// the state and the commands alone: no clock, no randomness, no floating-point arithmetic.
///
/// `raft` is opaque to the state machine; it holds the last applied log id and the membership. The state machine stores the
/// newest one atomically with the changes that it belongs to, and returns it after a restart.
pub trait StateMachine: Send + Sync + 'static {
    /// The last stored `raft` bytes; `None` if nothing was ever applied or installed.
    fn raft_state(&self) -> Result<Option<Bytes>, StateError>;

    /// Applies `entries` in order and stores `raft`, all in one atomic batch that need not be flushed. Returns one outcome
    /// per entry, empty for entries without a command.
    fn apply(&self, entries: Vec<CommittedEntry>, raft: Bytes) -> Result<Vec<Bytes>, StateError>;

    /// Makes everything applied so far durable.
    fn flush(&self) -> Result<(), StateError>;

    /// A snapshot of the current state, with its `raft` bytes. Nothing is applied during this call. The chunks are read
    /// later, while more is applied, and must not contain any of that.
    fn snapshot(&self) -> Result<(Bytes, SnapshotChunks), StateError>;

    /// Replaces the whole state by a received snapshot, durably, and atomically even if the process crashes.
    fn install(&self, raft: Bytes, chunks: SnapshotChunks) -> Result<(), StateError>;
}
