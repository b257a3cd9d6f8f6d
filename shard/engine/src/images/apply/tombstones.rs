//! Creates, restores and expires tombstones, which remember the external (client-assigned) versions of deleted images,
//! and what remains of [absent images](crate::images::store::absent).

use omma_cluster::slot::slot_of;
use omma_cluster::uid::CollectionUid;
use omma_proto_internal::v1::{AbsentImage, DeleteRecords, ExpireTombstones, ImageOutcome, Tombstone, UpsertRecord};
use omma_raft::LogIndex;

use super::changes::PendingChanges;
use super::writer::CollectionWriter;
use crate::error::StateError;
use crate::images::store::absent;
use crate::images::store::keys::{self, MAX_RECORDS_PER_COMMAND, Version};
use crate::images::store::tombstones::{external_version_of, remove_tombstone, tombstone_bytes, write_tombstone};
use crate::images::{Document, last_job_id, schema_of};

impl PendingChanges<'_> {
    /// Removes the tombstones, and forgets the absent images, that the leader has selected.
    pub(super) fn expire_tombstones(
        &mut self,
        uid: CollectionUid,
        log_index: LogIndex,
        command: ExpireTombstones,
    ) -> Result<ImageOutcome, StateError> {
        let collection_exists = self.is_dropped(uid) == Some(false);
        if collection_exists {
            let mut writer = self.writer(uid);
            for key in command.keys {
                if let Some(tombstone) = writer.images().tombstone(key)? {
                    writer.delete_tombstone(&tombstone);
                }
            }
            for (position, key) in (0..MAX_RECORDS_PER_COMMAND).zip(command.absent_image_keys) {
                if let Some(tombstone) = writer.images().tombstone(key)?
                    && writer.slots.is_writable(slot_of(&tombstone.id))
                {
                    let version = keys::version(log_index, position);
                    let external_version = external_version_of(&tombstone);
                    writer.log_change_for_move(version, &tombstone.id);
                    writer.set_tombstone(version, &tombstone.id, external_version, None, tombstone.create_micros)?;
                }
            }
        }
        Ok(ImageOutcome::default())
    }
}

impl CollectionWriter<'_, '_> {
    /// Replaces the tombstone of `id`, which must not have a document. If there is nothing to remember, the ID is left
    /// without a tombstone.
    pub(super) fn set_tombstone(
        &mut self,
        key: Version,
        id: &str,
        external_version: Option<u64>,
        image: Option<AbsentImage>,
        create_micros: i64,
    ) -> Result<(), StateError> {
        self.take_tombstone(id)?;
        if external_version.is_none() && image.is_none() {
            return Ok(());
        }

        let tombstone = Tombstone {
            key,
            id: id.to_owned(),
            external_version: external_version.unwrap_or_default(),
            create_micros,
            image: image.map(|image| AbsentImage {
                has_external_version: external_version.is_some(),
                ..image
            }),
        };
        write_tombstone(&mut self.staged.batch, self.collection, &tombstone);
        Ok(())
    }

    /// Updates the tombstone of `id` after `delete` has taken effect. `removed` is the document that it has removed.
    pub(super) fn record_deletion(
        &mut self,
        key: Version,
        id: &str,
        removed: Option<&Document>,
        delete: &DeleteRecords,
    ) -> Result<(), StateError> {
        let requested_version = delete.external_versions.get(id).copied();
        let (stored_version, image) = match (removed, self.images().find_tombstone(id)?) {
            (Some(document), _) => {
                let image = if delete.as_missing {
                    absent::as_missing(schema_of(self.collection), document)
                } else if !delete.expiry_attribute.is_empty() {
                    absent::as_expired(document, &delete.expiry_attribute)
                } else {
                    None
                };
                (document.record.external_version, image)
            }
            (None, Some(tombstone)) if tombstone.image.is_some() => {
                self.log_change_for_move(key, id);
                let stored_version = external_version_of(&tombstone);
                let image = tombstone.image.filter(|_| delete.as_missing).map(|image| AbsentImage {
                    is_expired: false,
                    ..image
                });
                (stored_version, image)
            }
            (None, _) if requested_version.is_none() => return Ok(()),
            (None, _) => (None, None),
        };
        self.set_tombstone(
            key,
            id,
            requested_version.or(stored_version),
            image,
            delete.write_micros,
        )
    }

    /// Whether `id` has an absent image with the etag `expected`.
    pub(super) fn has_absent_image(&self, id: &str, expected: Option<&String>) -> Result<bool, StateError> {
        let Some(expected) = expected else { return Ok(false) };
        let image = self.images().find_tombstone(id)?.and_then(|tombstone| tombstone.image);
        Ok(image.is_some_and(|image| absent::etag(schema_of(self.collection), &image) == *expected))
    }

    /// Removes the tombstone of an image ID, if it has one, and returns its external version.
    pub(super) fn take_tombstone(&mut self, id: &str) -> Result<Option<u64>, StateError> {
        let Some(tombstone) = self.images().find_tombstone(id)? else {
            return Ok(None);
        };
        self.delete_tombstone(&tombstone);
        Ok(external_version_of(&tombstone))
    }

    /// Stores a tombstone from a backup or another shard group, and deletes any image with its ID.
    pub(super) fn restore_tombstone(
        &mut self,
        version: Version,
        record: &UpsertRecord,
        create_micros: i64,
    ) -> Result<(), StateError> {
        if let Some(document) = self.find_document(&record.id)? {
            self.remove(&document);
            self.log_change_for_move(version, &record.id);
        }
        let image = (!record.content_digest.is_empty()).then(|| AbsentImage {
            content_digest: record.content_digest.clone(),
            values: record.values.clone(),
            is_expired: record.is_expired,
            last_job_id: record.last_job_id.unwrap_or(last_job_id(self.collection)),
            ..AbsentImage::default()
        });
        self.raise_last_job_id(record.last_job_id.unwrap_or_default());
        self.set_tombstone(version, &record.id, record.external_version, image, create_micros)
    }

    fn delete_tombstone(&mut self, tombstone: &Tombstone) {
        remove_tombstone(&mut self.staged.batch, self.collection, tombstone);
        *self.removed_bytes += tombstone_bytes(tombstone);
    }
}
