//! Backup snapshots: the records of a collection at one applied index, read page by page while more entries are
//! applied.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use omma_proto::internal::v1::{BackupRecord, BeginGroupBackupResponse, ReadGroupBackupResponse};
use parking_lot::Mutex;
use prost::Message;

use crate::group::state_machine::StateError;
use crate::images::persist::images::Images;
use crate::images::persist::keys::RecordKey;
use crate::images::persist::records::records_from;
use crate::images::state::ImageState;

/// A backup snapshot that is not read for this long is dropped.
const IDLE_TIMEOUT: Duration = Duration::from_secs(120);
/// Most backup snapshots of one replica at a time. Each keeps the store from reclaiming space.
const MAX_SNAPSHOTS: usize = 8;

struct OpenSnapshot {
    uid: u64,
    images: Images,
    last_used: Instant,
    /// Its last page was read. It only stays in case that answer was lost.
    finished: bool,
}

/// The backup snapshots of a replica, by id.
#[derive(Default)]
pub(in crate::images) struct BackupSnapshots(Mutex<HashMap<u64, OpenSnapshot>>);

impl BackupSnapshots {
    /// Drops snapshots that are no longer read.
    pub(in crate::images) fn drop_idle(&self) {
        self.0.lock().retain(|_, open| open.last_used.elapsed() < IDLE_TIMEOUT);
    }
}

/// One collection gets at most half of the free snapshots, so that others can get one.
fn has_room(open: &HashMap<u64, OpenSnapshot>, uid: u64) -> bool {
    open.values().filter(|other| other.uid == uid).count() < MAX_SNAPSHOTS.saturating_sub(open.len())
}

impl ImageState {
    /// Takes a backup snapshot of a collection. The caller adds the node id.
    pub fn backup_snapshot(&self, uid: u64) -> Result<BeginGroupBackupResponse, StateError> {
        let data = self.data();
        // Stops apply, so that index, count and records match.
        let _apply_lock = data.apply_lock.lock();
        let images = Images::view(&data.table, uid)?;
        let image_count = images.collection.image_count;
        self.inner.backup_snapshots.drop_idle();
        let mut open = self.inner.backup_snapshots.0.lock();
        if !has_room(&open, uid) {
            open.retain(|_, snapshot| !snapshot.finished);
        }
        if !has_room(&open, uid) {
            return Err(StateError::TooManyBackups(MAX_SNAPSHOTS));
        }
        let backup_id = rand::random_range(1..u64::MAX);
        open.insert(backup_id, OpenSnapshot { uid, images, last_used: Instant::now(), finished: false });
        Ok(BeginGroupBackupResponse { node_id: 0, backup_id, applied_index: data.applied(), image_count })
    }

    /// Reads records with keys after `after`, in the order of the keys: about `budget` bytes, but at least one record
    /// if any is left.
    pub fn read_group_backup(
        &self,
        id: u64,
        uid: u64,
        after: RecordKey,
        budget: usize,
    ) -> Result<ReadGroupBackupResponse, StateError> {
        self.data().collections.to_read(uid)?;
        let images = {
            let mut open = self.inner.backup_snapshots.0.lock();
            let snapshot = open.get_mut(&id).filter(|open| open.uid == uid).ok_or(StateError::BackupExpired)?;
            snapshot.last_used = Instant::now();
            snapshot.images.clone()
        };
        let (mut page, mut bytes) = (ReadGroupBackupResponse::default(), 0);
        for entry in records_from(&images.table, uid, after.saturating_add(1)) {
            let (key, stored) = entry?;
            let record = images.whole(key, stored)?;
            bytes += record.encoded_len();
            if bytes > budget && !page.records.is_empty() {
                return Ok(page);
            }
            page.records.push(BackupRecord { key, record: Some(record) });
        }
        if let Some(snapshot) = self.inner.backup_snapshots.0.lock().get_mut(&id) {
            snapshot.finished = true;
        }
        page.done = true;
        Ok(page)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};

    use omma_proto::internal::v1::image_command::Command;
    use omma_proto::internal::v1::{DeleteRecords, PutRecord, PutRecords};
    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};

    use super::*;
    use crate::images::command::one_vector;
    use crate::images::tests::{DIMENSION, UID, apply, open, seed, unit};

    fn put(rng: &mut StdRng, n: u64) -> Command {
        let embedding = omma_common::vector::to_bytes(&unit(rng));
        let record = PutRecord { id: format!("i{n}"), embeddings: [(1, embedding)].into(), ..PutRecord::default() };
        Command::Put(PutRecords {
            vectors: one_vector(DIMENSION as u32),
            records: vec![record],
            ..PutRecords::default()
        })
    }

    fn read_all(
        state: &ImageState,
        taken: &BeginGroupBackupResponse,
        budget: usize,
    ) -> Result<Vec<PutRecord>, StateError> {
        let (mut all, mut after) = (Vec::new(), 0);
        loop {
            let page = state.read_group_backup(taken.backup_id, UID, after, budget)?;
            after = page.records.last().map_or(after, |r| r.key);
            all.extend(page.records.into_iter().filter_map(|r| r.record));
            if page.done {
                return Ok(all);
            }
        }
    }

    fn sorted(mut records: Vec<PutRecord>) -> Vec<PutRecord> {
        records.sort_by(|a, b| a.id.cmp(&b.id));
        records
    }

    #[test]
    fn a_snapshot_stays_the_same_while_everything_changes() {
        let (dir, mut rng) = (tempfile::tempdir().unwrap(), StdRng::seed_from_u64(seed()));
        let state = open(&dir);
        (1..400).for_each(|i| apply_one(&state, i, put(&mut rng, i % 300)));
        let before = sorted(read_all(&state, &state.backup_snapshot(UID).unwrap(), 1 << 20).unwrap());
        let backup_snapshot = state.backup_snapshot(UID).unwrap();
        assert_eq!((backup_snapshot.applied_index, backup_snapshot.image_count, before.len()), (399, 300, 300));
        let stop = AtomicBool::new(false);
        std::thread::scope(|threads| {
            threads.spawn(|| {
                for i in 400.. {
                    if stop.load(Ordering::Relaxed) {
                        break;
                    }
                    let n = rng.random_range(0..350);
                    match rng.random_bool(0.5) {
                        true => apply_one(&state, i, put(&mut rng, n)),
                        false => {
                            let ids = vec![format!("i{n}")];
                            apply_one(&state, i, Command::Delete(DeleteRecords { ids, ..Default::default() }));
                        }
                    }
                }
            });
            for _ in 0..20 {
                // Small pages, so that most changes fall between them.
                let again = state.backup_snapshot(UID).unwrap();
                let all = read_all(&state, &again, 400).unwrap();
                assert_eq!(all.len() as u64, again.image_count, "at {}", again.applied_index);
                state.inner.backup_snapshots.0.lock().remove(&again.backup_id);
            }
            let first = sorted(read_all(&state, &backup_snapshot, 400).unwrap());
            stop.store(true, Ordering::Relaxed);
            assert!(first == before, "the snapshot has changed");
        });
    }

    fn apply_one(state: &ImageState, index: u64, command: Command) {
        apply(state, index, command);
    }

    #[test]
    fn finished_snapshots_make_room_and_others_stay() {
        let (dir, mut rng) = (tempfile::tempdir().unwrap(), StdRng::seed_from_u64(seed()));
        let state = open(&dir);
        apply(&state, 1, put(&mut rng, 1));
        let unread = state.backup_snapshot(UID).unwrap();
        for _ in 0..2 * MAX_SNAPSHOTS {
            let snapshot = state.backup_snapshot(UID).unwrap();
            // The second time is a retry.
            assert_eq!(read_all(&state, &snapshot, 10).unwrap(), read_all(&state, &snapshot, 10).unwrap());
        }
        assert_eq!(read_all(&state, &unread, 10).unwrap().len(), 1);
    }

    #[test]
    fn snapshots_are_limited_and_expire() {
        let (dir, mut rng) = (tempfile::tempdir().unwrap(), StdRng::seed_from_u64(seed()));
        let state = open(&dir);
        apply(&state, 1, put(&mut rng, 1));
        let backup_snapshots: Vec<_> = (0..MAX_SNAPSHOTS / 2).map(|_| state.backup_snapshot(UID).unwrap()).collect();
        assert!(matches!(state.backup_snapshot(UID), Err(StateError::TooManyBackups(MAX_SNAPSHOTS))));
        let of_another = state.read_group_backup(backup_snapshots[0].backup_id, UID + 1, 0, 1);
        assert!(matches!(of_another, Err(StateError::BackupExpired)));
        apply(&state, 2, Command::Delete(DeleteRecords { ids: vec!["i1".into()], ..Default::default() }));
        assert_eq!(read_all(&state, &backup_snapshots[1], 10).unwrap().len(), 1);
        let long_ago = Instant::now().checked_sub(IDLE_TIMEOUT).unwrap();
        let open = &state.inner.backup_snapshots.0;
        open.lock().values_mut().for_each(|snapshot| snapshot.last_used = long_ago);
        assert_eq!(state.backup_snapshot(UID).unwrap().image_count, 0);
        apply(&state, 3, Command::Drop(omma_proto::internal::v1::DropRecords {}));
        assert!(matches!(state.backup_snapshot(UID), Err(StateError::Dropped)));
    }
}
