//! Serves backups: a consistent copy of a collection's images and tombstones at one applied index, read in pages.
//!
//! A *document* is a stored image, and `doc` is its internal numeric ID. A *field* holds one value per image, such as
//! an embedding.
//!
//! The *table* is the keyspace of the node's key-value store in which a replica keeps its image records.

use std::collections::BTreeMap;
use std::sync::Arc;

use omma_cluster::schema::Schema;
use omma_cluster::schema::image::micros_to_timestamp;
use omma_cluster::schema::values::Values;
use omma_cluster::uid::{CollectionUid, HasUid};
use omma_common::backup::image_digest;
use omma_common::ids::FieldId;
use omma_proto::v1::{BackupImage, BackupValue};
use omma_proto_internal::v1::{
    BeginGroupBackupResponse, GroupRequestHeader, ReadGroupBackupResponse, StoredRecord, Tombstone,
};
use omma_raft::store::TableView;
use prost::Message;

use super::entries::{Entry, read_entry, scan_entries};
use crate::error::StateError;
use crate::images::replica::backups::BackupSnapshot;
use crate::images::replica::published::CollectionView;
use crate::images::schema_of;
use crate::images::state::ImageState;
use crate::images::store::documents::DocumentReader;
use crate::images::store::tombstones::external_version_of;

/// The maximum number of images and tombstones in a page. A tombstone takes far more memory than its encoded size.
const MAX_PAGE_ENTRIES: usize = 10_000;

impl ImageState {
    /// Opens a snapshot for a backup of the fields listed in `header`. The caller fills in the node ID of the response.
    ///
    /// # Errors
    /// - [`StateError::CollectionDropped`] if the collection is dropped.
    /// - [`StateError::FieldDropped`] if the group has seen a schema change that `header` lacks.
    /// - [`StateError::TooManyBackups`] if `tenant` has too many open snapshots.
    pub fn begin_backup(
        &self,
        header: &GroupRequestHeader,
        tenant: u64,
    ) -> Result<BeginGroupBackupResponse, StateError> {
        let CollectionView {
            applied_index,
            table,
            collection,
            ..
        } = self.data().view(header.uid())?;
        let names: BTreeMap<_, _> = Schema::from(header)
            .all_fields()
            .map(|field| (field.id, field.name.clone()))
            .collect();

        // Field IDs only increase. A field in `header` that the stored schema lacks was therefore dropped, unless its
        // ID is higher than any that this group has seen.
        let schema = schema_of(&collection);
        let header_lacks_new_field = schema.last_field_id > header.last_field_id;
        let header_has_dropped_field = names
            .keys()
            .any(|id| *id <= schema.last_field_id && !schema.fields.contains_key(id));
        if header_lacks_new_field || header_has_dropped_field {
            return Err(StateError::FieldDropped);
        }

        let image_count = collection.image_count;
        let snapshot = BackupSnapshot {
            table: table.into_pinned(),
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
            applied_index: applied_index.0,
            image_count,
        })
    }

    /// Reads the page of backup `id` that follows the document `after_doc`.
    ///
    /// A page holds up to `max_bytes` bytes, but at least one image if any is left. The response's `last_doc` is the
    /// value of `after_doc` for the next page, or 0 on the last page.
    ///
    /// # Errors
    /// Fails if the collection is dropped, the snapshot has expired, or the table cannot be read.
    pub fn read_group_backup(
        &self,
        id: u64,
        collection_uid: CollectionUid,
        after_doc: u64,
        max_bytes: usize,
    ) -> Result<ReadGroupBackupResponse, StateError> {
        let snapshot = self.backup_snapshot(id, collection_uid)?;
        let mut page = ReadGroupBackupResponse::default();
        let mut bytes = 0;
        for entry in snapshot.entries_after(after_doc) {
            let entry = entry?;
            let key = entry.key();
            let image = backup_image(entry, &snapshot.names);
            bytes += image.encoded_len();
            if (bytes > max_bytes && !page.images.is_empty()) || page.images.len() == MAX_PAGE_ENTRIES {
                return Ok(page);
            }
            page.tombstone_count += u32::from(image.is_tombstone);
            page.images.push(image);
            page.last_doc = key;
        }

        self.replica.backups.mark_finished(id);
        Ok(ReadGroupBackupResponse { last_doc: 0, ..page })
    }

    /// Reads a page like [`Self::read_group_backup`], but returns the digests and keys of its images.
    ///
    /// The last page is always empty. The snapshot therefore does not count as finished while the client is still
    /// requesting images by key.
    ///
    /// # Errors
    /// Fails like [`Self::read_group_backup`].
    pub fn read_backup_digests(
        &self,
        id: u64,
        collection_uid: CollectionUid,
        after_doc: u64,
        max_bytes: usize,
    ) -> Result<ReadGroupBackupResponse, StateError> {
        let snapshot = self.backup_snapshot(id, collection_uid)?;
        let mut page = ReadGroupBackupResponse::default();
        let mut digests = Vec::new();
        let mut bytes = 0;
        for entry in snapshot.entries_after(after_doc).take(MAX_PAGE_ENTRIES) {
            let entry = entry?;
            page.key_deltas.push(entry.key() - page.last_doc);
            page.last_doc = entry.key();

            let image = backup_image(entry, &snapshot.names);
            let encoded = image.encode_to_vec();
            digests.extend(image_digest(&encoded));
            page.tombstone_count += u32::from(image.is_tombstone);
            bytes += encoded.len();
            if bytes >= max_bytes {
                break;
            }
        }

        if digests.is_empty() {
            self.replica.backups.mark_finished(id);
        }
        Ok(ReadGroupBackupResponse {
            digests: digests.into(),
            ..page
        })
    }

    /// Reads the images with the given `keys` from backup `id`, in order. Stops before the page exceeds `max_bytes`,
    /// but reads at least one image. Returns `None` if it reaches a key that the snapshot lacks.
    ///
    /// # Errors
    /// Fails like [`Self::read_group_backup`].
    pub fn read_backup_images(
        &self,
        id: u64,
        collection_uid: CollectionUid,
        keys: &[u64],
        max_bytes: usize,
    ) -> Result<Option<ReadGroupBackupResponse>, StateError> {
        let snapshot = self.backup_snapshot(id, collection_uid)?;
        let fields = snapshot.field_ids();
        let mut page = ReadGroupBackupResponse::default();
        let mut bytes = 0;
        for key in keys.iter().take(MAX_PAGE_ENTRIES) {
            let Some(entry) = read_entry(&snapshot.reader(), *key, &fields)? else {
                return Ok(None);
            };
            let image = backup_image(entry, &snapshot.names);
            bytes += image.encoded_len();
            if bytes > max_bytes && !page.images.is_empty() {
                break;
            }
            page.tombstone_count += u32::from(image.is_tombstone);
            page.images.push(image);
        }
        Ok(Some(page))
    }

    fn backup_snapshot(&self, id: u64, collection_uid: CollectionUid) -> Result<Arc<BackupSnapshot>, StateError> {
        // Fails if the collection was dropped after the snapshot was opened.
        self.data().view(collection_uid)?;
        self.replica.backups.get(id, collection_uid)
    }

    /// The disk space in bytes that ending the running backups of a collection would free.
    pub fn backup_disk_bytes(&self, collection_uid: CollectionUid) -> u64 {
        self.replica.backups.retained_disk_bytes(collection_uid)
    }

    /// Drops the snapshots of a collection's running backups, whose next read then fails as expired.
    pub fn abort_backups(&self, collection_uid: CollectionUid) {
        self.replica.backups.drop_for_collection(collection_uid);
    }
}

impl BackupSnapshot {
    fn reader(&self) -> DocumentReader<'_, TableView> {
        DocumentReader {
            table: &self.table,
            collection: &self.collection,
        }
    }

    fn field_ids(&self) -> Vec<FieldId> {
        self.names.keys().copied().collect()
    }

    fn entries_after(&self, key: u64) -> impl Iterator<Item = Result<Entry, StateError>> + use<> {
        scan_entries(&self.reader(), key.saturating_add(1), &self.field_ids())
    }
}

/// Converts a document or tombstone to the backup format, which identifies fields by name.
fn backup_image(entry: Entry, names: &BTreeMap<FieldId, String>) -> BackupImage {
    let document = match entry {
        Entry::Document(document) => document,
        Entry::Tombstone(tombstone) => return backup_tombstone(tombstone, names),
    };
    let StoredRecord {
        id,
        content_digest,
        create_micros,
        external_version,
        ..
    } = document.record;
    BackupImage {
        id,
        content_digest: content_digest.into(),
        create_time: Some(micros_to_timestamp(create_micros)),
        values: backup_values(document.values, names),
        external_version,
        is_tombstone: false,
    }
}

fn backup_tombstone(tombstone: Tombstone, names: &BTreeMap<FieldId, String>) -> BackupImage {
    let external_version = external_version_of(&tombstone);
    let is_missing = tombstone.image.as_ref().is_some_and(|image| !image.is_expired);
    let image = tombstone.image.unwrap_or_default();
    BackupImage {
        id: tombstone.id,
        content_digest: image.content_digest.into(),
        create_time: is_missing.then(|| micros_to_timestamp(tombstone.create_micros)),
        values: backup_values(image.values, names),
        external_version,
        is_tombstone: true,
    }
}

/// Omits the values of dropped fields, which a tombstone may still hold.
fn backup_values(values: Values, names: &BTreeMap<FieldId, String>) -> Vec<BackupValue> {
    let with_name = |(field, value)| {
        let field = names.get(&field)?.clone();
        Some(BackupValue { field, value })
    };
    values.into_iter().filter_map(with_name).collect()
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};

    use omma_proto_internal::v1::DeleteRecords;
    use omma_proto_internal::v1::image_command::Command;
    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};

    use super::*;
    use crate::images::replica::backups::MAX_SNAPSHOTS;
    use crate::images::tests::support::{FIRST, embedded, header, one_vector, upsert_in};
    use crate::images::tests::{DIMENSION, UID, apply, open, seed, unit};

    fn upsert(rng: &mut StdRng, n: u64) -> Command {
        upsert_in(one_vector(DIMENSION), vec![embedded(&format!("i{n}"), &unit(rng))])
    }

    fn begin(state: &ImageState) -> Result<BeginGroupBackupResponse, StateError> {
        // `FIRST` is the ID of the test collection's only embedding field.
        let tenant = 0;
        state.begin_backup(&header(DIMENSION, FIRST, &[FIRST]), tenant)
    }

    /// Reads all pages of a backup.
    fn read_all(
        state: &ImageState,
        backup: &BeginGroupBackupResponse,
        max_bytes: usize,
    ) -> Result<Vec<BackupImage>, StateError> {
        let mut images = Vec::new();
        let mut after_doc = 0;
        loop {
            let page = state.read_group_backup(backup.backup_id, UID, after_doc, max_bytes)?;
            after_doc = page.last_doc;
            images.extend(page.images);
            if after_doc == 0 {
                return Ok(images);
            }
        }
    }

    fn sorted(mut images: Vec<BackupImage>) -> Vec<BackupImage> {
        images.sort_by(|a, b| a.id.cmp(&b.id));
        images
    }

    #[test]
    fn a_snapshot_is_unaffected_by_concurrent_writes() {
        let dir = tempfile::tempdir().unwrap();
        let mut rng = StdRng::seed_from_u64(seed());
        let state = open(&dir);
        for index in 1..400 {
            apply(&state, index, upsert(&mut rng, index % 300));
        }

        let images_before_writes = sorted(read_all(&state, &begin(&state).unwrap(), 1 << 20).unwrap());
        let backup_snapshot = begin(&state).unwrap();
        assert_eq!(
            (
                backup_snapshot.applied_index,
                backup_snapshot.image_count,
                images_before_writes.len()
            ),
            (399, 300, 300)
        );
        assert!(
            images_before_writes
                .iter()
                .all(|image| image.values.iter().map(|value| &value.field).eq(["first"]))
        );

        let stop = AtomicBool::new(false);
        std::thread::scope(|threads| {
            threads.spawn(|| {
                for index in 400.. {
                    if stop.load(Ordering::Relaxed) {
                        break;
                    }
                    let n = rng.random_range(0..350);
                    let command = if rng.random_bool(0.5) {
                        upsert(&mut rng, n)
                    } else {
                        Command::Delete(DeleteRecords {
                            ids: vec![format!("i{n}")],
                            ..Default::default()
                        })
                    };
                    apply(&state, index, command);
                }
            });
            for _ in 0..20 {
                // Use pages of only 400 bytes, so that many writes happen between the reads of two pages.
                let later_backup = begin(&state).unwrap();
                let images = read_all(&state, &later_backup, 400).unwrap();
                assert_eq!(
                    images.len() as u64,
                    later_backup.image_count,
                    "at {}",
                    later_backup.applied_index
                );
            }
            let images_after_writes = sorted(read_all(&state, &backup_snapshot, 400).unwrap());
            stop.store(true, Ordering::Relaxed);
            assert!(images_after_writes == images_before_writes, "the snapshot has changed");
        });
    }

    #[test]
    fn digests_and_keys_identify_the_images_of_the_snapshot() {
        let dir = tempfile::tempdir().unwrap();
        let mut rng = StdRng::seed_from_u64(seed());
        let state = open(&dir);
        for index in 1..=3 {
            apply(&state, index, upsert(&mut rng, index));
        }
        let snapshot = begin(&state).unwrap();
        let id = snapshot.backup_id;
        let images = read_all(&state, &snapshot, usize::MAX).unwrap();
        apply(&state, 4, upsert(&mut rng, 3));

        let first = state.read_backup_digests(id, UID, 0, 1).unwrap();
        let rest = state.read_backup_digests(id, UID, first.last_doc, usize::MAX).unwrap();
        let last = state.read_backup_digests(id, UID, rest.last_doc, usize::MAX).unwrap();
        let expected: Vec<_> = images
            .iter()
            .flat_map(|image| image_digest(&image.encode_to_vec()))
            .collect();
        assert_eq!([first.digests, rest.digests].concat(), expected);
        assert_eq!(last, ReadGroupBackupResponse::default());

        let keys = [rest.key_deltas[0], rest.key_deltas[0] + rest.key_deltas[1]];
        let read = |keys: &[u64], max_bytes| state.read_backup_images(id, UID, keys, max_bytes).unwrap();
        assert_eq!(read(&keys, usize::MAX).unwrap().images, images[1..]);
        assert_eq!(read(&keys, 1).unwrap().images, images[1..2]);
        assert_eq!(read(&[u64::MAX], 1), None);
    }

    #[test]
    fn only_finished_snapshots_are_dropped_to_make_room() {
        let dir = tempfile::tempdir().unwrap();
        let mut rng = StdRng::seed_from_u64(seed());
        let state = open(&dir);
        apply(&state, 1, upsert(&mut rng, 1));
        let unread = begin(&state).unwrap();
        for _ in 0..2 * MAX_SNAPSHOTS {
            let snapshot = begin(&state).unwrap();
            // The second read acts as a retry after a lost response.
            assert_eq!(
                read_all(&state, &snapshot, 10).unwrap(),
                read_all(&state, &snapshot, 10).unwrap()
            );
        }
        assert_eq!(read_all(&state, &unread, 10).unwrap().len(), 1);
    }

    #[test]
    fn snapshots_are_limited_and_expire() {
        let dir = tempfile::tempdir().unwrap();
        let mut rng = StdRng::seed_from_u64(seed());
        let state = open(&dir);
        apply(&state, 1, upsert(&mut rng, 1));
        let backup_snapshots: Vec<_> = (0..MAX_SNAPSHOTS / 2).map(|_| begin(&state).unwrap()).collect();
        assert!(matches!(begin(&state), Err(StateError::TooManyBackups(MAX_SNAPSHOTS))));
        let wrong_collection = state.read_group_backup(backup_snapshots[0].backup_id, UID.next(), 0, 1);
        assert!(matches!(wrong_collection, Err(StateError::BackupExpired)));
        apply(
            &state,
            2,
            Command::Delete(DeleteRecords {
                ids: vec!["i1".into()],
                ..Default::default()
            }),
        );
        assert_eq!(read_all(&state, &backup_snapshots[1], 10).unwrap().len(), 1);

        state.replica.backups.expire_all();
        assert_eq!(begin(&state).unwrap().image_count, 0);
        assert!(matches!(
            read_all(&state, &backup_snapshots[0], 10),
            Err(StateError::BackupExpired)
        ));
        apply(&state, 3, Command::Drop(omma_proto_internal::v1::DropRecords {}));
        assert!(matches!(begin(&state), Err(StateError::CollectionDropped)));
    }

    #[test]
    fn backup_disk_bytes_counts_files_retained_only_by_the_snapshot() {
        let dir = tempfile::tempdir().unwrap();
        let mut rng = StdRng::seed_from_u64(seed());
        let state = open(&dir);
        let mut write_all = |first_index: u64| {
            for n in 0..50 {
                apply(&state, first_index + n, upsert(&mut rng, n));
            }
            state.data().table.compact().unwrap();
        };
        write_all(1);
        let snapshot = begin(&state).unwrap();
        assert_eq!(state.backup_disk_bytes(UID), 0);
        write_all(51);
        assert!(state.backup_disk_bytes(UID) > 50 * DIMENSION as u64 && state.backup_disk_bytes(UID.next()) == 0);
        state.abort_backups(UID);
        assert!(matches!(
            read_all(&state, &snapshot, 10),
            Err(StateError::BackupExpired)
        ));
    }

    #[test]
    fn a_snapshot_keeps_no_later_writes_in_memory() {
        let dir = tempfile::tempdir().unwrap();
        let state = open(&dir);
        let snapshot = begin(&state).unwrap();
        // The open backup must not prevent the store from releasing the old versions of an unrelated table.
        let other = state.replica.store.table("other").unwrap();
        for _ in 0..20 {
            other.release_old_versions().unwrap();
        }
        assert!(omma_test_support::max_retained_versions(state.replica.store.path()) < 10);
        assert!(read_all(&state, &snapshot, 10).is_ok());
    }
}
