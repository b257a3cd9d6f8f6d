//! Decides when to write a *checkpoint*, the copy of a collection's indexes from which a replica restarts.
//!
//! A checkpoint is *required* when the indexes have grown. It is *optional* if it only saves updates, removals, merges
//! or calibrations, which can recur without end, so optional checkpoints get a limited share of the time.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::compaction::IDLE_TIME;
use super::{MaintenanceState, indexing, try_acquire};
use crate::error::StateError;
use crate::images::indexes::checkpoint::{self, MIN_NEW_IMAGES};
use crate::images::indexes::collection::Indexes;
use crate::images::replica::Replica;
use crate::images::replica::data::ReplicaData;

/// After an optional checkpoint, the next waits for this many times its duration, which limits them to 5% of the time.
const OPTIONAL_WAIT_RATIO: u32 = 19;
/// A node that is stopping begins no further checkpoint after this time.
const FINAL_CHECKPOINTS_TIMEOUT: Duration = Duration::from_secs(10);
/// See [`super::MAX_SMALL_WORK_BYTES`].
static LARGE_CHECKPOINT_LOCK: Mutex<()> = Mutex::new(());

/// Writes a checkpoint of a collection if one is due. `has_more_work` tells whether its indexes are about to change.
pub(super) fn write_if_due(
    replica: &Replica,
    data: &ReplicaData,
    collection: &Indexes,
    state: &mut MaintenanceState,
    has_more_work: bool,
) -> Result<(), StateError> {
    // An idle group writes checkpoints sooner. Wait until all images are indexed, because a restart would have to index
    // the rest again.
    let is_idle = !has_more_work && collection.stats().unindexed == 0 && state.last_applied.time.elapsed() >= IDLE_TIME;
    if has_grown(collection, is_idle) {
        return write_if_room(replica, data, collection, state).map(drop);
    }

    let started = Instant::now();
    // Further merges or a bulk load would soon replace the layout.
    let is_bulk_loading = collection
        .vector_indexes()
        .iter()
        .any(|vector_index| vector_index.index.is_bulk_loading());
    let is_layout_final = !has_more_work && !is_bulk_loading;
    if started >= state.next_optional_checkpoint
        && (has_many_changes(collection, is_idle) || (is_layout_final && has_new_layout(collection)))
    {
        write_if_room(replica, data, collection, state)?;
        state.next_optional_checkpoint = Instant::now() + started.elapsed() * OPTIONAL_WAIT_RATIO;
    }
    Ok(())
}

/// Writes the checkpoints that the next start of `replicas` would miss. Their maintenance threads must have stopped.
pub(in crate::images) fn write_final_checkpoints(replicas: &[Arc<Replica>]) {
    let started = Instant::now();
    for replica in replicas {
        let data = replica.data();
        data.remove_retired();
        for collection in data.collections.all_indexes() {
            let is_idle = true;
            let is_due = has_grown(&collection, is_idle)
                || has_many_changes(&collection, is_idle)
                || has_new_layout(&collection);
            if is_due
                && started.elapsed() < FINAL_CHECKPOINTS_TIMEOUT
                && check_room(&data, &collection).is_ok()
                && let Err(error) = indexing::write_checkpoint(replica, &data, &collection)
            {
                tracing::warn!(group = replica.group, %error, "cannot write a final checkpoint");
            }
        }
    }
}

/// Writes a checkpoint of a collection, unless the node lacks the memory or disk space for it. Returns whether it did.
pub(super) fn write_if_room(
    replica: &Replica,
    data: &ReplicaData,
    collection: &Indexes,
    state: &mut MaintenanceState,
) -> Result<bool, StateError> {
    let room = check_room(data, collection);
    if state.must_wait("checkpoints", replica.group, room.as_ref().map(drop)) {
        return Ok(false);
    }
    let Some(_permit) = room.ok().and_then(|bytes| try_acquire(&LARGE_CHECKPOINT_LOCK, bytes)) else {
        return Ok(false);
    };
    indexing::write_checkpoint(replica, data, collection)?;
    Ok(true)
}

/// Returns the bytes of memory that a checkpoint needs, or the reason why the node has no room for it.
fn check_room(data: &ReplicaData, collection: &Indexes) -> Result<usize, String> {
    let disk_bytes = collection.checkpoint_disk_bytes(&data.checkpoint_dir);
    let disk_space = data.config.disk_space.check_room_for_optional_file(disk_bytes as u64);
    disk_space.map_err(|reason| reason.to_string())?;

    let memory_bytes = collection.checkpoint_memory_bytes(disk_bytes);
    let memory = data.config.memory.check_room_for_maintenance(memory_bytes);
    memory.map_err(|reason| reason.to_string())?;
    Ok(memory_bytes)
}

fn has_grown(collection: &Indexes, is_idle: bool) -> bool {
    let last_checkpoint = *collection.checkpoint_extent.lock();
    checkpoint::is_due(last_checkpoint, collection.stats().indexed, is_idle)
}

/// Whether the segments or calibrations of a collection have changed since its last checkpoint.
fn has_new_layout(collection: &Indexes) -> bool {
    collection.stats().indexed >= MIN_NEW_IMAGES && collection.layout_digests() != *collection.checkpoint_layout.lock()
}

/// Whether a restart would have to replay many updates and removals.
fn has_many_changes(collection: &Indexes, is_idle: bool) -> bool {
    let stats = collection.stats();
    let change_count = collection.changes_since_checkpoint.load(Ordering::Relaxed) as usize;
    let image_count = collection.attributes.read().len();
    stats.indexed + stats.unindexed >= MIN_NEW_IMAGES && change_count >= min_change_count(image_count, is_idle)
}

/// The number of updates and removals that justifies a checkpoint of `image_count` images.
///
/// Once an eighth of the images is updated, a restart discards the checkpoint's attribute index. The limit of a busy
/// group is half of that, which leaves room for the updates that arrive before the checkpoint is complete.
fn min_change_count(image_count: usize, is_idle: bool) -> usize {
    let divisor = if is_idle { 64 } else { 16 };
    MIN_NEW_IMAGES.max(image_count / divisor)
}
