//! Adds deletes to the changes, and looks up what is changed or stored.

use bytes::Bytes;
use omma_common::slot::slot_of;
use omma_proto::internal::v1::{DeleteRecords, ImageOutcome, ImageRefusal, StoredCollection};

use super::PendingChanges;
use super::put::Current;
use crate::format::damaged;
use crate::group::state_machine::StateError;
use crate::images::apply::command::refused;
use crate::images::apply::{etag, retry};
use crate::images::collection::{data_bytes, dropped};
use crate::images::persist::embeddings::EmbeddingPlace;
use crate::images::persist::keys::{self, RECORDS_PER_COMMAND, RecordKey};
use crate::images::persist::records::{count_record, key_of, record, thumbnail};
use crate::images::read::expiry::Expiry;
use crate::store::Batch;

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
    pub(super) fn collection_mut(&mut self, uid: u64) -> &mut StoredCollection {
        self.batch_and_collection(uid).1
    }

    pub(super) fn batch_and_collection(&mut self, uid: u64) -> (&mut Batch, &mut StoredCollection) {
        let stored = || self.data.collections.stored(uid).unwrap_or(StoredCollection { uid, ..Default::default() });
        (&mut self.batch, self.collections.entry(uid).or_insert_with(stored))
    }

    /// Drops a collection. Its records are removed in the background: there may be millions.
    pub(in crate::images) fn drop_collection(&mut self, uid: u64) -> ImageOutcome {
        let collection = self.collection_mut(uid);
        let deleted_count = u32::try_from(collection.image_count).unwrap_or(u32::MAX);
        self.removed_bytes += data_bytes(&std::mem::replace(collection, dropped(uid)));
        ImageOutcome { deleted_count, ..ImageOutcome::default() }
    }

    /// Removes a record and its embeddings. The caller must update the entry of its id.
    pub(super) fn remove_record(&mut self, old: &Current) {
        let Current { uid, key, .. } = *old;
        let before = data_bytes(self.collection_mut(uid));
        count_record(self.collection_mut(uid), &old.stored, -1);
        for (&vector, embedding) in &old.embeddings {
            self.remove_embedding(EmbeddingPlace { uid, vector, record: key }, embedding);
        }
        let after = data_bytes(self.collection_mut(uid));
        self.removed_bytes += before - after + prost::Message::encoded_len(&old.stored) as u64;
        self.batch.remove(keys::record(uid, key));
        self.batch.remove(keys::thumbnail(uid, key));
        self.batch.insert(keys::tombstone(uid, key), []);
        self.records.insert((uid, key), None);
    }

    /// Removes an image. Returns whether it existed.
    pub(in crate::images) fn delete_id(&mut self, uid: u64, id: String) -> Result<bool, StateError> {
        let Some(old) = self.current(uid, &id)? else { return Ok(false) };
        self.remove_record(&old);
        self.batch.remove(keys::id(uid, &id));
        self.ids.insert((uid, id), None);
        Ok(true)
    }

    fn key_of(&self, uid: u64, id: &str) -> Result<Option<RecordKey>, StateError> {
        match self.ids.get(&(uid, id.to_owned())) {
            Some(changed) => Ok(*changed),
            None => key_of(&self.data.table, uid, id),
        }
    }

    /// The record of an image after the changes so far; `None` if there is none.
    pub(super) fn current(&self, uid: u64, id: &str) -> Result<Option<Current>, StateError> {
        // The records of a dropped collection vanish one by one, at other times on each replica.
        let is_live = || self.known_collection(uid).is_some_and(|collection| !collection.dropped);
        let Some(key) = self.key_of(uid, id)?.filter(|_| is_live()) else { return Ok(None) };
        let stored = match self.records.get(&(uid, key)) {
            Some(changed) => changed.as_ref().map(|new| new.stored.clone()),
            None => record(&self.data.table, uid, key)?,
        };
        let stored = stored.ok_or_else(|| damaged("id entry", "it points to a record that does not exist"))?;
        Ok(Some(Current { uid, key, stored, embeddings: self.embeddings_of(uid, key)? }))
    }

    pub(super) fn thumbnail(&self, of: &Current) -> Result<Bytes, StateError> {
        match self.records.get(&(of.uid, of.key)).and_then(Option::as_ref) {
            Some(new) => Ok(new.thumbnail.clone()),
            None => thumbnail(&self.data.table, of.uid, of.key),
        }
    }

    /// The etag of an image; empty if there is none, or if it has expired.
    pub(super) fn etag(&self, uid: u64, id: &str, expiry: Option<&Expiry>) -> Result<String, StateError> {
        let found = self.current(uid, id)?.filter(|old| !expiry.is_some_and(|e| e.includes(&old.stored.attributes)));
        let collection = self.known_collection(uid).unwrap_or_default();
        Ok(found.map(|old| etag::of(&old.stored, &collection, &old.embeddings)).unwrap_or_default())
    }
}
