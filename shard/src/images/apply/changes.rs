//! Collects what committed commands change, one after the other.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use omma_proto::internal::v1::image_command::Command;
use omma_proto::internal::v1::{
    ImageCommand, ImageOutcome, ImageRefusal, StoredCollection, StoredOutcome, SubscriptionKey,
};
use prost::Message;

use super::command::{fingerprint, parts, refused, slot_of_part};
use super::retry;
use super::writer::Writer;
use crate::format::with_checksum;
use crate::group::state_machine::StateError;
use crate::images::indexes::changes::IndexChange;
use crate::images::replica::data::ReplicaData;
use crate::images::store::slots::Slots;
use crate::images::store::{keys, outcomes};
use crate::store::Staged;

/// The changes of committed commands that are not in the store yet: one batch for several log entries.
pub(super) struct PendingChanges<'a> {
    /// The state before the batch.
    data: &'a ReplicaData,
    /// The table after the batch.
    pub(super) staged: Staged<'a>,
    /// The collections that the batch changes.
    pub(super) collections: HashMap<u64, StoredCollection>,
    pub(super) index_changes: BTreeMap<u64, Vec<IndexChange>>,
    /// The subscriptions whose events the batch changes.
    pub(super) subscriptions: HashSet<SubscriptionKey>,
    /// The slots after the batch.
    pub(super) slots: Arc<Slots>,
    /// After the batch, outcomes are forgotten up to this log index.
    pub(super) forgotten: u64,
    /// Approximate size of what the batch removes.
    pub(super) removed_bytes: u64,
}

impl<'a> PendingChanges<'a> {
    pub(super) fn new(data: &'a ReplicaData) -> Self {
        Self {
            data,
            staged: Staged::new(&data.table),
            collections: HashMap::new(),
            index_changes: BTreeMap::new(),
            subscriptions: HashSet::new(),
            slots: data.slots(),
            forgotten: data.forgotten.load(Ordering::Relaxed),
            removed_bytes: 0,
        }
    }

    /// Adds what one command changes; returns its encoded outcome.
    pub(super) fn add_command(&mut self, index: u64, bytes: &Bytes) -> Result<Bytes, StateError> {
        let Ok(ImageCommand {
            collection_uid: uid,
            request_id,
            request_scope,
            command: Some(operation),
        }) = ImageCommand::decode(bytes.clone())
        else {
            return Ok(refused(ImageRefusal::Invalid).encode_to_vec().into());
        };
        if request_id.is_empty() {
            return Ok(self.execute(uid, index, operation)?.encode_to_vec().into());
        }
        let (fingerprint, parts) = (fingerprint(&operation), parts(&operation));
        let stored = self.outcomes_of(outcomes::scope(request_scope, uid), &request_id)?;
        // The first answer would tell of images that are gone, and a second effect could harm the new collection.
        let is_dropped = |first: u64| first != uid && self.is_dropped(first) == Some(true);
        if stored.iter().any(|first| is_dropped(first.collection_uid)) {
            return Ok(refused(ImageRefusal::RequestIdReused).encode_to_vec().into());
        }
        let known = match retry::look_up(&stored, &fingerprint, &parts, |p| {
            self.slots.may_be_new(slot_of_part(p))
        }) {
            ControlFlow::Break(outcome) => return Ok(outcome),
            ControlFlow::Continue(known) => known,
        };
        let is_partial = matches!(&operation, Command::Put(put) if put.is_partial)
            || matches!(&operation, Command::Delete(delete) if delete.is_partial);
        let is_delete = matches!(operation, Command::Delete(_));
        let named = retry::ids(&operation, !stored.is_empty());
        let remaining = retry::remaining(operation, &known);
        let duplicates = retry::duplicates(&stored, remaining.as_ref());
        let outcome = match remaining {
            Some(remaining) => self.execute(uid, index, remaining)?,
            None => ImageOutcome::default(),
        };
        let mut outcome = ImageOutcome {
            duplicates,
            ..retry::merge_outcomes(outcome, &known, is_delete)
        };
        outcome.remarks.extend(retry::remarks(&stored));
        if let Some(named) = named {
            outcome.remarks.retain(|id, _| named.contains(id));
            outcome.duplicates.retain(|of| named.contains(&of.id));
        }
        if is_delete && request_scope != 0 {
            outcome.collection_uid = stored.first().map_or(uid, |first| first.collection_uid);
        }
        let encoded = Bytes::from(outcome.encode_to_vec());
        // If slots have moved, the command had no effect here: the images may be in another group now, or come here
        // later. So the outcome is not stored. Nor is it if the coordinator will try the collection that has the name now,
        // or the same one with its new schema, or the leader with what it reads anew.
        let is_redirected = request_scope != 0 && outcome.refusal() == ImageRefusal::CollectionDropped;
        if !matches!(
            outcome.refusal(),
            ImageRefusal::SlotsMoved | ImageRefusal::StaleSchema | ImageRefusal::Raced
        ) && !is_redirected
        {
            let first = StoredOutcome {
                index,
                collection_uid: uid,
                request_id,
                request_scope,
                ..Default::default()
            };
            let new = StoredOutcome {
                outcome: encoded.clone(),
                fingerprint,
                parts,
                is_partial,
                ..first
            };
            outcomes::add(&mut self.staged.batch, stored, new);
        }
        Ok(encoded)
    }

    fn execute(&mut self, uid: u64, index: u64, operation: Command) -> Result<ImageOutcome, StateError> {
        match operation {
            Command::Put(put) => self.put(uid, index, put),
            Command::SetFields(set) => self.set_fields(uid, index, set),
            Command::Delete(delete) => self.delete(uid, index, delete),
            Command::Drop(_) => Ok(self.drop_collection(uid)),
            Command::StepSlots(step) => Ok(self.step_slots(index, &step)),
            Command::Import(import) => self.import(uid, index, import),
            Command::Purge(purge) => self.purge(uid, purge),
            Command::ForgetEvents(forget) => self.forget_events(uid, forget),
            Command::AdoptEvents(adopt) => self.adopt_events(uid, adopt),
            Command::Forget(forget) => {
                self.forgotten = self.forgotten.max(forget.until_index.min(index));
                self.staged
                    .batch
                    .insert(keys::FORGOTTEN, with_checksum(&self.forgotten.to_be_bytes()));
                Ok(ImageOutcome::default())
            }
        }
    }

    /// The outcomes of a request after the changes so far.
    pub(super) fn outcomes_of(&self, scope: u64, request_id: &str) -> Result<Vec<StoredOutcome>, StateError> {
        outcomes::find_by_request(&self.staged, self.forgotten, scope, request_id)
    }

    /// Whether a collection is dropped after the changes so far; `None` if this group's log has never named it.
    pub(super) fn is_dropped(&self, uid: u64) -> Option<bool> {
        let changed = self.collections.get(&uid).map(|collection| collection.dropped);
        changed.or_else(|| self.data.collections.stored(uid).map(|collection| collection.dropped))
    }

    /// Changes a collection, which is new if this group's log has never named it.
    pub(super) fn writer(&mut self, uid: u64) -> Writer<'_, 'a> {
        let stored = || {
            self.data.collections.stored(uid).map_or(
                StoredCollection {
                    uid,
                    ..Default::default()
                },
                Arc::unwrap_or_clone,
            )
        };
        Writer {
            collection: self.collections.entry(uid).or_insert_with(stored),
            staged: &mut self.staged,
            index_changes: self.index_changes.entry(uid).or_default(),
            subscriptions: &mut self.subscriptions,
            slots: &self.slots,
            removed_bytes: &mut self.removed_bytes,
        }
    }
}
