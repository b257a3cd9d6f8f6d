//! Creates, restores and expires tombstones, which remember the external (client-assigned) versions of deleted images.

use omma_proto::internal::v1::{ExpireTombstones, ImageOutcome, Tombstone, UpsertRecord};

use super::changes::PendingChanges;
use super::writer::CollectionWriter;
use crate::group::state_machine::StateError;
use crate::images::store::keys::Version;
use crate::images::store::tombstones::{remove_tombstone, tombstone_bytes, write_tombstone};

impl PendingChanges<'_> {
    /// Removes the tombstones that the leader has found to be past their retention period.
    pub(super) fn expire_tombstones(
        &mut self,
        uid: u64,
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
        }
        Ok(ImageOutcome::default())
    }
}

impl CollectionWriter<'_, '_> {
    /// Stores a tombstone in place of any earlier one. Its image ID must not have a document.
    pub(super) fn set_tombstone(&mut self, tombstone: &Tombstone) -> Result<(), StateError> {
        self.take_tombstone(&tombstone.id)?;
        write_tombstone(&mut self.staged.batch, self.collection, tombstone);
        Ok(())
    }

    /// Removes the tombstone of an image ID, if it has one, and returns its external version.
    pub(super) fn take_tombstone(&mut self, id: &str) -> Result<Option<u64>, StateError> {
        let Some(tombstone) = self.images().find_tombstone(id)? else {
            return Ok(None);
        };
        self.delete_tombstone(&tombstone);
        Ok(Some(tombstone.external_version))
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
        self.set_tombstone(&Tombstone {
            key: version,
            id: record.id.clone(),
            external_version: record.external_version(),
            create_micros,
        })
    }

    fn delete_tombstone(&mut self, tombstone: &Tombstone) {
        remove_tombstone(&mut self.staged.batch, self.collection, tombstone);
        *self.removed_bytes += tombstone_bytes(tombstone);
    }
}
