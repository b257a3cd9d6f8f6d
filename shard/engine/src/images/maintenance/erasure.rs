//! Erases removed data from the files of one replica: its checkpoints, and its table in the store.
//!
//! The maintenance thread first *prepares* the erasure. It removes all obsolete entries from the table, rebuilds the
//! segments that hold removed embeddings, and replaces the checkpoints. The caller then rewrites the table. Both steps
//! are skipped if nothing was removed since the last erasure, so a group that only grows is not rewritten.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use omma_cluster::uid::CollectionUid;
use omma_common::ids::FieldId;
use omma_index::MaintenanceContext;
use omma_raft::disk_space::DiskFull;
use omma_raft::store::{ReplacedFiles, StoreError};
use tokio::sync::oneshot;

use super::compaction::{self, CompactionPermit};
use super::{LARGE_REBUILD_LOCK, MIN_IDLE_WAIT, Maintenance, MaintenanceState, checkpoints, indexing};
use crate::error::StateError;
use crate::images::indexes::checkpoint;
use crate::images::indexes::collection::Indexes;
use crate::images::indexes::vector::VectorIndex;
use crate::images::replica::Replica;
use crate::images::replica::data::ReplicaData;
use crate::images::replica::generations::remove_older_generations;
use crate::images::store::keys;
use crate::metrics::REBUILDS;

/// How long the preparation waits for running reads, or for another group's rebuild.
const TIMEOUT: Duration = Duration::from_secs(3600);

/// The reason why a replica cannot be erased now.
#[derive(Debug, thiserror::Error)]
pub enum ErasureError {
    /// The state that was being erased is gone.
    #[error("the replica has stopped, or has installed a snapshot")]
    Interrupted,
    /// Something still uses the old data.
    #[error("a read or a rebuild has been running for too long")]
    Timeout,
    /// A vector index cannot be rebuilt.
    #[error("there is too little memory to rebuild a vector index: {0}")]
    Memory(String),
    /// The table cannot be rewritten.
    #[error("there is too little disk space for a copy of the replica: {0}")]
    Disk(#[from] DiskFull),
    /// Reading or writing the state failed.
    #[error(transparent)]
    State(#[from] StateError),
}

impl From<StoreError> for ErasureError {
    fn from(error: StoreError) -> Self {
        Self::State(error.into())
    }
}

/// The result of a preparation, which is `None` if the replica has nothing to erase.
pub type Preparation = Result<Option<PreparedErasure>, ErasureError>;
pub(super) type PreparationRequest = oneshot::Sender<Preparation>;

impl Maintenance {
    /// Asks the thread to prepare the erasure of everything that has been removed so far.
    pub(in crate::images) fn prepare_erasure(&self) -> oneshot::Receiver<Preparation> {
        let (sender, receiver) = oneshot::channel();
        *self.erasure_request.lock() = Some(sender);
        receiver
    }
}

/// An erasure whose only remaining step is to rewrite the table. It does not keep the replica from being removed.
#[derive(Clone)]
pub struct PreparedErasure {
    replica: Weak<Replica>,
    data: Weak<ReplicaData>,
    /// [`ReplicaData::removal_count`] before the indexes were rebuilt.
    removal_count: u64,
}

impl PreparedErasure {
    fn data(&self) -> Result<Arc<ReplicaData>, ErasureError> {
        self.data.upgrade().ok_or(ErasureError::Interrupted)
    }

    /// Rewrites the table. This takes as long as copying it.
    ///
    /// # Errors
    /// Fails if the replica has stopped or installed a snapshot, if the disk is too full, or if the store fails.
    pub fn rewrite_table(&self, _permit: CompactionPermit) -> Result<ReplacedFiles, ErasureError> {
        let data = self.data()?;
        compaction::check_room(&data)?;
        let removed_bytes = data.removed_bytes.load(Ordering::Relaxed);
        let table = data.table.clone();
        drop(data);

        let replaced_files = table.rewrite()?;
        compaction::subtract_removed_bytes(&*self.data()?, removed_bytes)?;
        Ok(replaced_files)
    }

    /// Completes the erasure, unless a backup or a snapshot transfer is still reading `replaced_files`. Returns whether
    /// it is complete.
    ///
    /// # Errors
    /// Fails if the replica has stopped or installed a snapshot, or if the store fails.
    pub fn try_complete(&self, replaced_files: &ReplacedFiles) -> Result<bool, ErasureError> {
        let replica = self.replica.upgrade().ok_or(ErasureError::Interrupted)?;
        replica.backups.drop_finished();
        if !replaced_files.try_delete()? {
            return Ok(false);
        }

        let data = self.data()?;
        let _apply_lock = data.apply_lock.lock();
        if data.removal_count.load(Ordering::Relaxed) == self.removal_count {
            data.table.insert(keys::ERASED, [])?;
        }
        Ok(true)
    }
}

/// Prepares an erasure on the maintenance thread.
pub(super) fn prepare(replica: &Arc<Replica>, state: &mut MaintenanceState) -> Preparation {
    let data = replica.data();
    remove_older_generations(&replica.store, replica.group, data.generation)?;
    while super::clear_obsolete_entries(&data, state)? {}

    let apply_lock = data.apply_lock.lock();
    let removal_count = data.removal_count.load(Ordering::Relaxed);
    let is_erased = data.table.get(keys::ERASED)?.is_some();
    drop(apply_lock);
    if is_erased {
        return Ok(None);
    }
    compaction::check_room(&data)?;

    let has_readers = data.watch_readers_of_removed_values();
    wait_for(replica, &data, state, || (!has_readers()).then_some(()))?;
    data.remove_retired();

    for collection in data.collections.all_indexes() {
        let vectors = collection.vectors.read().clone();
        for (field, vector_index) in &vectors {
            erase_embeddings(replica, &data, collection.uid, *field, vector_index, state)?;
        }
        replace_checkpoint(replica, &data, &collection, state)?;
    }
    if !state.is_current(replica, &data) {
        return Err(ErasureError::Interrupted);
    }

    Ok(Some(PreparedErasure {
        replica: Arc::downgrade(replica),
        data: Arc::downgrade(&data),
        removal_count,
    }))
}

/// Rebuilds the segments of a vector index that hold removed embeddings. Later checkpoints would contain them
/// otherwise.
fn erase_embeddings(
    replica: &Replica,
    data: &Arc<ReplicaData>,
    uid: CollectionUid,
    field: FieldId,
    vector_index: &Arc<VectorIndex>,
    state: &MaintenanceState,
) -> Result<(), ErasureError> {
    let index = &vector_index.index;
    let should_continue = || state.should_continue(replica, data, uid, vector_index);

    for key in index.removed_key_of_each_segment() {
        indexing::with_context(data, uid, field, vector_index, |context| {
            let context = &MaintenanceContext {
                key_to_erase: Some(key),
                ..*context
            };
            let Some(bytes) = index.rebuild_memory_bytes(context) else {
                return Ok(());
            };
            let _permit = wait_for(replica, data, state, || super::try_acquire(&LARGE_REBUILD_LOCK, bytes))?;
            let room = data.config.memory.check_room_for_maintenance(bytes);
            room.map_err(|reason| ErasureError::Memory(reason.to_string()))?;

            if !index.rebuild(context, indexing::interleave_indexing(data, should_continue))? {
                return Err(ErasureError::Interrupted);
            }
            REBUILDS.inc();
            Ok(())
        })?;
    }
    Ok(())
}

/// Replaces the checkpoint of a collection with a new one. If it is small or the node has no room, only removes it.
fn replace_checkpoint(
    replica: &Replica,
    data: &ReplicaData,
    collection: &Indexes,
    state: &mut MaintenanceState,
) -> Result<(), StateError> {
    let is_large = collection.stats().indexed >= checkpoint::MIN_NEW_IMAGES;
    if is_large && checkpoints::write_if_room(replica, data, collection, state)? {
        return Ok(());
    }
    indexing::remove_checkpoint(data, collection)
}

/// Calls `attempt` until it returns a value, and keeps indexing new images meanwhile.
fn wait_for<T>(
    replica: &Replica,
    data: &Arc<ReplicaData>,
    state: &MaintenanceState,
    attempt: impl Fn() -> Option<T>,
) -> Result<T, ErasureError> {
    let started = Instant::now();
    let mut should_continue = indexing::interleave_indexing(data, || state.is_current(replica, data));
    loop {
        if let Some(value) = attempt() {
            return Ok(value);
        }
        if !should_continue() {
            return Err(ErasureError::Interrupted);
        }
        if started.elapsed() > TIMEOUT {
            return Err(ErasureError::Timeout);
        }
        std::thread::sleep(MIN_IDLE_WAIT);
    }
}
