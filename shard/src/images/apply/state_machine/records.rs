//! Adds deletes to the changes, and looks up what is changed or stored.

use bytes::Bytes;
use omma_common::slot::slot_of;
use omma_proto::internal::v1::{DeleteRecords, ImageOutcome, ImageRefusal, PutRecord, StoredCollection, StoredRecord};

use super::PendingChanges;
use crate::group::state_machine::StateError;
use crate::images::apply::command::refused;
use crate::images::apply::create_time::time_or_key;
use crate::images::apply::{etag, retry};
use crate::images::collection::{data_bytes, dropped};
use crate::images::persist::keys::{self, RECORDS_PER_COMMAND, RecordKey};
use crate::images::persist::records::{count_record, embedding_bytes, key_of, record, thumbnail};
use crate::images::read::expiry::Expiry;

impl PendingChanges<'_> {
    pub(super) fn delete(&mut self, uid: u64, index: u64, delete: DeleteRecords) -> Result<ImageOutcome, StateError> {
        if delete.ids.len() > RECORDS_PER_COMMAND {
            return Ok(refused(ImageRefusal::Invalid));
        }
        if !delete.ids.iter().all(|id| self.slots.is_writable(slot_of(id))) {
            return Ok(refused(ImageRefusal::SlotsMoved));
        }
        match self.known_collection(uid) {
            // This group has never stored an image of the collection.
            None => return Ok(retry::delete_outcome(vec![false; delete.ids.len()])),
            Some(collection) if collection.dropped => return Ok(refused(ImageRefusal::CollectionDropped)),
            Some(_) => {}
        }
        let mut existed = Vec::with_capacity(delete.ids.len());
        for (position, id) in delete.ids.into_iter().enumerate() {
            // The image was replaced since it was selected.
            if let Some(&key) = delete.keys.get(position)
                && self.key_of(uid, &id)? != Some(key)
            {
                existed.push(false);
                continue;
            }
            if let Some(expected) = delete.expected_etags.get(&id)
                && self.etag(uid, &id, None)? != *expected
            {
                existed.push(false);
                continue;
            }
            self.note_removal(uid, keys::record_key(index, position), &id);
            existed.push(self.delete_id(uid, id)?);
        }
        Ok(retry::delete_outcome(existed))
    }

    /// A collection after the batch, if this group's log has ever named it.
    pub(in crate::images) fn known_collection(&self, uid: u64) -> Option<StoredCollection> {
        self.collections.get(&uid).cloned().or_else(|| self.data.collections.stored(uid))
    }

    /// The collection after the changes so far, or a new one.
    pub(in crate::images) fn collection_mut(
        &mut self,
        uid: u64,
        dimension: u32,
        quantization: i32,
    ) -> &mut StoredCollection {
        self.collections.entry(uid).or_insert_with(|| {
            let new = || StoredCollection { uid, dimension, quantization, ..StoredCollection::default() };
            self.data.collections.stored(uid).unwrap_or_else(new)
        })
    }

    /// Drops a collection. Its records are removed in the background: there may be millions.
    pub(in crate::images) fn drop_collection(&mut self, uid: u64) -> ImageOutcome {
        let collection = self.collection_mut(uid, 0, 0);
        let deleted_count = u32::try_from(collection.image_count).unwrap_or(u32::MAX);
        self.removed_bytes += data_bytes(&std::mem::replace(collection, dropped(uid)));
        ImageOutcome { deleted_count, ..ImageOutcome::default() }
    }

    /// Removes a record. The caller must update the entry of its id. Returns when the image was first stored.
    pub(super) fn remove_record(&mut self, uid: u64, key: RecordKey) -> Result<Option<i64>, StateError> {
        let Some(stored) = self.record(uid, key)? else { return Ok(None) };
        let collection = self.collection_mut(uid, 0, 0);
        let before = data_bytes(collection);
        count_record(collection, &stored, -1);
        self.removed_bytes += before - data_bytes(collection) + prost::Message::encoded_len(&stored) as u64;
        self.batch.remove(keys::record(uid, key));
        self.batch.remove(keys::embedding(uid, key));
        self.batch.remove(keys::thumbnail(uid, key));
        self.batch.insert(keys::tombstone(uid, key), []);
        self.records.insert((uid, key), None);
        Ok(Some(time_or_key(stored.create_micros, key)))
    }

    /// Removes an image. Returns whether it existed.
    pub(in crate::images) fn delete_id(&mut self, uid: u64, id: String) -> Result<bool, StateError> {
        let Some(key) = self.key_of(uid, &id)? else { return Ok(false) };
        self.remove_record(uid, key)?;
        self.batch.remove(keys::id(uid, &id));
        self.ids.insert((uid, id), None);
        Ok(true)
    }

    pub(super) fn key_of(&self, uid: u64, id: &str) -> Result<Option<RecordKey>, StateError> {
        match self.ids.get(&(uid, id.to_owned())) {
            Some(changed) => Ok(*changed),
            None => key_of(&self.data.table, uid, id),
        }
    }

    fn record(&self, uid: u64, key: RecordKey) -> Result<Option<StoredRecord>, StateError> {
        match self.records.get(&(uid, key)) {
            Some(changed) => Ok(changed.as_ref().map(|new| new.stored.clone())),
            None => record(&self.data.table, uid, key),
        }
    }

    fn embedding(&self, uid: u64, key: RecordKey) -> Result<Option<Bytes>, StateError> {
        match self.records.get(&(uid, key)) {
            Some(changed) => Ok(changed.as_ref().map(|new| new.embedding.clone())),
            None => embedding_bytes(&self.data.table, uid, key),
        }
    }

    /// The etag of an image; empty if there is none, or if it has expired.
    pub(super) fn etag(&self, uid: u64, id: &str, expiry: Option<&Expiry>) -> Result<String, StateError> {
        let Some(key) = self.key_of(uid, id)? else { return Ok(String::new()) };
        let stored = self.record(uid, key)?.filter(|stored| !expiry.is_some_and(|e| e.includes(&stored.attributes)));
        stored.map_or(Ok(String::new()), |stored| etag::of(&stored, || self.embedding(uid, key)))
    }

    /// Whether the record under `key` has the same content as `record`.
    pub(super) fn is_unchanged(&self, uid: u64, key: RecordKey, record: &PutRecord) -> Result<bool, StateError> {
        let is_same = |s: StoredRecord| s.attributes == record.attributes && s.content_digest == record.content_digest;
        let is_same = self.record(uid, key)?.is_some_and(is_same);
        // Another machine may compute a slightly different embedding of the same picture.
        if !is_same || (!record.content_digest.is_empty() && !record.reencoded) {
            return Ok(is_same);
        }
        let is_same = self.embedding(uid, key)?.is_some_and(|embedding| embedding == record.embedding);
        if !is_same || record.thumbnail.is_empty() {
            return Ok(is_same);
        }
        Ok(match self.records.get(&(uid, key)).and_then(Option::as_ref) {
            Some(new) => new.thumbnail == record.thumbnail,
            None => thumbnail(&self.data.table, uid, key)? == record.thumbnail,
        })
    }
}
