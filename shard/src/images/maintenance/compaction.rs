//! Reclaims the disk space of removed images. The store does this itself while it is written to. After writes have stopped,
//! this module starts a compaction.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use crate::format::with_checksum;
use crate::images::replica::data::ReplicaData;
use crate::images::store::keys;
use crate::images::store::writes::data_bytes;
use crate::store::StoreError;

/// A compaction needs at least this many removed bytes.
const MIN_REMOVED: u64 = 1 << 20;
/// A group in which no entry was applied for this long is idle. Only then does a compaction start.
pub(super) const IDLE_TIME: Duration = Duration::from_secs(5);

/// Whether a compaction runs in this process. Several at once would need too much free disk space.
static RUNNING: AtomicBool = AtomicBool::new(false);

/// Whether a compaction is due: a third of the table's bytes were removed since the last one. So an idle table takes at most
/// one and a half times the space of its contents.
fn is_due(removed: u64, table: u64) -> bool {
    removed >= (table / 3).max(MIN_REMOVED)
}

/// Subtracts `reclaimed` from the removed bytes.
fn subtract(data: &ReplicaData, reclaimed: u64) -> Result<(), StoreError> {
    let _apply_lock = data.apply_lock.lock();
    let left = data.removed_bytes.fetch_sub(reclaimed, Ordering::Relaxed) - reclaimed;
    data.table.insert(keys::REMOVED, with_checksum(&left.to_be_bytes()))
}

/// Starts a compaction if enough was removed, nothing is being applied, and the disk has room for the new files. Does
/// not wait for its end. Keeps in `last_applied` the applied index, and the time of its last change.
pub(super) fn compact_if_worthwhile(data: &Arc<ReplicaData>, last_applied: &mut (u64, Instant)) {
    if last_applied.0 != data.applied() {
        *last_applied = (data.applied(), Instant::now());
    }
    let (removed, bytes) = (data.removed_bytes.load(Ordering::Relaxed), data.table.disk_bytes());
    // The store may have freed the space of some removed images already.
    let live = || data.collections.live_stored().iter().map(data_bytes).sum::<u64>();
    if last_applied.1.elapsed() < IDLE_TIME
        || !is_due(removed, bytes)
        || data
            .config
            .disk_space
            .check_for_file(live().max(bytes.saturating_sub(removed)))
            .is_err()
        || RUNNING.swap(true, Ordering::Relaxed)
    {
        return;
    }
    // A snapshot that is installed meanwhile replaces the data.
    let (table, data) = (data.table.clone(), Arc::downgrade(data));
    let compact = move || {
        let begun = Instant::now();
        match table
            .compact()
            .and_then(|()| data.upgrade().map_or(Ok(()), |data| subtract(&data, removed)))
        {
            Ok(()) => tracing::info!(took = ?begun.elapsed(), "reclaimed the disk space of removed images"),
            Err(error) => tracing::error!(%error, "cannot reclaim the disk space of removed images"),
        }
        RUNNING.store(false, Ordering::Relaxed);
    };
    if let Err(error) = std::thread::Builder::new().name("compaction".to_owned()).spawn(compact) {
        RUNNING.store(false, Ordering::Relaxed);
        tracing::error!(%error, "cannot start a thread");
    }
}

#[cfg(test)]
mod tests {
    use omma_proto::internal::v1::image_command::Command;
    use omma_proto::internal::v1::{DeleteRecords, DropRecords};
    use rand::SeedableRng;
    use rand::rngs::StdRng;

    use super::*;
    use crate::images::ImageState;
    use crate::images::tests::{DIMENSION, apply, open, put, seed, unit, until};

    #[test]
    fn a_compaction_is_due_once_a_third_of_the_table_is_removed() {
        assert!(!is_due(MIN_REMOVED - 1, 0) && is_due(MIN_REMOVED, 0));
        assert!(!is_due(MIN_REMOVED, 4 * MIN_REMOVED) && is_due(MIN_REMOVED, 3 * MIN_REMOVED));
    }

    #[test]
    fn removed_images_count_until_a_compaction_also_after_a_restart() {
        let (dir, mut rng) = (tempfile::tempdir().unwrap(), StdRng::seed_from_u64(seed()));
        let mut images = |count: usize| -> Vec<_> { (0..count).map(|i| (format!("i{i}"), unit(&mut rng))).collect() };
        let state = open(&dir);
        let removed = |state: &ImageState| state.data().removed_bytes.load(Ordering::Relaxed);
        let drop_collection = Command::Drop(DropRecords {});
        let delete = Command::Delete(DeleteRecords {
            ids: vec!["i9".to_owned()],
            ..Default::default()
        });
        let commands = [
            (put(&images(10)), 0),
            (put(&images(4)), 4),
            (delete, 1),
            (drop_collection, 9),
        ];
        for (index, (command, images)) in (1..).zip(commands) {
            let before = removed(&state);
            apply(&state, index, command);
            // An embedding, a small record and thumbnail, and the keys of these.
            let each = 4 * DIMENSION as u64;
            assert!(
                (images * each..=images * (each + 240)).contains(&(removed(&state) - before)),
                "{index}"
            );
        }
        let before = removed(&state);
        drop(state);

        let state = open(&dir);
        let data = state.data();
        assert_eq!(data.removed_bytes.fetch_add(MIN_REMOVED, Ordering::Relaxed), before);
        until("the removed images are forgotten", || {
            // Another test may be running one.
            compact_if_worthwhile(&data, &mut (data.applied(), Instant::now() - IDLE_TIME));
            removed(&state) == 0
        });
    }
}
