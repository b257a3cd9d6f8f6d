//! Raft snapshots: the whole state, for a replica that is new or too far behind.
//!
//! A snapshot is read from a view of the store, while more entries are applied.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::{Bytes, BytesMut};
use omma_proto::internal::v1::snapshot_item::Item;
use omma_proto::internal::v1::{
    EventPlace, SnapshotEnd, SnapshotEvent, SnapshotItem, SnapshotRecord, SnapshotRemoval, SnapshotStart,
    StoredCollection,
};
use prost::Message;

use crate::format::{message_with_checksum, open, with_checksum};
use crate::group::state_machine::{SnapshotChunks, StateError};
use crate::images::apply::outcomes;
use crate::images::apply::state_machine::emptied;
use crate::images::persist::embeddings::EmbeddingPlace;
use crate::images::persist::events::{END, events_between, write_event};
use crate::images::persist::images::Images;
use crate::images::persist::keys;
use crate::images::persist::records::{count_record, records_from, thumbnail, write_record};
use crate::images::replica_data::ReplicaData;
use crate::store::{Batch, Table, TableView};

const FORMAT: u32 = 4;
/// Approximate size of a chunk, which has whole items. It is smaller in tests, so that little data still makes many chunks.
const CHUNK_BYTES: usize = if cfg!(test) { 512 } else { 512 << 10 };
/// Each record mostly takes three or four entries.
const ENTRIES_PER_BATCH: usize = 768;

fn damaged(reason: impl Into<String>) -> StateError {
    crate::format::damaged("snapshot", reason)
}

/// Returns the snapshot of the state, as chunks. Must be called while nothing is applied; the chunks may be read later.
pub(in crate::images) fn read(data: &ReplicaData) -> SnapshotChunks {
    let table = data.table.view();
    let (collections, slots) = (data.collections.all_stored(), data.slots());
    let live: Vec<_> = collections.iter().filter(|c| !c.dropped).cloned().collect();
    let remembered = outcomes::between(&table, data.forgotten.load(Ordering::Relaxed), u64::MAX);
    let outcomes = remembered.map(|outcome| outcome.map(Item::Outcome));
    let removals = slots.current_move.as_ref().map(|m| removals(&table, m.move_id)).into_iter().flatten();
    let (applied_index, slots) = (data.applied(), Some(slots.to_stored()));
    let start = Item::Start(SnapshotStart { format: FORMAT, applied_index, collections, slots });
    let records = live.into_iter().flat_map(move |collection| {
        events(&table, collection.uid).chain(records(Images { table: table.clone(), collection }))
    });
    let mut items = std::iter::once(Ok(start)).chain(outcomes).chain(removals).chain(records);
    let (mut sent, mut ended) = (0, false);
    Box::new(std::iter::from_fn(move || {
        let mut chunk = BytesMut::new();
        while chunk.len() < CHUNK_BYTES && !ended {
            let item = match items.next() {
                Some(Ok(item)) => item,
                Some(Err(error)) => return Some(Err(error)),
                None => {
                    ended = true;
                    Item::End(SnapshotEnd { records: sent })
                }
            };
            sent += u64::from(matches!(item, Item::Record(_)));
            // The buffer grows as needed, so that this cannot fail.
            let _ = SnapshotItem { item: Some(item) }.encode_length_delimited(&mut chunk);
        }
        (!chunk.is_empty()).then(|| Ok(chunk.freeze()))
    }))
}

fn events(table: &TableView, collection_uid: u64) -> impl Iterator<Item = Result<Item, StateError>> + Send + use<> {
    let item = move |event| Item::Event(SnapshotEvent { collection_uid, event: Some(event) });
    events_between(table, collection_uid, EventPlace::default(), END).map(move |event| event.map(item))
}

/// The live records of a collection.
fn records(images: Images) -> impl Iterator<Item = Result<Item, StateError>> + Send {
    let uid = images.collection.uid;
    records_from(&images.table, uid, 0).map(move |entry| {
        let (key, record) = entry?;
        let (embeddings, thumbnail) = (images.embeddings(key)?, thumbnail(&images.table, uid, key)?);
        Ok(Item::Record(SnapshotRecord { collection_uid: uid, key, record: Some(record), embeddings, thumbnail }))
    })
}

/// Images that were removed from slots that are moving away.
fn removals(table: &TableView, move_id: u64) -> impl Iterator<Item = Result<Item, StateError>> + Send + use<> {
    table.prefix(&keys::removals(move_id)).map(|entry| {
        let (table_key, value) = entry?;
        let ([_, uid, key], []) = table_key[1..].as_chunks::<8>() else {
            return Err(damaged("a removal's key is truncated"));
        };
        let [collection_uid, key] = [uid, key].map(|number| u64::from_be_bytes(*number));
        let id = String::from_utf8_lossy(open("removal", &value)?).into_owned();
        Ok(Item::Removal(SnapshotRemoval { collection_uid, key, id }))
    })
}

/// Writes a snapshot into an empty table, which is complete but not flushed when this returns. `progress` counts the
/// records.
pub(in crate::images) fn write(
    table: &Table,
    raft: &Bytes,
    chunks: SnapshotChunks,
    progress: &AtomicU64,
) -> Result<(), StateError> {
    let mut receiver = Receiver::default();
    for chunk in chunks {
        let mut chunk = chunk?;
        while !chunk.is_empty() {
            let item = SnapshotItem::decode_length_delimited(&mut chunk).map_err(|e| damaged(e.to_string()))?;
            receiver.item(item.item.ok_or_else(|| damaged("an item is empty"))?)?;
            if receiver.batch.len() >= ENTRIES_PER_BATCH {
                table.apply(std::mem::take(&mut receiver.batch))?;
            }
        }
        progress.store(receiver.received, Ordering::Relaxed);
    }
    let Receiver { mut batch, collections, ended, .. } = receiver;
    if !ended {
        return Err(damaged("it is incomplete"));
    }
    for collection in collections.into_values() {
        batch.insert(keys::collection(collection.uid), message_with_checksum(&collection));
    }
    batch.insert(keys::RAFT, with_checksum(raft));
    Ok(table.apply(batch)?)
}

/// Turns items into entries of the table. Counts and digests are computed from the records that arrive.
#[derive(Default)]
struct Receiver {
    batch: Batch,
    collections: HashMap<u64, StoredCollection>,
    received: u64,
    ended: bool,
    /// The slot move to which the removals belong.
    move_id: u64,
}

impl Receiver {
    fn item(&mut self, item: Item) -> Result<(), StateError> {
        match item {
            Item::Start(start) => return self.start(start),
            Item::Outcome(outcome) => {
                self.batch.insert(keys::outcome(outcome.index, outcome.position), message_with_checksum(&outcome));
            }
            Item::Removal(SnapshotRemoval { collection_uid, key, id }) => {
                self.batch.insert(keys::removal(self.move_id, collection_uid, key), with_checksum(id.as_bytes()));
            }
            Item::Event(SnapshotEvent { collection_uid, event }) => {
                let collection = self.collections.get_mut(&collection_uid);
                let (collection, event) =
                    collection.zip(event).ok_or_else(|| damaged("an event belongs to no collection"))?;
                write_event(&mut self.batch, collection, &event);
            }
            Item::Record(record) => return self.record(record),
            Item::End(end) if end.records == self.received => self.ended = true,
            Item::End(end) => return Err(damaged(format!("it has {} records of {}", self.received, end.records))),
        }
        Ok(())
    }

    fn start(&mut self, start: SnapshotStart) -> Result<(), StateError> {
        if start.format != FORMAT {
            return Err(damaged(format!("it has format {}; this version reads format {FORMAT}", start.format)));
        }
        self.batch.insert(keys::APPLIED, with_checksum(&start.applied_index.to_be_bytes()));
        if let Some(slots) = &start.slots {
            self.move_id = slots.r#move.as_ref().map_or(0, |m| m.move_id);
            self.batch.insert(keys::SLOTS, message_with_checksum(slots));
        }
        let emptied = |c: StoredCollection| {
            let vectors = c.vectors.iter().map(|(id, vector)| (*id, emptied(vector))).collect();
            let (digest, events_digest) = Default::default();
            StoredCollection { image_count: 0, digest, events_digest, thumbnail_bytes: 0, vectors, ..c }
        };
        self.collections = start.collections.into_iter().map(|c| (c.uid, emptied(c))).collect();
        Ok(())
    }

    fn record(&mut self, item: SnapshotRecord) -> Result<(), StateError> {
        let SnapshotRecord { collection_uid: uid, key, record, embeddings, thumbnail } = item;
        let collection = self.collections.get_mut(&uid).ok_or_else(|| damaged("a record belongs to no collection"))?;
        let record = record.ok_or_else(|| damaged("a record is empty"))?;
        count_record(collection, &record, 1);
        write_record(&mut self.batch, uid, key, &record, &thumbnail);
        for (vector, embedding) in embeddings {
            EmbeddingPlace { uid, vector, record: key }.write(&mut self.batch, collection, &embedding);
        }
        self.received += 1;
        Ok(())
    }
}
