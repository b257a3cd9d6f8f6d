//! Rebuilds graphs and writes their checkpoints, on the maintenance thread. Also deletes the tombstones that no restart needs
//! any more.

use std::collections::BTreeMap;
use std::io::Write;
use std::time::Instant;

use omma_index::{LiveIndex, attributes};

use super::checkpoint;
use super::keys::{self, RecordKey};
use super::maintenance::BATCH_SIZE;
use crate::group::state_machine::StateError;
use crate::images::collection::Collection;
use crate::images::replica_data::ReplicaData;
use crate::images::state::Inner;
use crate::metrics::{CHECKPOINT_SECONDS, REBUILDS};
use crate::store::Batch;

/// Rebuilds a part of one `index` of a collection. Gives up, and returns `false`, once `is_needed` does.
pub(super) fn rebuild(
    data: &ReplicaData,
    collection: &Collection,
    index: &LiveIndex,
    is_needed: impl Fn() -> bool,
) -> Result<bool, StateError> {
    tracing::info!(collection_uid = collection.uid, "rebuilding the graph without removed images");
    let may_continue = || {
        // All graphs still get new images. If that fails, it fails again in the next round, which reports it.
        let all = data.collections.all_live().into_iter().flat_map(|other| other.all_vectors());
        all.for_each(|other| drop(other.index.link(BATCH_SIZE)));
        is_needed()
    };
    if !index.rebuild(may_continue)? {
        return Ok(false);
    }
    REBUILDS.inc();
    outdate_checkpoint(data, collection)?;
    Ok(true)
}

/// Has the checkpoint replaced, because it contains embeddings that the graphs no longer know of.
pub(super) fn outdate_checkpoint(data: &ReplicaData, collection: &Collection) -> Result<(), StateError> {
    collection.covered.lock().count = 0;
    let stats = collection.stats();
    if stats.graph + stats.unindexed >= checkpoint::MIN_NEW_IMAGES {
        return Ok(());
    }
    // So few images get no new one. The tombstones go last, because a restart needs them as long as it finds the old one.
    checkpoint::remove(&data.checkpoints, collection.uid)?;
    *collection.covered.lock() = checkpoint::CheckpointExtent::default();
    delete_tombstones(data, collection.uid, &old_tombstones(data, collection)?)
}

pub(super) fn write_checkpoint(state: &Inner, data: &ReplicaData, collection: &Collection) -> Result<(), StateError> {
    let Some(stored) = data.collections.stored(collection.uid) else { return Ok(()) };
    let started = Instant::now();
    // Found before the export: whatever is removed from now on keeps its tombstone, which a restart applies to all indexes.
    let tombstones = old_tombstones(data, collection)?;
    let indexes: BTreeMap<_, _> = stored.vectors.keys().filter_map(|id| Some((*id, collection.vector(*id)?))).collect();
    let attributes = |watermark, out: &mut dyn Write| {
        attributes::export(&collection.attributes, watermark, out)?;
        // The indexes must not contain records that a crash can still lose.
        state.store.flush().map_err(std::io::Error::other)
    };
    let (ids, export) =
        (Vec::from_iter(indexes.keys().copied()), |id, out: &mut dyn Write| indexes[&id].index.export(out));
    let covered = checkpoint::write(&data.checkpoints, &stored, &ids, export, attributes)?;
    *collection.covered.lock() = covered;
    *state.checkpointed.lock() = Some(Instant::now());
    CHECKPOINT_SECONDS.observe_duration(started.elapsed());
    delete_tombstones(data, collection.uid, &tombstones)?;
    tracing::info!(
        group = state.group,
        collection_uid = collection.uid,
        images = covered.count,
        memory = collection.memory_bytes(),
        took = ?started.elapsed(),
        "checkpoint written"
    );
    Ok(())
}

/// The keys with tombstones that no index in memory holds.
fn old_tombstones(data: &ReplicaData, collection: &Collection) -> Result<Vec<RecordKey>, StateError> {
    let table = data.table.view();
    // Applying entries holds this lock from before it stores a tombstone until the indexes know of it.
    drop(data.apply_lock.lock());
    let (vectors, mut found) = (collection.all_vectors(), Vec::new());
    for entry in table.prefix(&keys::tombstones(collection.uid)) {
        let key = keys::trailing_key(&entry?.0)?;
        found.extend(Some(key).filter(|key| !vectors.iter().any(|vector| vector.index.is_removed(*key))));
    }
    Ok(found)
}

fn delete_tombstones(data: &ReplicaData, uid: u64, tombstones: &[RecordKey]) -> Result<(), StateError> {
    /// Writes wait while this many are removed.
    const BATCH: usize = 1_000;
    tombstones.chunks(BATCH).try_for_each(|tombstones| {
        let mut batch = Batch::default();
        tombstones.iter().for_each(|key| batch.remove(keys::tombstone(uid, *key)));
        Ok(data.table.apply(batch)?)
    })
}
