//! Implements the Raft [`StateMachine`] trait for [`ImageState`], the images of one replica of a shard group.
//!
//! The *table* is the keyspace of the node's key-value store in which a replica keeps its image records.

use bytes::Bytes;
use omma_raft::state_machine::{CommittedEntry, DerivedChunks, SnapshotChunks, StateMachine, StateMachineError};

use super::ImageState;
use super::apply::apply;
use super::store::documents::read_stored_value;
use super::store::keys;
use super::transfer::{segments, snapshot};

impl StateMachine for ImageState {
    fn raft_state(&self) -> Result<Option<Bytes>, StateMachineError> {
        Ok(read_stored_value(&self.data().table, keys::RAFT_STATE, "Raft's state")?)
    }

    fn apply(&self, entries: Vec<CommittedEntry>, raft_state: Bytes) -> Result<Vec<Bytes>, StateMachineError> {
        // Release the store snapshots of backups that are no longer being read. The maintenance thread releases them
        // too, but other work can keep that thread busy for minutes.
        self.replica.backups.drop_idle();
        Ok(apply(&self.data(), &entries, &raft_state)?)
    }

    fn flush(&self) -> Result<(), StateMachineError> {
        Ok(self.replica.store.flush()?)
    }

    fn snapshot(&self) -> Result<(Bytes, SnapshotChunks), StateMachineError> {
        Ok((self.raft_state()?.unwrap_or_default(), snapshot::create(&self.data())))
    }

    fn install(&self, raft_state: Bytes, chunks: SnapshotChunks) -> Result<(), StateMachineError> {
        self.install_with_derived(raft_state, chunks, Box::new(std::iter::empty()))
    }

    fn derived_chunks(&self) -> DerivedChunks {
        segments::create(&self.data())
    }

    fn install_with_derived(
        &self,
        raft_state: Bytes,
        chunks: SnapshotChunks,
        derived_chunks: DerivedChunks,
    ) -> Result<(), StateMachineError> {
        let config = self.data().config.clone();
        // Write the snapshot to a new table (the next "generation" of the state), which then replaces the current one.
        self.replica.install_generation(|table, progress| {
            snapshot::install(table, &raft_state, chunks, derived_chunks, &config, progress)
        })?;
        Ok(())
    }
}
