//! Applies deletes, and drops collections.
//!
//! Image IDs hash to *slots*, and a *slot move* transfers some slots, with their images, to another shard group.

use omma_common::slot::slot_of;
use omma_proto::internal::v1::{DeleteRecords, ImageOutcome, ImageRejection};

use super::changes::PendingChanges;
use super::command::{MAX_RECORDS_PER_COMMAND, rejection_outcome};
use super::retry;
use super::writer::CollectionWriter;
use crate::group::state_machine::StateError;
use crate::images::store::writes::{data_bytes, dropped_collection_entry};
use crate::images::store::{etag, keys};
use crate::images::{Document, schema_of};

impl PendingChanges<'_> {
    /// Deletes images by ID. An image whose expected version or etag does not match is kept, and reported as not found.
    pub(super) fn delete(
        &mut self,
        uid: u64,
        log_index: u64,
        delete: DeleteRecords,
    ) -> Result<ImageOutcome, StateError> {
        if delete.ids.len() > MAX_RECORDS_PER_COMMAND {
            return Ok(rejection_outcome(ImageRejection::Invalid));
        }
        if !delete.ids.iter().all(|id| self.slots.is_writable(slot_of(id))) {
            return Ok(rejection_outcome(ImageRejection::SlotsMoved));
        }
        match self.is_dropped(uid) {
            // This group has never stored an image of the collection.
            None => return Ok(retry::delete_outcome(vec![false; delete.ids.len()])),
            Some(true) => return Ok(rejection_outcome(ImageRejection::CollectionDropped)),
            Some(false) => {}
        }

        let mut writer = self.writer(uid);
        let mut existed = Vec::with_capacity(delete.ids.len());
        for (position, id) in delete.ids.iter().enumerate() {
            let schema = schema_of(writer.collection);
            // A delete by filter lists in `versions` a digest of each image's state at the time when it matched the
            // filter. A different digest means that the image has changed since, and may no longer match.
            let meets_preconditions = |document: &Document| {
                let etag = || etag::compute(schema, &document.record.content_digest, &document.values);
                delete
                    .versions
                    .get(position)
                    .is_none_or(|expected_digest| *expected_digest == document.versions_digest(schema))
                    && delete.expected_etags.get(id).is_none_or(|expected| *expected == etag())
            };

            let document = writer.find_document(id)?.filter(meets_preconditions);
            if let Some(document) = &document {
                writer.remove(document);
                writer.log_change_for_move(keys::version(log_index, position), id);
            }
            existed.push(document.is_some());
        }
        Ok(retry::delete_outcome(existed))
    }

    /// Deletes an image on behalf of a slot move, without checking that its slot is writable. Returns whether it
    /// existed.
    pub(super) fn delete_for_slot_move(&mut self, uid: u64, id: &str) -> Result<bool, StateError> {
        let collection_exists = self.is_dropped(uid) == Some(false);
        if !collection_exists {
            return Ok(false);
        }
        let mut writer = self.writer(uid);
        let Some(document) = writer.find_document(id)? else {
            return Ok(false);
        };
        writer.remove(&document);
        Ok(true)
    }

    /// Drops a collection. Its records are removed in the background, because there may be millions.
    pub(super) fn drop_collection(&mut self, uid: u64) -> ImageOutcome {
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
