//! Applies committed commands: [`PendingChanges`] decides what they change, from nothing but the state and the commands. Then
//! the store and the indexes get these changes.
//!
//! A record's key is derived from the log index: all replicas write the same keys, and newer records have greater ones.

mod events;
mod put;
mod records;
mod vectors;

pub(in crate::images) use put::is_malformed;
pub(in crate::images) use vectors::emptied;

use std::collections::{BTreeMap, HashMap};
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use omma_common::vector;
use omma_proto::internal::v1::image_command::Command;
use omma_proto::internal::v1::{
    DigestMark, EventPlace, ImageCommand, ImageOutcome, ImageRefusal, KeyedEmbedding, StoredCollection, StoredEvent,
    StoredOutcome, StoredRecord,
};
use prost::Message;

use super::command::{fingerprint, parts, refused, slot_of_part};
use super::{create_time, digest, digest_history, outcomes, retry};
use crate::format::{damaged, message_with_checksum, with_checksum};
use crate::group::state_machine::{CommittedEntry, SnapshotChunks, StateError, StateMachine};
use crate::images::persist::embeddings::EmbeddingPlace;
use crate::images::persist::keys::{self, RecordKey};
use crate::images::persist::records::payload;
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
        let PendingChanges { mut batch, records, embeddings, collections, slots, forgotten, removed_bytes, .. } =
            changes;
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
        insert_attributes(&data, &collections, &records);
        insert_embeddings(&data, &collections, &embeddings)?;
        data.apply_removing(batch, removed_bytes)?;
        data.applied.store(last, Ordering::Release);
        for (uid, key) in &removed {
            if let Some(collection) = data.collections.live(*uid) {
                collection.remove(*key);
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
    thumbnail: Bytes,
}

/// Records by collection and key; `None`: the record is removed.
type ChangedRecords = BTreeMap<(u64, RecordKey), Option<NewRecord>>;

/// Embeddings by their places; `None`: the embedding is removed with its record.
type ChangedEmbeddings = HashMap<EmbeddingPlace, Option<KeyedEmbedding>>;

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
    embeddings: ChangedEmbeddings,
    /// The events and heads that the batch writes and removes, by collection and place.
    events: HashMap<(u64, EventPlace), Option<StoredEvent>>,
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
            embeddings: HashMap::new(),
            events: HashMap::new(),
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
        // later. So the outcome is not stored. Nor is it if the coordinator will try the collection that has the name now,
        // or the same one with its new vectors.
        let is_redirected = request_scope != 0 && outcome.refusal() == ImageRefusal::CollectionDropped;
        if !matches!(outcome.refusal(), ImageRefusal::SlotsMoved | ImageRefusal::StaleVectors) && !is_redirected {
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
            Command::ForgetEvents(forget) => self.forget_events(uid, forget),
            Command::AdoptEvents(adopt) => self.adopt_events(uid, adopt),
            Command::Forget(forget) => {
                self.forgotten = self.forgotten.max(forget.until_index.min(index));
                self.batch.insert(keys::FORGOTTEN, with_checksum(&self.forgotten.to_be_bytes()));
                Ok(ImageOutcome::default())
            }
        }
    }

    /// The outcomes of a request after the changes so far.
    pub(in crate::images) fn outcomes_of(
        &self,
        scope: u64,
        request_id: &str,
    ) -> Result<Vec<StoredOutcome>, StateError> {
        match self.outcomes.get(&(scope, request_id.to_owned())) {
            // Also within a batch: otherwise replicas would differ, and a storm would notice that instead.
            _ if crate::broken::forgets_answer(request_id) => Ok(Vec::new()),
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

/// Inserts new records into the attribute indexes.
fn insert_attributes(data: &ReplicaData, collections: &HashMap<u64, StoredCollection>, records: &ChangedRecords) {
    for ((uid, key), changed) in records {
        let is_live = collections.get(uid).is_some_and(|stored| !stored.dropped);
        if let Some(NewRecord { stored: record, .. }) = changed.as_ref().filter(|_| is_live) {
            let (collection, inserted) = (data.collections.live_or_new(*uid), create_time::inserted(record, *key));
            collection.attributes.write().insert_image(*key, &record.id, inserted, &record.attributes);
        }
    }
}

/// Inserts new embeddings into the indexes of their vectors, in the order of their keys.
fn insert_embeddings(
    data: &ReplicaData,
    collections: &HashMap<u64, StoredCollection>,
    embeddings: &ChangedEmbeddings,
) -> Result<(), StateError> {
    let mut new: Vec<_> = embeddings.iter().filter_map(|(place, changed)| Some((place, changed.as_ref()?))).collect();
    new.sort_unstable_by_key(|(_, embedding)| embedding.key);
    for (&EmbeddingPlace { uid, vector: id, record }, embedding) in new {
        // The same batch may have dropped the vector or the collection.
        let Some(config) = collections.get(&uid).and_then(|stored| data.config.index(stored, id)) else { continue };
        let values = vector::from_bytes(&embedding.values).map_err(|e| damaged("command", e.to_string()))?;
        data.collections.live_or_new(uid).vector_or_new(id, config)?.insert(record, embedding.key, &values);
    }
    Ok(())
}

#[cfg(test)]
mod tests;
