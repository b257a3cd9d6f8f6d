//! Applies deletes, and drops collections.
//!
//! Image IDs hash to *slots*, and a *slot move* transfers some slots, with their images, to another shard group.

use omma_cluster::slot::slot_of;
use omma_cluster::uid::CollectionUid;
use omma_proto::v1::WriteEffect;
use omma_proto_internal::v1::{DeleteRecords, ImageOutcome, ImageRejection, StoredSchema};
use omma_raft::LogIndex;

use super::changes::PendingChanges;
use super::command::{MAX_RECORDS_PER_COMMAND, rejection_outcome};
use super::retry;
use super::writer::CollectionWriter;
use crate::error::StateError;
use crate::images::store::writes::{data_bytes, dropped_collection_entry};
use crate::images::store::{etag, keys};
use crate::images::{Document, schema_of};

impl PendingChanges<'_> {
    /// Deletes images by ID. An image whose expected version or etag does not match is kept, and reported as not found.
    pub(super) fn delete(
        &mut self,
        uid: CollectionUid,
        log_index: LogIndex,
        delete: DeleteRecords,
    ) -> Result<ImageOutcome, StateError> {
        if delete.ids.len() > MAX_RECORDS_PER_COMMAND {
            return Ok(rejection_outcome(ImageRejection::Invalid));
        }
        if !delete.ids.iter().all(|id| self.slots.is_writable(slot_of(id))) {
            return Ok(rejection_outcome(ImageRejection::SlotsMoved));
        }
        if let Some(schema) = &delete.schema
            && let Err(reason) = self.merge_schema(uid, schema)
        {
            return Ok(rejection_outcome(reason));
        }
        match self.is_dropped(uid) {
            // This group has never stored an image of the collection.
            None => {
                let effects = vec![WriteEffect::Unchanged as i32; delete.ids.len()];
                return Ok(retry::delete_outcome(effects));
            }
            Some(true) => return Ok(rejection_outcome(ImageRejection::CollectionDropped)),
            Some(false) => {}
        }

        let mut writer = self.writer(uid);
        let mut effects = Vec::with_capacity(delete.ids.len());
        for position in 0..delete.ids.len() {
            effects.push(writer.delete(log_index, &delete, position)? as i32);
        }
        Ok(retry::delete_outcome(effects))
    }

    /// Removes an image or its tombstone on behalf of a slot move, without checking that its slot is writable. Returns
    /// whether the image existed.
    pub(super) fn delete_for_slot_move(&mut self, uid: CollectionUid, id: &str) -> Result<bool, StateError> {
        let collection_exists = self.is_dropped(uid) == Some(false);
        if !collection_exists {
            return Ok(false);
        }
        let mut writer = self.writer(uid);
        let Some(document) = writer.find_document(id)? else {
            writer.take_tombstone(id)?;
            return Ok(false);
        };
        writer.remove(&document);
        Ok(true)
    }

    /// Drops a collection. Its records are removed in the background, because there may be millions.
    pub(super) fn drop_collection(&mut self, uid: CollectionUid) -> ImageOutcome {
        let CollectionWriter {
            collection,
            removed_bytes,
            ..
        } = self.writer(uid);
        let deleted_count = u32::try_from(collection.image_count).unwrap_or(u32::MAX);
        *removed_bytes += data_bytes(collection);
        *collection = dropped_collection_entry(uid);

        ImageOutcome {
            deleted_count,
            ..ImageOutcome::default()
        }
    }
}

impl CollectionWriter<'_, '_> {
    /// Deletes the image at `position` of the command, and returns `Updated` if there was one. Leaves a tombstone if
    /// anything must be remembered.
    fn delete(
        &mut self,
        log_index: LogIndex,
        delete: &DeleteRecords,
        position: usize,
    ) -> Result<WriteEffect, StateError> {
        let id = &delete.ids[position];
        let requested_version = delete.external_versions.get(id).copied();
        if self.images().is_stale(id, requested_version)? {
            return Ok(WriteEffect::Stale);
        }
        let document = self.find_document(id)?;
        if !meets_preconditions(schema_of(self.collection), document.as_ref(), delete, position)
            && !self.has_absent_image(id, delete.expected_etags.get(id))?
        {
            return Ok(WriteEffect::Unchanged);
        }

        let key = keys::version(log_index, position);
        let mut effect = WriteEffect::Unchanged;
        if let Some(document) = &document {
            self.remove(document);
            self.log_change_for_move(key, id);
            effect = WriteEffect::Updated;
        }
        self.record_deletion(key, id, document.as_ref(), delete)?;
        Ok(effect)
    }
}

/// Whether the stored image is in the state that the deletion at `position` of the command expects.
fn meets_preconditions(
    schema: &StoredSchema,
    document: Option<&Document>,
    delete: &DeleteRecords,
    position: usize,
) -> bool {
    // The deletion of expired images lists in `versions` a digest of each image's state at the time when it was found.
    // A different digest means that the image has changed since, and may have another expiry time.
    let expected_digest = delete.versions.get(position);
    let expected_etag = delete.expected_etags.get(&delete.ids[position]);
    let Some(document) = document else {
        return expected_digest.is_none() && expected_etag.is_none();
    };

    let etag = || etag::compute(schema, &document.record.content_digest, &document.values);
    expected_digest.is_none_or(|expected| *expected == document.versions_digest(schema))
        && expected_etag.is_none_or(|expected| *expected == etag())
}
