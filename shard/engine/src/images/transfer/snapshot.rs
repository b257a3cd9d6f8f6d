//! Raft snapshots: a copy of the whole state, for a replica that is new or too far behind to catch up from the log.
//!
//! A snapshot is a stream of length-delimited [`SnapshotItem`]s, in this order:
//!
//! 1. A start item.
//! 2. The outcomes of recent requests, which are kept for retries.
//! 3. During a hash slot move (resharding), the log of the images that have changed since the move began.
//! 4. The subscription events, the tombstones and the records of each collection. A record item holds one stored image,
//!    also called a document, with its field values.
//! 5. An end item.
//!
//! The snapshot is read from a point-in-time view of the store, so the sender can continue to apply entries. Sealed
//! [`super::segments`] travel beside it. The receiver builds the rest of its indexes from the records.
//!
//! The *table* is the keyspace of the node's key-value store in which a replica keeps its image records.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use omma_cluster::schema::values;
use omma_cluster::uid::{CollectionUid, HasUid};
use omma_common::ids::FieldId;
use omma_proto_internal::v1::snapshot_item::Item;
use omma_proto_internal::v1::{
    EventPosition, SnapshotChange, SnapshotEnd, SnapshotEvent, SnapshotItem, SnapshotRecord, SnapshotStart,
    SnapshotTombstone, StoredCollection, StoredValue,
};
use omma_raft::LogIndex;
use omma_raft::format::{message_with_checksum, read_payload, with_checksum};
use omma_raft::state_machine::{DerivedChunks, SnapshotChunks};
use omma_raft::store::{Batch, Table, TableView};
use prost::Message;

use super::segments::ReceivedSegments;
use crate::error::StateError;
use crate::images::indexes::collection::{Indexes, insertion_position};
use crate::images::replica::data::ReplicaData;
use crate::images::store::documents::DocumentReader;
use crate::images::store::events::{MAX_EVENT_POSITION, events_between, write_event};
use crate::images::store::keys::DocId;
use crate::images::store::tombstones::{scan_tombstones, write_tombstone};
use crate::images::store::writes::{write_record, write_value};
use crate::images::store::{keys, outcomes};
use crate::images::{IndexingConfig, schema_of};

/// Version of the snapshot format.
const FORMAT_VERSION: u32 = 5;
/// Approximate size of a chunk, which always holds whole items. Tests use a small size to get many chunks from little
/// data.
const CHUNK_BYTES: usize = if cfg!(test) { 512 } else { 512 << 10 };
/// The receiver writes at most this many columns without sorting them, if they have at least the following size.
const MAX_ORDERED_COLUMNS: usize = 32;
const MIN_ORDERED_COLUMN_BYTES: u64 = if cfg!(test) { 512 } else { 4 << 20 };
/// Approximate size of the table key of a record or value, with its checksum.
const ENTRY_OVERHEAD_BYTES: u64 = 32;

fn damaged(reason: impl Into<String>) -> StateError {
    omma_raft::format::damaged("snapshot", reason).into()
}

/// Takes a snapshot, and returns it as lazily encoded chunks.
///
/// No entries may be applied during this call. They may be applied while the chunks are read.
pub(in crate::images) fn create(data: &ReplicaData) -> SnapshotChunks {
    let table = data.table.snapshot_view().into_pinned();
    let collections = data.collections.all_collections();
    let slots = data.slots();
    let live_collections: Vec<_> = collections
        .iter()
        .filter(|collection| !collection.dropped)
        .cloned()
        .collect();

    // The outcomes up to the log index `last_expired_log_index` have expired, and are not sent.
    let unexpired_outcomes = outcomes::outcomes_between(&table, data.last_expired_log_index(), LogIndex::MAX);
    let outcomes = unexpired_outcomes.map(|outcome| outcome.map(Item::Outcome));
    let changes = slots
        .current_move
        .as_ref()
        .map(|current| changes(&table, current.move_id))
        .into_iter()
        .flatten();
    let start = Item::Start(SnapshotStart {
        format: FORMAT_VERSION,
        applied_index: data.applied_index().0,
        collections,
        slots: Some(slots.to_stored()),
    });
    let contents = live_collections.into_iter().flat_map(move |collection| {
        let records = records(&table, &collection);
        let tombstones = tombstones(&table, collection.uid());
        events(&table, collection.uid()).chain(tombstones).chain(records)
    });

    encode_chunks(
        std::iter::once(Ok(start))
            .chain(outcomes)
            .chain(changes)
            .chain(contents),
    )
}

/// Packs `items` into chunks, and appends an end item with the number of records.
fn encode_chunks(mut items: impl Iterator<Item = Result<Item, StateError>> + Send + 'static) -> SnapshotChunks {
    let mut record_count = 0;
    let mut has_ended = false;
    Box::new(std::iter::from_fn(move || {
        // The last item usually ends a little after the size is reached.
        let mut chunk = Vec::with_capacity(CHUNK_BYTES + CHUNK_BYTES / 8);
        while chunk.len() < CHUNK_BYTES && !has_ended {
            let item = match items.next() {
                Some(Ok(item)) => item,
                Some(Err(error)) => return Some(Err(error.into())),
                None => {
                    has_ended = true;
                    Item::End(SnapshotEnd { record_count })
                }
            };
            if matches!(item, Item::Record(_)) {
                record_count += 1;
            }
            // Encoding cannot fail, because the buffer grows as needed.
            let _ = SnapshotItem { item: Some(item) }.encode_length_delimited(&mut chunk);
        }
        (!chunk.is_empty()).then(|| Ok(chunk.into()))
    }))
}

/// The documents of a collection with all their values, as snapshot items.
fn records(
    table: &TableView,
    collection: &StoredCollection,
) -> impl Iterator<Item = Result<Item, StateError>> + Send + use<> {
    let collection_uid = collection.uid();
    let images = DocumentReader { table, collection };
    let fields: Vec<_> = images.all_fields().collect();
    let start_doc_id = 0;
    let new_item = move |doc, record| SnapshotRecord {
        collection_uid: collection_uid.0,
        doc,
        record: Some(record),
        values: BTreeMap::new(),
    };
    let add_value = |item: &mut SnapshotRecord, field, value| drop(item.values.insert(field, value));
    let items = images.scan_into(start_doc_id, &fields, new_item, add_value);
    items.map(|item| item.map(Item::Record))
}

/// The subscription events of a collection, including the header entry of each event log, as snapshot items.
fn events(
    table: &TableView,
    collection_uid: CollectionUid,
) -> impl Iterator<Item = Result<Item, StateError>> + Send + use<> {
    let item = move |event| {
        Item::Event(SnapshotEvent {
            collection_uid: collection_uid.0,
            event: Some(event),
        })
    };
    events_between(table, collection_uid, EventPosition::default(), MAX_EVENT_POSITION)
        .map(move |event| event.map(item))
}

/// The tombstones of a collection's deleted images, as snapshot items.
fn tombstones(
    table: &TableView,
    collection_uid: CollectionUid,
) -> impl Iterator<Item = Result<Item, StateError>> + Send + use<> {
    let first_key = 0;
    scan_tombstones(table, collection_uid, first_key).map(move |tombstone| {
        Ok(Item::Tombstone(SnapshotTombstone {
            collection_uid: collection_uid.0,
            tombstone: Some(tombstone?),
        }))
    })
}

/// The change log of a slot move, as snapshot items: the images that were changed or removed since the move began.
fn changes(table: &TableView, move_id: u64) -> impl Iterator<Item = Result<Item, StateError>> + Send + use<> {
    table.scan_prefix(&keys::move_log_prefix(move_id)).map(|entry| {
        let (table_key, value) = entry?;
        // After a one-byte prefix, the table key holds the move ID, the collection UID and the change's version (its
        // log position). `SnapshotChange` calls that version `key`.
        let ([_, uid, key], []) = table_key[1..].as_chunks::<8>() else {
            return Err(damaged("a change's key is truncated"));
        };
        let collection_uid = u64::from_be_bytes(*uid);
        let key = u64::from_be_bytes(*key);
        let id = String::from_utf8_lossy(read_payload("change", &value)?).into_owned();
        Ok(Item::Change(SnapshotChange {
            collection_uid,
            key,
            id,
        }))
    })
}

/// Writes a received snapshot into an empty table, and stores the number of records so far in `progress`. Returns the
/// attribute indexes, with the vector indexes that `derived_chunks` provide.
pub(in crate::images) fn install(
    table: &Table,
    raft_state: &Bytes,
    chunks: SnapshotChunks,
    derived_chunks: DerivedChunks,
    config: &IndexingConfig,
    progress: &AtomicU64,
) -> Result<Vec<Indexes>, StateError> {
    let mut loader = table.start_loading()?;
    let mut receiver = SnapshotReceiver::default();
    let mut derived_chunks = Some(derived_chunks);
    for chunk in chunks {
        let mut chunk = chunk?;
        while !chunk.is_empty() {
            let item = SnapshotItem::decode_length_delimited(&mut chunk).map_err(|error| damaged(error.to_string()))?;
            let item = item.item.ok_or_else(|| damaged("an item is empty"))?;
            match (item, derived_chunks.take()) {
                (Item::Start(start), Some(derived_chunks)) => {
                    for prefix in largest_columns(&start.collections) {
                        loader.expect_in_order(prefix)?;
                    }
                    receiver.receive_start(start)?;
                    receiver.segments = ReceivedSegments::read(derived_chunks, &receiver.collections, config);
                }
                (_, Some(_)) => return Err(damaged("it has no start")),
                (item, None) => receiver.receive(item)?,
            }
            loader.add(std::mem::take(&mut receiver.batch))?;
        }
        progress.store(receiver.record_count, Ordering::Relaxed);
    }

    let SnapshotReceiver {
        mut batch,
        collections,
        segments,
        mut indexes,
        has_ended,
        ..
    } = receiver;
    if !has_ended {
        return Err(damaged("it is incomplete"));
    }
    for key in segments.tombstone_keys() {
        batch.insert(key, []);
        loader.add(std::mem::take(&mut batch))?;
    }
    for collection in collections.into_values() {
        batch.insert(keys::collection(collection.uid()), message_with_checksum(&collection));
    }
    batch.insert(keys::RAFT_STATE, with_checksum(raft_state));
    loader.add(batch)?;
    loader.finish()?;

    for ((uid, field), vector_index) in segments.into_indexes(table, config) {
        let indexes = indexes.entry(uid).or_insert_with(|| Indexes::new(uid));
        indexes.vectors.get_mut().insert(field, Arc::new(vector_index));
    }
    Ok(indexes.into_values().collect())
}

/// Returns the key prefixes of the largest columns. A *column* holds the records of a collection, or the values of one
/// field. Its keys end with the document ID, so they arrive in order.
fn largest_columns(collections: &[StoredCollection]) -> BTreeSet<Vec<u8>> {
    let size = |count: u64, bytes: u64| count.saturating_mul(ENTRY_OVERHEAD_BYTES).saturating_add(bytes);
    let mut columns = Vec::new();
    for collection in collections.iter().filter(|collection| !collection.dropped) {
        let uid = collection.uid();
        columns.push((size(collection.image_count, 0), keys::record_prefix(uid)));
        for (field, totals) in &collection.totals {
            columns.push((size(totals.image_count, totals.bytes), keys::value_prefix(uid, *field)));
        }
    }
    columns.retain(|(bytes, _)| *bytes >= MIN_ORDERED_COLUMN_BYTES);
    columns.sort_unstable();
    let largest = columns.into_iter().rev().take(MAX_ORDERED_COLUMNS);
    largest.map(|(_, prefix)| prefix).collect()
}

/// Converts snapshot items to table entries, and indexes their attributes.
///
/// Counts and digests are recomputed from the received data rather than copied, so they describe what is really stored.
#[derive(Default)]
struct SnapshotReceiver {
    batch: Batch,
    collections: HashMap<CollectionUid, StoredCollection>,
    segments: ReceivedSegments,
    indexes: BTreeMap<CollectionUid, Indexes>,
    /// The latest document of each collection.
    last_docs: BTreeMap<CollectionUid, DocId>,
    /// Number of records received so far.
    record_count: u64,
    /// Whether the end item has arrived with the correct record count.
    has_ended: bool,
    /// The slot move to which the changes belong.
    move_id: u64,
}

impl SnapshotReceiver {
    fn receive(&mut self, item: Item) -> Result<(), StateError> {
        match item {
            Item::Start(_) => return Err(damaged("it has a second start")),
            Item::Outcome(outcome) => {
                self.batch.insert(
                    keys::outcome(LogIndex(outcome.log_index), outcome.position),
                    message_with_checksum(&outcome),
                );
            }
            Item::Change(SnapshotChange {
                collection_uid,
                key,
                id,
            }) => {
                self.batch.insert(
                    keys::move_log_entry(self.move_id, CollectionUid(collection_uid), key),
                    with_checksum(id.as_bytes()),
                );
            }
            Item::Event(SnapshotEvent { collection_uid, event }) => {
                let collection = self.collections.get_mut(&CollectionUid(collection_uid));
                let (collection, event) = collection
                    .zip(event)
                    .ok_or_else(|| damaged("an event belongs to no collection"))?;
                write_event(&mut self.batch, collection, &event);
            }
            Item::Tombstone(item) => {
                let collection = self.collections.get_mut(&item.uid());
                let (collection, tombstone) = collection
                    .zip(item.tombstone)
                    .ok_or_else(|| damaged("a tombstone belongs to no collection"))?;
                write_tombstone(&mut self.batch, collection, &tombstone);
            }
            Item::Record(record) => return self.receive_record(record),
            Item::End(end) if end.record_count == self.record_count => self.has_ended = true,
            Item::End(end) => {
                return Err(damaged(format!(
                    "received {} records, but expected {}",
                    self.record_count, end.record_count
                )));
            }
        }
        Ok(())
    }

    fn receive_start(&mut self, start: SnapshotStart) -> Result<(), StateError> {
        if start.format != FORMAT_VERSION {
            return Err(damaged(format!(
                "it has format {}; this version reads format {FORMAT_VERSION}",
                start.format
            )));
        }

        self.batch
            .insert(keys::APPLIED_INDEX, with_checksum(&start.applied_index.to_be_bytes()));
        if let Some(slots) = &start.slots {
            self.move_id = slots.r#move.as_ref().map_or(0, |current| current.move_id);
            self.batch.insert(keys::SLOTS, message_with_checksum(slots));
        }

        // Reset the counts and digests. They are recomputed as the records and events arrive.
        let without_totals = |collection: StoredCollection| StoredCollection {
            uid: collection.uid,
            schema: collection.schema,
            dropped: collection.dropped,
            last_subscription_id: collection.last_subscription_id,
            jobs: collection.jobs,
            last_feed_micros: collection.last_feed_micros,
            ..Default::default()
        };
        self.collections = start
            .collections
            .into_iter()
            .map(|collection| (collection.uid(), without_totals(collection)))
            .collect();
        Ok(())
    }

    fn receive_record(&mut self, item: SnapshotRecord) -> Result<(), StateError> {
        let SnapshotRecord {
            collection_uid,
            doc,
            record,
            values,
        } = item;
        let collection = self
            .collections
            .get_mut(&CollectionUid(collection_uid))
            .ok_or_else(|| damaged("a record belongs to no collection"))?;
        let record = record.ok_or_else(|| damaged("a record is empty"))?;
        let uid = collection.uid();
        if self.last_docs.insert(uid, doc) >= Some(doc) {
            return Err(damaged("its records are not in order"));
        }

        // The document ID is the version (log position) of the write that created the document. No value can be older.
        let is_valid = |(id, value): (&FieldId, &StoredValue)| {
            value.version >= doc
                && schema_of(collection)
                    .fields
                    .get(id)
                    .is_some_and(|field| values::is_valid(field, &value.bytes))
        };
        if !values.iter().all(is_valid) {
            return Err(damaged("a value does not fit its field"));
        }

        write_record(&mut self.batch, collection, doc, &record);
        for (field, value) in &values {
            write_value(&mut self.batch, collection, *field, doc, value);
            self.segments.compare((uid, *field), doc, value);
        }

        let values = values.into_iter().map(|(field, value)| (field, value.bytes)).collect();
        let attributes = values::filterable_attributes(schema_of(collection), &values);
        let indexes = self.indexes.entry(uid).or_insert_with(|| Indexes::new(uid));
        let index = indexes.attributes.get_mut();
        index.insert_image(doc, &record.id, insertion_position(&record), &attributes);
        self.record_count += 1;
        Ok(())
    }
}
