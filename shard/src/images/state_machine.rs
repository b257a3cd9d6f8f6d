//! Implements the Raft [`StateMachine`] trait for [`ImageState`].

use bytes::Bytes;

use super::ImageState;
use super::apply::apply;
use super::store::documents::payload;
use super::store::keys;
use super::transfer::snapshot;
use crate::group::state_machine::{CommittedEntry, SnapshotChunks, StateError, StateMachine};

impl StateMachine for ImageState {
    fn raft_state(&self) -> Result<Option<Bytes>, StateError> {
        payload(&self.data().table, keys::RAFT, "Raft's state")
    }

    fn apply(&self, entries: Vec<CommittedEntry>, raft_state: Bytes) -> Result<Vec<Bytes>, StateError> {
        // The maintenance thread also does this, but it may be busy for minutes.
        self.replica.backups.drop_idle();
        apply(&self.data(), &entries, &raft_state)
    }

    fn flush(&self) -> Result<(), StateError> {
        Ok(self.replica.store.flush()?)
    }

    fn snapshot(&self) -> Result<(Bytes, SnapshotChunks), StateError> {
        Ok((self.raft_state()?.unwrap_or_default(), snapshot::read(&self.data())))
    }

    fn install(&self, raft_state: Bytes, chunks: SnapshotChunks) -> Result<(), StateError> {
        self.replica
            .install(|table, progress| snapshot::write(table, &raft_state, chunks, progress))
    }
}
