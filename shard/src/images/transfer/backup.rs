//! Backups: the images of a collection at one applied index, with the fields of that moment.

use std::collections::BTreeMap;

use omma_common::schema::Schema;
use omma_common::schema::image::timestamp;
use omma_proto::internal::v1::{BeginGroupBackupResponse, GroupRequestHeader, ReadGroupBackupResponse, StoredRecord};
use omma_proto::v1::{BackupImage, BackupValue};
use prost::Message;

use crate::group::state_machine::StateError;
use crate::images::replica::backups::BackupSnapshot;
use crate::images::replica::published::CollectionView;
use crate::images::state::ImageState;
use crate::images::store::documents::Images;
use crate::images::{Document, schema_of};

impl ImageState {
    /// Takes a backup snapshot of the fields that a header has. The caller adds the node id. Fails if the group knows of a later
    /// change of the fields.
    pub fn backup_snapshot(
        &self,
        header: &GroupRequestHeader,
        tenant: u64,
    ) -> Result<BeginGroupBackupResponse, StateError> {
        let CollectionView {
            applied: applied_index,
            table,
            collection,
            ..
        } = self.data().view(header.collection_uid)?;
        let (names, own): (BTreeMap<_, _>, _) = (
            Schema::from(header)
                .all()
                .map(|field| (field.id, field.name.clone()))
                .collect(),
            schema_of(&collection),
        );
        if own.last_id > header.last_field_id
            || names
                .keys()
                .any(|id| *id <= own.last_id && !own.fields.contains_key(id))
        {
            return Err(StateError::FieldDropped);
        }
        let image_count = collection.image_count;
        let snapshot = BackupSnapshot {
            table: table.pinned(),
            collection,
            names,
        };
        let backup_id = self
            .replica
            .backups
            .open(snapshot, tenant, &self.data().config.memory)?;
        Ok(BeginGroupBackupResponse {
            node_id: 0,
            backup_id,
            applied_index,
            image_count,
        })
    }

    /// Reads the documents after `after`, in order: about `budget` bytes, but at least one if any is left.
    pub fn read_group_backup(
        &self,
        id: u64,
        uid: u64,
        after: u64,
        budget: usize,
    ) -> Result<ReadGroupBackupResponse, StateError> {
        // A deleted collection can no longer be read.
        self.data().view(uid)?;
        let BackupSnapshot {
            table,
            collection,
            names,
        } = &*self.replica.backups.get(id, uid)?;
        let (mut page, mut bytes) = (ReadGroupBackupResponse::default(), 0);
        for document in
            (Images { table, collection }).scan(after.saturating_add(1), &Vec::from_iter(names.keys().copied()))
        {
            let Document {
                doc,
                record:
                    StoredRecord {
                        id,
                        content_digest,
                        create_micros,
                    },
                values,
                ..
            } = document?;
            let values = values
                .into_iter()
                .map(|(field, value)| BackupValue {
                    field: names[&field].clone(),
                    value,
                })
                .collect();
            let image = BackupImage {
                id,
                content_digest: content_digest.into(),
                create_time: Some(timestamp(create_micros)),
                values,
            };
            bytes += image.encoded_len();
            if bytes > budget && !page.images.is_empty() {
                return Ok(page);
            }
            page.images.push(image);
            page.last_doc = doc;
        }
        self.replica.backups.finish(id);
        Ok(ReadGroupBackupResponse { last_doc: 0, ..page })
    }

    /// The disk space that would be free without the running backups of a collection.
    pub(crate) fn backup_disk_bytes(&self, uid: u64) -> u64 {
        self.replica.backups.replaced_bytes(uid)
    }

    /// Lets the running backups of a collection expire.
    pub(crate) fn end_backups(&self, uid: u64) {
        self.replica.backups.end(uid);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};

    use omma_proto::internal::v1::DeleteRecords;
    use omma_proto::internal::v1::image_command::Command;
    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};

    use super::*;
    use crate::images::replica::backups::MAX_SNAPSHOTS;
    use crate::images::tests::support::{FIRST, embedded, header, one_vector, put_in};
    use crate::images::tests::{DIMENSION, UID, apply, open, seed, unit};

    fn put(rng: &mut StdRng, n: u64) -> Command {
        put_in(one_vector(DIMENSION), vec![embedded(&format!("i{n}"), &unit(rng))])
    }

    fn begin(state: &ImageState) -> Result<BeginGroupBackupResponse, StateError> {
        state.backup_snapshot(&header(DIMENSION, FIRST, &[FIRST]), 0)
    }

    fn read_all(
        state: &ImageState,
        taken: &BeginGroupBackupResponse,
        budget: usize,
    ) -> Result<Vec<BackupImage>, StateError> {
        let (mut all, mut after) = (Vec::new(), 0);
        loop {
            let page = state.read_group_backup(taken.backup_id, UID, after, budget)?;
            after = page.last_doc;
            all.extend(page.images);
            if after == 0 {
                return Ok(all);
            }
        }
    }

    fn sorted(mut images: Vec<BackupImage>) -> Vec<BackupImage> {
        images.sort_by(|a, b| a.id.cmp(&b.id));
        images
    }

    #[test]
    fn a_snapshot_stays_the_same_while_everything_changes() {
        let (dir, mut rng) = (tempfile::tempdir().unwrap(), StdRng::seed_from_u64(seed()));
        let state = open(&dir);
        (1..400).for_each(|i| apply_one(&state, i, put(&mut rng, i % 300)));
        let before = sorted(read_all(&state, &begin(&state).unwrap(), 1 << 20).unwrap());
        let backup_snapshot = begin(&state).unwrap();
        assert_eq!(
            (backup_snapshot.applied_index, backup_snapshot.image_count, before.len()),
            (399, 300, 300)
        );
        assert!(
            before
                .iter()
                .all(|image| image.values.iter().map(|value| &value.field).eq(["first"]))
        );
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
                            apply_one(
                                &state,
                                i,
                                Command::Delete(DeleteRecords {
                                    ids,
                                    ..Default::default()
                                }),
                            );
                        }
                    }
                }
            });
            for _ in 0..20 {
                // Small pages, so that most changes fall between them.
                let again = begin(&state).unwrap();
                let all = read_all(&state, &again, 400).unwrap();
                assert_eq!(all.len() as u64, again.image_count, "at {}", again.applied_index);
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
        let unread = begin(&state).unwrap();
        for _ in 0..2 * MAX_SNAPSHOTS {
            let snapshot = begin(&state).unwrap();
            // The second time is a retry.
            assert_eq!(
                read_all(&state, &snapshot, 10).unwrap(),
                read_all(&state, &snapshot, 10).unwrap()
            );
        }
        assert_eq!(read_all(&state, &unread, 10).unwrap().len(), 1);
    }

    #[test]
    fn snapshots_are_limited_and_expire() {
        let (dir, mut rng) = (tempfile::tempdir().unwrap(), StdRng::seed_from_u64(seed()));
        let state = open(&dir);
        apply(&state, 1, put(&mut rng, 1));
        let backup_snapshots: Vec<_> = (0..MAX_SNAPSHOTS / 2).map(|_| begin(&state).unwrap()).collect();
        assert!(matches!(begin(&state), Err(StateError::TooManyBackups(MAX_SNAPSHOTS))));
        let of_another = state.read_group_backup(backup_snapshots[0].backup_id, UID + 1, 0, 1);
        assert!(matches!(of_another, Err(StateError::BackupExpired)));
        apply(
            &state,
            2,
            Command::Delete(DeleteRecords {
                ids: vec!["i1".into()],
                ..Default::default()
            }),
        );
        assert_eq!(read_all(&state, &backup_snapshots[1], 10).unwrap().len(), 1);
        state.replica.backups.let_all_expire();
        assert_eq!(begin(&state).unwrap().image_count, 0);
        assert!(matches!(
            read_all(&state, &backup_snapshots[0], 10),
            Err(StateError::BackupExpired)
        ));
        apply(&state, 3, Command::Drop(omma_proto::internal::v1::DropRecords {}));
        assert!(matches!(begin(&state), Err(StateError::Dropped)));
    }

    #[test]
    fn a_snapshot_is_charged_with_the_files_that_only_it_keeps() {
        let (dir, mut rng) = (tempfile::tempdir().unwrap(), StdRng::seed_from_u64(seed()));
        let state = open(&dir);
        let mut write_all = |first: u64| {
            (0..50).for_each(|n| apply_one(&state, first + n, put(&mut rng, n)));
            state.data().table.compact().unwrap();
        };
        write_all(1);
        let snapshot = begin(&state).unwrap();
        assert_eq!(state.backup_disk_bytes(UID), 0);
        write_all(51);
        assert!(state.backup_disk_bytes(UID) > 50 * DIMENSION as u64 && state.backup_disk_bytes(UID + 1) == 0);
        state.end_backups(UID);
        assert!(matches!(
            read_all(&state, &snapshot, 10),
            Err(StateError::BackupExpired)
        ));
    }

    #[test]
    fn a_snapshot_keeps_no_later_writes_in_memory() {
        let dir = tempfile::tempdir().unwrap();
        let state = open(&dir);
        let (snapshot, other) = (begin(&state).unwrap(), state.replica.store.table("other").unwrap());
        (0..20).for_each(|_| other.release_old_versions().unwrap());
        assert!(crate::store::tests::max_retained_versions(state.replica.store.path()) < 10);
        assert!(read_all(&state, &snapshot, 10).is_ok());
    }
}
