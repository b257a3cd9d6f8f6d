//! The interface between a Raft group and the state that it replicates. It does not depend on openraft.

use bytes::Bytes;

use crate::LogIndex;
use crate::format::DamagedData;
use crate::store::StoreError;

/// A committed log entry, ready to be applied.
#[derive(Debug, Clone)]
pub struct CommittedEntry {
    /// The entry's log index.
    pub index: LogIndex,
    /// The command, or `None` for Raft's internal entries (no-ops and membership changes), which only advance the
    /// applied index.
    pub command: Option<Bytes>,
}

/// An error while applying, reading or transferring replicated state.
///
/// If applying an entry fails, the replica stops, so that it cannot diverge from the others.
#[derive(Debug, thiserror::Error)]
pub enum StateMachineError {
    /// The key-value store failed.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// Stored or transferred data is corrupt. The replica is then marked as damaged, so that the node rebuilds it.
    #[error(transparent)]
    Damaged(#[from] DamagedData),
    /// Reading a transferred snapshot failed.
    #[error("cannot read the transferred snapshot: {0}")]
    Transfer(#[source] std::io::Error),
    /// An error that is specific to one state machine.
    #[error(transparent)]
    Other(Box<dyn std::error::Error + Send + Sync>),
}

/// The data of a snapshot, in chunks of at most about 1 MiB. The iterator performs blocking I/O.
pub type SnapshotChunks = Box<dyn Iterator<Item = Result<Bytes, StateMachineError>> + Send>;

/// Data that accompanies a snapshot to save its receiver work, such as indexes, in chunks of at most about 1 MiB. The
/// receiver may get only the first chunks, or none. The iterator performs blocking I/O.
pub type DerivedChunks = Box<dyn Iterator<Item = Bytes> + Send>;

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
    fn raft_state(&self) -> Result<Option<Bytes>, StateMachineError>;

    /// Applies `entries` in order and stores `raft_state`, in one atomic batch that does not have to be durable yet.
    /// Returns one result for each entry, which is empty for an entry without a command.
    ///
    /// # Errors
    /// Fails if the entries cannot be applied. Any error stops the replica, so a rejected command must be reported in
    /// its result.
    fn apply(&self, entries: Vec<CommittedEntry>, raft_state: Bytes) -> Result<Vec<Bytes>, StateMachineError>;

    /// Makes everything that has been applied so far durable.
    ///
    /// # Errors
    /// Fails if the state cannot be written to disk.
    fn flush(&self) -> Result<(), StateMachineError>;

    /// Returns the current `raft_state` and a snapshot of the state.
    ///
    /// No entry is applied during this call. The chunks are read later, while more entries are applied, and must not
    /// reflect them.
    ///
    /// # Errors
    /// Fails if the state cannot be read.
    fn snapshot(&self) -> Result<(Bytes, SnapshotChunks), StateMachineError>;

    /// Replaces the whole state with a snapshot from the leader. This must be durable on return, and atomic even if the
    /// process crashes.
    ///
    /// # Errors
    /// Fails if the snapshot is unreadable or damaged, or cannot be stored.
    fn install(&self, raft_state: Bytes, chunks: SnapshotChunks) -> Result<(), StateMachineError>;

    /// Returns the derived data of the snapshot that has just been taken. No entry is applied between the two calls.
    /// The chunks are often never read, so the call must be cheap.
    fn derived_chunks(&self) -> DerivedChunks {
        Box::new(std::iter::empty())
    }

    /// Installs a snapshot like [`StateMachine::install`], with the help of the leader's derived data.
    ///
    /// # Errors
    /// Fails like [`StateMachine::install`], but never because of the derived data.
    fn install_with_derived(
        &self,
        raft_state: Bytes,
        chunks: SnapshotChunks,
        _derived_chunks: DerivedChunks,
    ) -> Result<(), StateMachineError> {
        self.install(raft_state, chunks)
    }
}
