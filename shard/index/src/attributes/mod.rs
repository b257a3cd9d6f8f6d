//! The attribute index of one collection in one replica. It finds the records that match a filter or contain keywords.
//!
//! The caller identifies each record by a 64-bit *key*. Internally each record has a *row*, a dense number like a
//! document ID in Lucene. Rows are assigned in key order, and a record keeps its row when its attributes change. Each
//! attribute has a [`column::Column`], which holds posting lists for strings, words and booleans, and sorted lists for
//! numbers and timestamps.
//!
//! Removing a record only clears its bit in `live_rows`, with which every result is intersected. [`compact()`] later
//! drops the removed rows and renumbers the others. A [`Selection`] holds row numbers, so most methods that take a
//! selection require that the index has not changed since the selection was computed.
//!
//! A read costs what its selection costs: it chooses between a column and the selected rows by their [`cost`].
//!
//! The index knows only keys, IDs and attributes, and nothing about storage, vectors or Raft.
//!
//! [`matches()`] evaluates a filter for a single record, and must agree with the index.

mod boosts;
mod bounds;
mod column;
mod columns;
mod compact;
mod cost;
mod counts;
mod dictionary;
mod doc_values;
mod filter;
#[doc(hidden)]
pub mod fuzzing;
mod geo;
mod id_order;
mod ids;
mod keys;
mod keywords;
mod leading_members;
mod matches;
mod number_lists;
mod order;
mod posting;
mod row_sets;
mod row_values;
mod selection;
mod slots;
mod sorted_values;
mod stored;
mod texts;
mod update;
mod usage;

#[cfg(test)]
mod random;
#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::AtomicUsize;

pub use boosts::Boosts;
use columns::Columns;
use compact::Change;
pub use compact::compact;
pub use counts::{FacetOptions, FacetValue};
pub use doc_values::{DocValue, DocValues, RowBatch};
use id_order::{IdOrder, IdOrders, SortedRows};
use ids::Ids;
use keys::Keys;
pub use keywords::KeywordScores;
pub use matches::matches;
use omma_common::attribute_keys::ID_ATTRIBUTE;
use omma_proto::attributes::timestamp;
use omma_proto::v1::AttributeValue;
pub use order::{INSERTION_TIME_ATTRIBUTE, InsertionPosition, Order, PageOptions, SortKey, SortedPage};
use parking_lot::Mutex;
use prost_types::Timestamp;
use roaring::RoaringBitmap;
pub use row_values::RecordStore;
pub use selection::Selection;
use slots::ForeignRows;
pub use stored::export;

/// The allocator's approximate overhead for a small allocation.
const ALLOCATION_OVERHEAD_BYTES: usize = 24;

/// An in-memory index over the attributes of a collection's records.
///
/// Keys should be inserted in ascending order. Inserting a smaller key works, but renumbers all rows.
#[derive(Default)]
pub struct AttributeIndex {
    /// The record key of each row.
    keys: Keys,
    /// The image ID of each row: the string under which the client stored the image. Empty if the record has no ID.
    ids: Ids,
    id_orders: IdOrders,
    /// The rows outside the slots that the last large read has requested.
    foreign_rows: Mutex<Option<ForeignRows>>,
    /// The rows of the records that have not been removed.
    live_rows: RoaringBitmap,
    columns: Columns,
    /// The number of records that were removed since [`compact()`] last dropped the unused attribute names.
    removals_since_sweep: AtomicUsize,
    /// Incremented whenever the rows are renumbered.
    generation: u64,
    /// The changes made since the running compaction began, except for removals. `None` if no compaction is running.
    compaction_log: Option<Vec<Change>>,
}

impl AttributeIndex {
    /// Inserts the record of an image. Does nothing if the key already has a row.
    pub fn insert_image(
        &mut self,
        key: u64,
        id: &str,
        insertion: InsertionPosition,
        attributes: &BTreeMap<String, AttributeValue>,
    ) {
        self.add(key, id, Some(insertion), attributes);
    }

    /// Like [`AttributeIndex::insert_image`], but for a record without an image ID or an insertion time.
    pub fn insert(&mut self, key: u64, attributes: &BTreeMap<String, AttributeValue>) {
        let no_id = "";
        self.add(key, no_id, None, attributes);
    }

    fn add(
        &mut self,
        key: u64,
        id: &str,
        insertion: Option<InsertionPosition>,
        attributes: &BTreeMap<String, AttributeValue>,
    ) {
        if self.keys.row_of(key).is_some() {
            return;
        }

        if self.keys.last().is_some_and(|last| last > key) {
            self.insert_out_of_order(key, id);
        } else {
            self.keys.push(key);
            self.ids.push(id.as_bytes());
        }
        let Some(row) = self.keys.row_of(key) else { return };
        self.live_rows.insert(row);
        self.id_orders.insert(row, &self.ids);

        if let Some(changes) = &mut self.compaction_log {
            changes.push(Change::Added {
                key,
                id: id.to_owned(),
                insertion,
                attributes: attributes.clone(),
            });
        }

        for (name, value) in attributes {
            self.columns.modify(name, |column| column.insert(row, value));
        }

        // The ID and the insertion time are indexed under reserved attribute names, so that keyword search and sorting
        // can treat them like other attributes.
        if !id.is_empty() {
            self.columns.modify(ID_ATTRIBUTE, |column| {
                column.texts.insert_id(row, id);
                column.present.insert(row);
            });
        }
        if let Some(insertion) = insertion {
            let (seconds, nanos) = insertion.as_time();
            let time = timestamp(Timestamp { seconds, nanos });
            self.columns
                .modify(INSERTION_TIME_ATTRIBUTE, |column| column.insert(row, &time));
        }
    }

    /// Removes a record; unknown keys are ignored.
    pub fn remove(&mut self, key: u64) {
        if let Some(row) = self.keys.row_of(key) {
            self.live_rows.remove(row);
            *self.removals_since_sweep.get_mut() += 1;
        }
    }

    /// Returns the greatest key that has a row. Its record may have been removed.
    pub fn last_key(&self) -> Option<u64> {
        self.keys.last()
    }

    /// Returns the number of live records.
    pub fn len(&self) -> usize {
        self.live_rows.len() as usize
    }

    /// Whether the index has no live records.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    fn to_selection(&self, rows: RoaringBitmap) -> Selection {
        Selection {
            rows,
            keys: self.keys.clone(),
            generation: self.generation,
        }
    }

    /// Returns the current rows of the records in `scope`, or else of all live records.
    fn scope_rows<'a>(&'a self, scope: Option<&'a Selection>) -> Cow<'a, RoaringBitmap> {
        match scope {
            None => Cow::Borrowed(&self.live_rows),
            Some(scope) if scope.generation == self.generation => Cow::Borrowed(&scope.rows),
            Some(scope) => Cow::Owned(scope.keys().filter_map(|key| self.keys.row_of(key)).collect()),
        }
    }

    fn sorted_rows(&self, order: IdOrder) -> &SortedRows {
        self.id_orders.get(order, &self.ids)
    }

    /// Whether any live record has a timestamp at or before `until` in `attribute`. This takes microseconds.
    pub fn has_timestamp_at_or_before(&self, attribute: &str, until: &Timestamp) -> bool {
        let is_live = |row| self.live_rows.contains(row);
        self.columns
            .get(attribute)
            .is_some_and(|column| column.times.any_at_most((until.seconds, until.nanos), is_live))
    }

    /// Counts the live records whose keys are greater than `after` and at most `last`. This takes microseconds.
    pub fn count_between(&self, after: u64, last: u64) -> u64 {
        let start = self.keys.count_at_most(after);
        let end = self.keys.count_at_most(last.max(after));
        self.live_rows.range_cardinality(start..end)
    }

    /// Estimates the memory that the index has allocated, in bytes.
    pub fn memory_bytes(&self) -> usize {
        let row_bytes = self.keys.memory_bytes() + self.ids.memory_bytes() + self.live_rows.serialized_size();
        // Measuring must not wait for a read.
        let foreign_bytes = self
            .foreign_rows
            .try_lock()
            .and_then(|foreign| Some(foreign.as_ref()?.rows.serialized_size()));
        row_bytes + foreign_bytes.unwrap_or(0) + self.id_orders.memory_bytes() + self.columns.memory_bytes()
    }

    /// Creates a row for a key that is smaller than the last one, and shifts all later rows by one.
    fn insert_out_of_order(&mut self, key: u64, id: &str) {
        let mut keys = self.keys.to_vec();
        let position = keys.partition_point(|&existing| existing < key);
        let row_map: Vec<_> = (0..keys.len())
            .map(|row| if row < position { row } else { row + 1 })
            .map(|new_row| Some(new_row as u32))
            .collect();
        keys.insert(position, key);
        self.renumber(keys, &row_map, id);
    }

    /// Renumbers all rows according to `row_map`, which must preserve their order. Rows that map to `None` are dropped.
    /// A gap in the new numbering is the row of a newly inserted record, and gets the image ID `added_row_id`.
    fn renumber(&mut self, keys: Vec<u64>, row_map: &[Option<u32>], added_row_id: &str) {
        self.ids = self.ids.renumbered(row_map, keys.len(), added_row_id.as_bytes());
        self.keys = keys.into_iter().collect();
        self.live_rows = posting::renumber_rows(&self.live_rows, row_map);
        self.columns.modify_all(|_, column| column.renumber(row_map));
        self.id_orders = IdOrders::default();
        self.foreign_rows = Mutex::default();
        self.generation += 1;
    }
}

/// Builds the row map that keeps only `live_rows` out of `row_count` rows, and numbers them consecutively.
fn dense_row_map(live_rows: &RoaringBitmap, row_count: usize) -> Vec<Option<u32>> {
    let mut row_map = vec![None; row_count];
    for (new_row, old_row) in (0..).zip(live_rows) {
        row_map[old_row as usize] = Some(new_row);
    }
    row_map
}

/// Estimates the allocation of a hash table. Each bucket has a control byte, and one bucket in eight stays empty.
fn hash_table_bytes<K, V>(table: &HashMap<K, V>) -> usize {
    match table.capacity() {
        0 => 0,
        capacity => (capacity + 1).next_power_of_two() * (size_of::<(K, V)>() + 1) + 2 * ALLOCATION_OVERHEAD_BYTES,
    }
}
