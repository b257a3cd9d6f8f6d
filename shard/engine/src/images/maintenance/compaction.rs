//! Reclaims the disk space of removed images.
//!
//! The store compacts itself only while it receives writes. This module starts a compaction after writes have stopped.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use omma_raft::LogIndex;
use omma_raft::disk_space::DiskFull;
use omma_raft::format::with_checksum;
use omma_raft::store::StoreError;

use crate::images::replica::data::ReplicaData;
use crate::images::store::keys;
use crate::images::store::writes::data_bytes;

/// Minimum number of removed bytes that justifies a compaction.
const MIN_REMOVED_BYTES: u64 = 1 << 20;
/// A group is idle if it has applied no entry for this long. Compactions start only in idle groups.
pub(super) const IDLE_TIME: Duration = Duration::from_secs(5);

/// Whether a compaction is running in this process. Several at once would need too much free disk space.
static IS_COMPACTING: AtomicBool = AtomicBool::new(false);

/// The exclusive permission to compact a table, which lasts until it is dropped.
pub struct CompactionPermit(());

impl CompactionPermit {
    /// Returns the permit, unless another compaction is running.
    pub fn try_acquire() -> Option<Self> {
        let was_running = IS_COMPACTING.swap(true, Ordering::Relaxed);
        (!was_running).then(|| Self(()))
    }
}

impl Drop for CompactionPermit {
    fn drop(&mut self) {
        IS_COMPACTING.store(false, Ordering::Relaxed);
    }
}

/// The applied index that the maintenance thread last saw, and when it first saw it. Used to detect an idle group.
pub(super) struct LastApplied {
    pub(super) index: LogIndex,
    pub(super) time: Instant,
}

/// Whether at least a third of the table has been removed, which makes a compaction due. An idle table therefore takes
/// at most 1.5 times the space of its contents.
fn is_due(removed_bytes: u64, table_bytes: u64) -> bool {
    removed_bytes >= (table_bytes / 3).max(MIN_REMOVED_BYTES)
}

/// Subtracts `reclaimed_bytes` from the count of removed bytes, in memory and in the table.
pub(super) fn subtract_removed_bytes(data: &ReplicaData, reclaimed_bytes: u64) -> Result<(), StoreError> {
    let _apply_lock = data.apply_lock.lock();
    let remaining_bytes = data.removed_bytes.fetch_sub(reclaimed_bytes, Ordering::Relaxed) - reclaimed_bytes;
    data.table
        .insert(keys::REMOVED_BYTES, with_checksum(&remaining_bytes.to_be_bytes()))
}

/// Updates `last_applied`, and starts a compaction in the background if the group is idle, enough data was removed, and
/// the disk has room for the new files.
pub(super) fn compact_if_worthwhile(data: &Arc<ReplicaData>, last_applied: &mut LastApplied) {
    if last_applied.index != data.applied_index() {
        *last_applied = LastApplied {
            index: data.applied_index(),
            time: Instant::now(),
        };
    }

    let removed_bytes = data.removed_bytes.load(Ordering::Relaxed);
    if last_applied.time.elapsed() >= IDLE_TIME
        && is_due(removed_bytes, data.table.disk_bytes())
        && check_room(data).is_ok()
        && let Some(permit) = CompactionPermit::try_acquire()
    {
        spawn_compaction(data, permit);
    }
}

/// Checks that the disk has room for the files that a compaction writes.
pub(super) fn check_room(data: &ReplicaData) -> Result<(), DiskFull> {
    // Estimate the size after compaction. Subtracting the removed bytes underestimates it if the store has already
    // freed some of that data, so the size of the live values serves as a lower bound.
    let removed_bytes = data.removed_bytes.load(Ordering::Relaxed);
    let live_bytes: u64 = data.collections.live_collections().iter().map(data_bytes).sum();
    let compacted_bytes = live_bytes.max(data.table.disk_bytes().saturating_sub(removed_bytes));
    data.config.disk_space.check_room_for_optional_file(compacted_bytes)
}

/// Compacts the table on a new thread.
fn spawn_compaction(data: &Arc<ReplicaData>, permit: CompactionPermit) {
    // Only the holder of the permit lowers this count.
    let removed_bytes = data.removed_bytes.load(Ordering::Relaxed);
    let table = data.table.clone();
    // A weak reference, because installing a snapshot may replace the data in the meantime.
    let data = Arc::downgrade(data);
    let compact = move || {
        let started = Instant::now();
        let result = table.compact().and_then(|()| match data.upgrade() {
            Some(data) => subtract_removed_bytes(&data, removed_bytes),
            None => Ok(()),
        });
        match result {
            Ok(()) => tracing::info!(took = ?started.elapsed(), "reclaimed the disk space of removed images"),
            Err(error) => tracing::error!(%error, "cannot reclaim the disk space of removed images"),
        }
        drop(permit);
    };

    if let Err(error) = std::thread::Builder::new().name("compaction".to_owned()).spawn(compact) {
        tracing::error!(%error, "cannot start a thread");
    }
}

#[cfg(test)]
mod tests {
    use omma_proto_internal::v1::image_command::Command;
    use omma_proto_internal::v1::{DeleteRecords, DropRecords};
    use omma_test_support::until;
    use rand::SeedableRng;
    use rand::rngs::StdRng;

    use super::*;
    use crate::images::ImageState;
    use crate::images::tests::{DIMENSION, apply, open, seed, unit, upsert};

    #[test]
    fn a_compaction_is_due_once_a_third_of_the_table_is_removed() {
        assert!(!is_due(MIN_REMOVED_BYTES - 1, 0) && is_due(MIN_REMOVED_BYTES, 0));
        assert!(!is_due(MIN_REMOVED_BYTES, 4 * MIN_REMOVED_BYTES) && is_due(MIN_REMOVED_BYTES, 3 * MIN_REMOVED_BYTES));
    }

    #[test]
    fn removed_bytes_survive_a_restart_and_are_reset_by_a_compaction() {
        let dir = tempfile::tempdir().unwrap();
        let mut rng = StdRng::seed_from_u64(seed());
        let mut images = |count: usize| -> Vec<_> { (0..count).map(|i| (format!("i{i}"), unit(&mut rng))).collect() };
        let state = open(&dir);
        let removed_bytes = |state: &ImageState| state.data().removed_bytes.load(Ordering::Relaxed);
        let drop_collection = Command::Drop(DropRecords {});
        let delete = Command::Delete(DeleteRecords {
            ids: vec!["i9".to_owned()],
            ..Default::default()
        });

        // Each command, with the number of images that it removes.
        let commands = [
            (upsert(&images(10)), 0),
            (upsert(&images(4)), 4),
            (delete, 1),
            (drop_collection, 9),
        ];
        for (index, (command, removed_count)) in (1..).zip(commands) {
            let bytes_before = removed_bytes(&state);
            apply(&state, index, command);
            // Each removed image counts its embedding, plus up to 240 bytes for its record, thumbnail and keys.
            let embedding_bytes = 4 * DIMENSION as u64;
            let expected_bytes = removed_count * embedding_bytes..=removed_count * (embedding_bytes + 240);
            assert!(
                expected_bytes.contains(&(removed_bytes(&state) - bytes_before)),
                "{index}"
            );
        }
        let bytes_before = removed_bytes(&state);
        drop(state);

        let state = open(&dir);
        let data = state.data();
        assert_eq!(
            data.removed_bytes.fetch_add(MIN_REMOVED_BYTES, Ordering::Relaxed),
            bytes_before
        );
        until("a compaction resets the count of removed bytes", || {
            // Retry, because another test may be running a compaction.
            let mut last_applied = LastApplied {
                index: data.applied_index(),
                time: Instant::now() - IDLE_TIME,
            };
            compact_if_worthwhile(&data, &mut last_applied);
            removed_bytes(&state) == 0
        });
    }
}
