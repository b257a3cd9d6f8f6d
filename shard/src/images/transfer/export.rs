//! Reads the changes of slots that move to another group, in batches, and finds the images to remove here afterwards.
//!
//! Document ids grow with the log, changed and removed images are recorded while slots move away, and stored outcomes have log indexes. So
//! "all changes between two log indexes" are ranges. Each batch contains its start and end, and the importing group
//! stores the end with the records. So the process that copies the batches needs no state.

use omma_common::slot::{SlotSet, slot_of};
use omma_proto::internal::v1::{ExportSlotsResponse, ImportRecords, SlotCursor, SlotState, StoredCollection};
use prost::Message;

use crate::format::open;
use crate::group::state_machine::StateError;
use crate::images::apply::command::slot_of_part;
use crate::images::replica::data::ReplicaData;
use crate::images::state::ImageState;
use crate::images::store::documents::Images;
use crate::images::store::slots::slot_set;
use crate::images::store::{keys, outcomes};
use crate::images::{DocId, Document};
use crate::store::TableView;

/// Most entries of a batch: removals, records and outcomes together.
const MAX_ENTRIES: usize = 512;
/// Approximate limit for the bytes of a batch.
const MAX_BYTES: usize = 1 << 20;
/// Most records, or outcomes, that are scanned for one batch.
const MAX_SCANNED: usize = 20_000;
/// The cursor's collection uid while outcomes are read, which come after all collections.
const OUTCOMES_UID: u64 = u64::MAX;

impl ImageState {
    /// Returns the changes after `cursor` in the slots that move away in `move_id`, as a command for the other group.
    /// If there are none, the batch only has a cursor, whose `until` is 0.
    pub fn export(&self, move_id: u64, cursor: SlotCursor) -> Result<ExportSlotsResponse, StateError> {
        let data = self.data();
        let leaving = moving_slots(&data, move_id, &[SlotState::Leaving, SlotState::Frozen])?;
        let batch = ImportRecords {
            move_id,
            from: Some(cursor),
            ..ImportRecords::default()
        };
        let mut reader = ChangeReader {
            data: &data,
            leaving,
            at: cursor,
            uid: 0,
            batch,
            bytes: 0,
        };
        reader.read()?;
        let batch = ImportRecords {
            to: Some(reader.at),
            ..reader.batch
        };
        Ok(ExportSlotsResponse {
            collection_uid: reader.uid,
            batch: Some(batch),
        })
    }

    /// Returns images of the slots that were released in `move_id`: some images of the first collection from `uid` on,
    /// starting at `key`. `None` if no collection is left. Released slots get no new images, so that one pass finds
    /// them all.
    pub fn next_purge(&self, move_id: u64, uid: u64, key: DocId) -> Result<Option<Purge>, StateError> {
        let data = self.data();
        let gone = moving_slots(&data, move_id, &[SlotState::Gone])?;
        let Some(collection) = data.collections.live_stored().into_iter().find(|live| live.uid >= uid) else {
            return Ok(None);
        };
        let (first, images) = (
            collection.uid,
            Images {
                table: &*data.table,
                collection: &collection,
            },
        );
        let mut purge = Purge {
            uid: first,
            ids: Vec::new(),
            next: (first + 1, 0),
        };
        let from = if first == uid { key } else { 0 };
        for (scanned, entry) in images.scan(from, &[]).enumerate() {
            let Document { doc: key, record, .. } = entry?;
            if scanned == MAX_SCANNED || purge.ids.len() == MAX_ENTRIES {
                purge.next = (first, key);
                break;
            }
            if gone.contains(slot_of(&record.id)) {
                purge.ids.push(record.id);
            }
        }
        Ok(Some(purge))
    }
}

/// The slots of a move that is in one of `states`.
fn moving_slots(data: &ReplicaData, move_id: u64, states: &[SlotState]) -> Result<SlotSet, StateError> {
    let slots = data.slots();
    let current_move = slots
        .current_move
        .as_ref()
        .filter(|m| m.move_id == move_id && states.contains(&m.state()));
    current_move.map(|m| slot_set(&m.slots)).ok_or(StateError::SlotsMoved)
}

/// Images to remove.
#[derive(Debug)]
pub struct Purge {
    /// Their collection.
    pub uid: u64,
    /// Their ids; may be empty.
    pub ids: Vec<String>,
    /// Collection and key at which to continue.
    pub next: (u64, DocId),
}

struct ChangeReader<'a> {
    data: &'a ReplicaData,
    leaving: SlotSet,
    at: SlotCursor,
    /// The collection of the batch; 0 while it has no records and removals.
    uid: u64,
    batch: ImportRecords,
    /// Bytes in the batch so far.
    bytes: usize,
}

impl ChangeReader<'_> {
    fn read(&mut self) -> Result<(), StateError> {
        // Read before the collections, so that they include everything applied up to this index.
        let until = self.data.applied();
        let collections = self.data.collections.all_stored();
        if self.at.until == 0 {
            if until <= self.at.index {
                return Ok(());
            }
            self.at = SlotCursor {
                index: self.at.index,
                until,
                ..SlotCursor::default()
            };
            self.batch.dropped_uids = collections.iter().filter(|c| c.dropped).map(|c| c.uid).collect();
        }
        let first = self.at.collection_uid;
        for collection in collections.iter().filter(|c| !c.dropped && c.uid >= first) {
            if !self.collection(collection)? {
                return Ok(());
            }
        }
        if self.at.collection_uid != OUTCOMES_UID {
            (self.at.collection_uid, self.at.records, self.at.key) = (OUTCOMES_UID, false, self.at.index);
        }
        if self.outcomes()? {
            self.at = SlotCursor {
                index: self.at.until,
                ..SlotCursor::default()
            };
        }
        Ok(())
    }

    fn is_full(&self) -> bool {
        let ImportRecords {
            removed_ids,
            records,
            outcomes,
            ..
        } = &self.batch;
        self.bytes >= MAX_BYTES || removed_ids.len() + records.len() + outcomes.len() >= MAX_ENTRIES
    }

    /// Reads a collection. Returns whether its end was reached.
    fn collection(&mut self, collection: &StoredCollection) -> Result<bool, StateError> {
        let uid = collection.uid;
        // A batch has records of one collection only.
        if self.uid != 0 && self.uid != uid {
            return Ok(false);
        }
        let start = first_key(self.at.index) - 1;
        if self.at.collection_uid != uid {
            (self.at.collection_uid, self.at.records, self.at.key) = (uid, false, start);
        }
        let moment = match self.data.view(uid) {
            // The next pass says so.
            Err(StateError::Dropped) => None,
            moment => Some(moment?),
        };
        let images = moment.as_ref().map(|moment| Images {
            table: &moment.table,
            collection: &moment.collection,
        });
        if !self.at.records {
            if !images.as_ref().map_or(Ok(true), |images| self.changes(images))? {
                return Ok(false);
            }
            (self.at.records, self.at.key) = (true, start);
        }
        let done = images.map_or(Ok(true), |images| self.documents(&images))?;
        if done {
            self.at = SlotCursor {
                collection_uid: uid + 1,
                records: false,
                key: start,
                ..self.at
            };
        }
        Ok(done)
    }

    /// Reads the images that were changed or removed. Each is removed in the other group, and sent again if it still exists.
    fn changes(&mut self, images: &Images<TableView>) -> Result<bool, StateError> {
        let (uid, move_id) = (images.collection.uid, self.batch.move_id);
        let bound = |key| keys::moving_change(move_id, uid, key);
        for entry in images
            .table
            .range(bound(self.at.key + 1)..bound(first_key(self.at.until)))
        {
            if self.is_full() {
                return Ok(false);
            }
            let (table_key, value) = entry?;
            let id = String::from_utf8_lossy(open("change", &value)?).into_owned();
            if let Some(document) = images.find(&id, images.all_fields())? {
                self.add(images, document);
            }
            self.bytes += id.len();
            self.uid = uid;
            self.batch.removed_ids.push(id);
            self.at.key = keys::trailing_key(&table_key)?;
        }
        Ok(true)
    }

    /// Reads the new documents.
    fn documents(&mut self, images: &Images<TableView>) -> Result<bool, StateError> {
        for (scanned, document) in images.scan(self.at.key + 1, &[]).enumerate() {
            let Document { doc, record, .. } = document?;
            if keys::index_of(doc) > self.at.until {
                break;
            }
            if self.is_full() || scanned == MAX_SCANNED {
                return Ok(false);
            }
            if self.leaving.contains(slot_of(&record.id)) {
                self.add(images, images.with_values(doc, record, images.all_fields())?);
            }
            self.at.key = doc;
        }
        Ok(true)
    }

    fn add(&mut self, images: &Images<TableView>, document: Document) {
        let record = document.into_put();
        self.bytes += record.encoded_len();
        self.uid = images.collection.uid;
        self.batch.schema.get_or_insert_with(|| images.schema().clone());
        self.batch.records.push(record);
    }

    /// Reads stored outcomes, and returns whether the end was reached. Outcomes of one log entry stay together.
    fn outcomes(&mut self) -> Result<bool, StateError> {
        for (scanned, stored) in outcomes::between(&self.data.table, self.at.key, self.at.until).enumerate() {
            let stored = stored?;
            if stored.index != self.at.key && (self.is_full() || scanned >= MAX_SCANNED) {
                return Ok(false);
            }
            self.at.key = stored.index;
            if stored
                .parts
                .iter()
                .any(|part| self.leaving.contains(slot_of_part(*part)))
            {
                self.bytes += stored.encoded_len();
                self.batch.outcomes.push(stored);
            }
        }
        Ok(true)
    }
}

/// The first version after log `index`.
fn first_key(index: u64) -> DocId {
    keys::version(index + 1, 0)
}
