//! Raft snapshots: the whole state, for a replica that is new or too far behind.
//!
//! A snapshot is read from a view of the store, while more entries are applied.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::{Bytes, BytesMut};
use omma_common::ids::FieldId;
use omma_common::schema::values;
use omma_proto::internal::v1::snapshot_item::Item;
use omma_proto::internal::v1::{
    EventPlace, SnapshotChange, SnapshotEnd, SnapshotEvent, SnapshotItem, SnapshotRecord, SnapshotStart,
    StoredCollection, StoredValue,
};
use prost::Message;

use crate::format::{message_with_checksum, open, with_checksum};
use crate::group::state_machine::{SnapshotChunks, StateError};
use crate::images::replica::data::ReplicaData;
use crate::images::schema_of;
use crate::images::store::documents::Images;
use crate::images::store::events::{END, events_between, write_event};
use crate::images::store::writes::{write_record, write_value};
use crate::images::store::{keys, outcomes};
use crate::store::{Batch, Table, TableView};

const FORMAT: u32 = 5;
/// Approximate size of a chunk, which has whole items. It is smaller in tests, so that little data still makes many chunks.
const CHUNK_BYTES: usize = if cfg!(test) { 512 } else { 512 << 10 };
/// Each record takes two entries, and one for each value.
const ENTRIES_PER_BATCH: usize = 768;

fn damaged(reason: impl Into<String>) -> StateError {
    crate::format::damaged("snapshot", reason)
}

/// Returns the snapshot of the state, as chunks. Must be called while nothing is applied; the chunks may be read later.
pub(in crate::images) fn read(data: &ReplicaData) -> SnapshotChunks {
    let table = data.table.view().pinned();
    let (collections, slots) = (data.collections.all_stored(), data.slots());
    let live: Vec<_> = collections.iter().filter(|c| !c.dropped).cloned().collect();
    let remembered = outcomes::between(&table, data.forgotten.load(Ordering::Relaxed), u64::MAX);
    let outcomes = remembered.map(|outcome| outcome.map(Item::Outcome));
    let changes = slots
        .current_move
        .as_ref()
        .map(|m| changes(&table, m.move_id))
        .into_iter()
        .flatten();
    let (applied_index, slots) = (data.applied(), Some(slots.to_stored()));
    let start = Item::Start(SnapshotStart {
        format: FORMAT,
        applied_index,
        collections,
        slots,
    });
    let records = live.into_iter().flat_map(move |collection| {
        let (collection_uid, images) = (
            collection.uid,
            Images {
                table: &table,
                collection: &collection,
            },
        );
        let records = images
            .scan(0, &Vec::from_iter(images.all_fields()))
            .map(move |document| {
                let document = document?;
                let values = document.stored_values().collect();
                Ok(Item::Record(SnapshotRecord {
                    collection_uid,
                    doc: document.doc,
                    record: Some(document.record),
                    values,
                }))
            });
        events(&table, collection_uid).chain(records)
    });
    let mut items = std::iter::once(Ok(start)).chain(outcomes).chain(changes).chain(records);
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
    let item = move |event| {
        Item::Event(SnapshotEvent {
            collection_uid,
            event: Some(event),
        })
    };
    events_between(table, collection_uid, EventPlace::default(), END).map(move |event| event.map(item))
}

/// Images that were changed or removed in slots that are moving away.
fn changes(table: &TableView, move_id: u64) -> impl Iterator<Item = Result<Item, StateError>> + Send + use<> {
    table.prefix(&keys::moving_changes(move_id)).map(|entry| {
        let (table_key, value) = entry?;
        let ([_, uid, key], []) = table_key[1..].as_chunks::<8>() else {
            return Err(damaged("a change's key is truncated"));
        };
        let [collection_uid, key] = [uid, key].map(|number| u64::from_be_bytes(*number));
        let id = String::from_utf8_lossy(open("change", &value)?).into_owned();
        Ok(Item::Change(SnapshotChange {
            collection_uid,
            key,
            id,
        }))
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
    let Receiver {
        mut batch,
        collections,
        ended,
        ..
    } = receiver;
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
    /// The slot move to which the changes belong.
    move_id: u64,
}

impl Receiver {
    fn item(&mut self, item: Item) -> Result<(), StateError> {
        match item {
            Item::Start(start) => return self.start(start),
            Item::Outcome(outcome) => {
                self.batch.insert(
                    keys::outcome(outcome.index, outcome.position),
                    message_with_checksum(&outcome),
                );
            }
            Item::Change(SnapshotChange {
                collection_uid,
                key,
                id,
            }) => {
                self.batch.insert(
                    keys::moving_change(self.move_id, collection_uid, key),
                    with_checksum(id.as_bytes()),
                );
            }
            Item::Event(SnapshotEvent { collection_uid, event }) => {
                let collection = self.collections.get_mut(&collection_uid);
                let (collection, event) = collection
                    .zip(event)
                    .ok_or_else(|| damaged("an event belongs to no collection"))?;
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
            return Err(damaged(format!(
                "it has format {}; this version reads format {FORMAT}",
                start.format
            )));
        }
        self.batch
            .insert(keys::APPLIED, with_checksum(&start.applied_index.to_be_bytes()));
        if let Some(slots) = &start.slots {
            self.move_id = slots.r#move.as_ref().map_or(0, |m| m.move_id);
            self.batch.insert(keys::SLOTS, message_with_checksum(slots));
        }
        let emptied = |StoredCollection {
                           uid,
                           schema,
                           dropped,
                           last_subscription_id,
                           ..
                       }| StoredCollection {
            uid,
            schema,
            dropped,
            last_subscription_id,
            ..Default::default()
        };
        self.collections = start.collections.into_iter().map(|c| (c.uid, emptied(c))).collect();
        Ok(())
    }

    fn record(&mut self, item: SnapshotRecord) -> Result<(), StateError> {
        let SnapshotRecord {
            collection_uid: uid,
            doc,
            record,
            values,
        } = item;
        let collection = self
            .collections
            .get_mut(&uid)
            .ok_or_else(|| damaged("a record belongs to no collection"))?;
        let record = record.ok_or_else(|| damaged("a record is empty"))?;
        let fits = |(id, value): (&FieldId, &StoredValue)| {
            value.version >= doc
                && schema_of(collection)
                    .fields
                    .get(id)
                    .is_some_and(|field| values::fits(field, &value.bytes))
        };
        if !values.iter().all(fits) {
            return Err(damaged("a value does not fit its field"));
        }
        write_record(&mut self.batch, collection, doc, &record);
        values
            .iter()
            .for_each(|(field, value)| write_value(&mut self.batch, collection, *field, doc, value));
        self.received += 1;
        Ok(())
    }
}
