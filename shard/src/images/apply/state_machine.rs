//! Applies committed commands: [`PendingChanges`] decides what they change, from nothing but the state and the commands. Then
//! the store and the indexes get these changes.
//!
//! A record's key is derived from the log index: all replicas write the same keys, and newer records have greater ones.

mod records;

use std::collections::{BTreeMap, HashMap};
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use omma_common::slot::slot_of;
use omma_common::vector;
use omma_proto::internal::v1::image_command::Command;
use omma_proto::internal::v1::{
    DigestMark, ImageCommand, ImageOutcome, ImageRefusal, PutRecord, PutRecords, StoredCollection, StoredOutcome,
    StoredRecord,
};
use omma_proto::v1::PutEffect;
use prost::Message;

use super::command::{fingerprint, parts, refused, slot_of_part};
use super::{create_time, digest, digest_history, outcomes, retry};
use crate::format::{damaged, message_with_checksum, with_checksum};
use crate::group::state_machine::{CommittedEntry, SnapshotChunks, StateError, StateMachine};
use crate::images::collection::Collection;
use crate::images::persist::keys::{self, RECORDS_PER_COMMAND, RecordKey};
use crate::images::persist::records::{count_record, payload, write_record};
use crate::images::read::expiry::Expiry;
use crate::images::replica_data::ReplicaData;
use crate::images::state::ImageState;
use crate::images::transfer::slots::Slots;
use crate::images::transfer::snapshot;
use crate::store::Batch;

impl StateMachine for ImageState {
    fn raft_state(&self) -> Result<Option<Bytes>, StateError> {
        payload(&self.data().table, keys::RAFT, "Raft's state")
    }

    fn apply(&self, entries: Vec<CommittedEntry>, raft: Bytes) -> Result<Vec<Bytes>, StateError> {
        let data = self.data();
        let Some(last) = entries.last().map(|e| e.index) else { return Ok(Vec::new()) };
        let _apply_lock = data.apply_lock.lock();
        let mut changes = PendingChanges::new(&data);
        let (mut outcomes, mut digests) = (Vec::with_capacity(entries.len()), Vec::new());
        for entry in &entries {
            outcomes.push(match &entry.command {
                Some(command) => changes.add_command(entry.index, command)?,
                None => Bytes::new(),
            });
            if digest_history::is_digest_index(entry.index) {
                let digest = digest::to_bytes(data.collections.digest(&changes.collections));
                digests.push(DigestMark { applied_index: entry.index, digest });
            }
        }
        let PendingChanges { mut batch, records, collections, slots, forgotten, removed_bytes, .. } = changes;
        for (uid, collection) in &collections {
            batch.insert(keys::collection(*uid), message_with_checksum(collection));
        }
        batch.insert(keys::RAFT, with_checksum(&raft));
        batch.insert(keys::APPLIED, with_checksum(&last.to_be_bytes()));
        let removed: Vec<_> = records.iter().filter(|(_, changed)| changed.is_none()).map(|(at, _)| *at).collect();

        // Reads that run meanwhile notice that slots change, or that records are removed.
        let _slots_change = (!Arc::ptr_eq(&slots, &data.slots())).then(|| data.slots_version.change());
        let _removal = (!removed.is_empty()).then(|| data.removals.change());
        // New records enter the index before the table; old ones leave it afterwards. A search that finds neither the
        // old nor the new record of an image knows that it raced with this change, and tries again.
        insert_into_indexes(&data, &collections, &records)?;
        data.apply_removing(batch, removed_bytes)?;
        data.applied.store(last, Ordering::Release);
        for (uid, key) in &removed {
            if let Some(collection) = data.collections.live(*uid) {
                // Attributes first: a filtered search that misses a removed record then notices the removal.
                collection.attributes.write().remove(*key);
                collection.index.remove(*key);
            }
        }
        data.collections.update(collections.into_values());
        *data.slots.write() = slots;
        data.forgotten.store(forgotten, Ordering::Relaxed);
        data.digest_history.lock().add(digests);
        Ok(outcomes)
    }

    fn flush(&self) -> Result<(), StateError> {
        Ok(self.inner.store.flush()?)
    }

    fn snapshot(&self) -> Result<(Bytes, SnapshotChunks), StateError> {
        Ok((self.raft_state()?.unwrap_or_default(), snapshot::read(&self.data())))
    }

    fn install(&self, raft: Bytes, chunks: SnapshotChunks) -> Result<(), StateError> {
        self.inner.install(&raft, chunks)
    }
}

/// A record that a batch writes.
struct NewRecord {
    stored: StoredRecord,
    embedding: Bytes,
    thumbnail: Bytes,
}

/// Records by collection and key; `None`: the record is removed.
type ChangedRecords = BTreeMap<(u64, RecordKey), Option<NewRecord>>;

/// The changes of committed commands that are not in the store yet: one batch for several log entries.
pub(in crate::images) struct PendingChanges<'a> {
    /// The state before the batch.
    data: &'a ReplicaData,
    /// The outcomes after the batch, of the requests that it gives one.
    outcomes: HashMap<(u64, String), Vec<StoredOutcome>>,
    /// After the batch, outcomes are forgotten up to this log index.
    forgotten: u64,
    /// Approximate size of what the batch removes.
    removed_bytes: u64,
    /// The records of image ids that the batch changes.
    ids: HashMap<(u64, String), Option<RecordKey>>,
    /// The records that the batch writes and removes.
    records: ChangedRecords,
    /// Collections after the batch.
    collections: HashMap<u64, StoredCollection>,
    pub(in crate::images) batch: Batch,
    /// The slots after the batch.
    pub(in crate::images) slots: Arc<Slots>,
}

impl<'a> PendingChanges<'a> {
    fn new(data: &'a ReplicaData) -> Self {
        Self {
            data,
            outcomes: HashMap::new(),
            forgotten: data.forgotten.load(Ordering::Relaxed),
            removed_bytes: 0,
            ids: HashMap::new(),
            records: BTreeMap::new(),
            collections: HashMap::new(),
            batch: Batch::default(),
            slots: data.slots(),
        }
    }

    /// Adds what one command changes; returns its encoded outcome.
    fn add_command(&mut self, index: u64, bytes: &Bytes) -> Result<Bytes, StateError> {
        let Ok(ImageCommand { collection_uid: uid, request_id, request_scope, command: Some(operation) }) =
            ImageCommand::decode(bytes.clone())
        else {
            return Ok(refused(ImageRefusal::Invalid).encode_to_vec().into());
        };
        if request_id.is_empty() {
            return Ok(self.execute(uid, index, operation)?.encode_to_vec().into());
        }
        let (fingerprint, parts) = (fingerprint(&operation), parts(&operation));
        let stored = self.outcomes_of(outcomes::scope(request_scope, uid), &request_id)?;
        // The first answer would tell of images that are gone, and a second effect could harm the new collection.
        let is_dropped = |first: u64| first != uid && self.known_collection(first).is_some_and(|first| first.dropped);
        if stored.iter().any(|first| is_dropped(first.collection_uid)) {
            return Ok(refused(ImageRefusal::RequestIdReused).encode_to_vec().into());
        }
        let known = match retry::look_up(&stored, &fingerprint, &parts, |p| self.slots.may_be_new(slot_of_part(p))) {
            ControlFlow::Break(outcome) => return Ok(outcome),
            ControlFlow::Continue(known) => known,
        };
        let is_delete = matches!(operation, Command::Delete(_));
        let outcome = match retry::remaining(operation, &known) {
            Some(remaining) => self.execute(uid, index, remaining)?,
            None => ImageOutcome::default(),
        };
        let mut outcome = retry::merge_outcomes(outcome, &known, is_delete);
        if is_delete && request_scope != 0 {
            outcome.collection_uid = stored.first().map_or(uid, |first| first.collection_uid);
        }
        let encoded = Bytes::from(outcome.encode_to_vec());
        // If slots have moved, the command had no effect here: the images may be in another group now, or come here
        // later. So the outcome is not stored. Nor is it if the coordinator will try the collection that has the name now.
        let is_redirected = request_scope != 0 && outcome.refusal() == ImageRefusal::CollectionDropped;
        if outcome.refusal() != ImageRefusal::SlotsMoved && !is_redirected {
            let first = StoredOutcome { index, collection_uid: uid, request_id, request_scope, ..Default::default() };
            let new = StoredOutcome { outcome: encoded.clone(), fingerprint, parts, ..first };
            self.store_outcome(stored, new);
        }
        Ok(encoded)
    }

    fn execute(&mut self, uid: u64, index: u64, operation: Command) -> Result<ImageOutcome, StateError> {
        match operation {
            Command::Put(put) => self.put(uid, index, put),
            Command::Delete(delete) => self.delete(uid, index, delete),
            Command::Drop(_) => Ok(self.drop_collection(uid)),
            Command::StepSlots(step) => Ok(self.step_slots(index, &step)),
            Command::Import(import) => self.import(uid, index, import),
            Command::Purge(purge) => self.purge(uid, purge),
            Command::Forget(forget) => {
                self.forgotten = self.forgotten.max(forget.until_index.min(index));
                self.batch.insert(keys::FORGOTTEN, with_checksum(&self.forgotten.to_be_bytes()));
                Ok(ImageOutcome::default())
            }
        }
    }

    fn put(&mut self, uid: u64, index: u64, put: PutRecords) -> Result<ImageOutcome, StateError> {
        if put.dimension == 0 || is_malformed(put.dimension, &put.records) {
            return Ok(refused(ImageRefusal::Invalid));
        }
        if !put.records.iter().all(|record| self.slots.is_writable(slot_of(&record.id))) {
            return Ok(refused(ImageRefusal::SlotsMoved));
        }
        let collection = self.collection_mut(uid, put.dimension, put.quantization);
        if collection.dropped {
            return Ok(refused(ImageRefusal::CollectionDropped));
        }
        if collection.dimension != put.dimension {
            return Ok(refused(ImageRefusal::Dimension));
        }
        let mut effects = Vec::with_capacity(put.records.len());
        let expiry = Expiry { attribute: put.expiry_attribute, until: create_time::timestamp(put.put_micros) };
        for (position, record) in put.records.into_iter().enumerate() {
            if let Some(expected) = &record.expected_etag
                && self.etag(uid, &record.id, Some(&expiry))? != *expected
            {
                effects.push(PutEffect::Unspecified as i32);
                continue;
            }
            // Times a microsecond apart keep the images of a request in order.
            let now = if put.put_micros == 0 { 0 } else { put.put_micros.saturating_add(position as i64) };
            effects.push(self.put_record(uid, keys::record_key(index, position), record, now)? as i32);
        }
        Ok(ImageOutcome { effects, ..ImageOutcome::default() })
    }

    /// Stores a record under `key`. A record without a create time gets that of the image that it replaces, or `now`. If
    /// `now` is 0, it gets none.
    pub(in crate::images) fn put_record(
        &mut self,
        uid: u64,
        key: RecordKey,
        mut record: PutRecord,
        now: i64,
    ) -> Result<PutEffect, StateError> {
        let (effect, replaced) = match self.key_of(uid, &record.id)? {
            None => (PutEffect::Created, None),
            Some(old) if self.is_unchanged(uid, old, &record)? => return Ok(PutEffect::Unchanged),
            Some(old) => (PutEffect::Replaced, self.remove_record(uid, old)?),
        };
        // These only tell when the record must be replaced. They are not stored.
        (record.reencoded, record.expected_etag) = (false, None);
        if record.create_micros == 0 && now != 0 {
            record.create_micros = replaced.unwrap_or(now);
        }
        let record_digest = digest::to_bytes(digest::of(uid, key, &record));
        let PutRecord { id, embedding, attributes, content_digest, thumbnail, create_micros, .. } = record;
        let thumbnail_bytes = u32::try_from(thumbnail.len()).unwrap_or(u32::MAX);
        let stored = StoredRecord { id, attributes, content_digest, record_digest, create_micros, thumbnail_bytes };
        count_record(self.collection_mut(uid, 0, 0), &stored, 1);
        write_record(&mut self.batch, uid, key, &stored, &embedding, &thumbnail);
        self.ids.insert((uid, stored.id.clone()), Some(key));
        self.records.insert((uid, key), Some(NewRecord { stored, embedding, thumbnail }));
        Ok(effect)
    }

    /// The outcomes of a request after the changes so far.
    pub(in crate::images) fn outcomes_of(
        &self,
        scope: u64,
        request_id: &str,
    ) -> Result<Vec<StoredOutcome>, StateError> {
        match self.outcomes.get(&(scope, request_id.to_owned())) {
            Some(changed) => Ok(changed.iter().filter(|outcome| outcome.index > self.forgotten).cloned().collect()),
            None => outcomes::of_request(&self.data.table, self.forgotten, scope, request_id),
        }
    }

    /// Stores `outcome` beside `known`, the other outcomes of its request.
    pub(in crate::images) fn store_outcome(&mut self, mut known: Vec<StoredOutcome>, outcome: StoredOutcome) {
        let request = (outcomes::scope_of(&outcome), outcome.request_id.clone());
        outcomes::add(&mut self.batch, &mut known, outcome);
        self.outcomes.insert(request, known);
    }
}

/// Inserts new records into the indexes, and creates the indexes of new collections.
fn insert_into_indexes(
    data: &ReplicaData,
    collections: &HashMap<u64, StoredCollection>,
    records: &ChangedRecords,
) -> Result<(), StateError> {
    for ((uid, key), changed) in records {
        let stored = collections.get(uid).filter(|stored| !stored.dropped);
        let (Some(NewRecord { stored: record, embedding, .. }), Some(stored)) = (changed, stored) else { continue };
        let collection = match data.collections.live(*uid) {
            Some(live) => live,
            None => {
                let new = Arc::new(Collection::new(*uid, data.config.index(stored))?);
                // Its counts and digest follow once the records are stored: if that fails, the replica must not seem to
                // have diverged.
                let StoredCollection { uid, dimension, quantization, .. } = *stored;
                let empty = StoredCollection { uid, dimension, quantization, ..StoredCollection::default() };
                data.collections.insert(empty, new.clone());
                new
            }
        };
        let embedding = vector::from_bytes(embedding).map_err(|e| damaged("command", e.to_string()))?;
        let inserted = create_time::inserted(record, *key);
        collection.attributes.write().insert_image(*key, &record.id, inserted, &record.attributes);
        collection.index.insert(*key, embedding);
    }
    Ok(())
}

/// Whether there are too many records, or an embedding does not have `dimension` numbers.
pub(in crate::images) fn is_malformed(dimension: u32, records: &[PutRecord]) -> bool {
    let width = dimension as usize * size_of::<f32>();
    records.len() > RECORDS_PER_COMMAND || records.iter().any(|r| r.embedding.len() != width || width == 0)
}

#[cfg(test)]
mod tests;
