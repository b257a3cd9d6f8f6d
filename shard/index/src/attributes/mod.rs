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
//! The index knows only keys, IDs and attributes, and nothing about storage, vectors or Raft.
//!
//! [`matches()`] evaluates a filter for a single record, and must agree with the index.

mod boosts;
mod bounds;
mod column;
mod columns;
mod compact;
mod counts;
mod dictionary;
mod doc_values;
#[doc(hidden)]
pub mod fuzzing;
mod geo;
mod ids;
mod keys;
mod keywords;
mod matches;
mod number_lists;
mod order;
mod posting;
mod selection;
mod sorted_values;
mod stored;
mod texts;
mod update;

#[cfg(test)]
mod random;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::atomic::AtomicUsize;

pub use boosts::Boosts;
use column::Column;
use columns::Columns;
use compact::Change;
pub use compact::compact;
pub use counts::FacetValue;
pub use doc_values::{DocValue, DocValues, RowBatch};
use ids::Ids;
use keys::Keys;
pub use keywords::KeywordScores;
pub use matches::matches;
use omma_common::attribute_keys::{ID_ATTRIBUTE, value_key};
use omma_proto::v1::filter::Condition;
use omma_proto::v1::{AttributeValue, Filter};
pub use order::{INSERTION_TIME_ATTRIBUTE, InsertionPosition, Order, PageOptions, SortKey, SortedPage};
use prost_types::Timestamp;
use roaring::{MultiOps, RoaringBitmap};
pub use selection::Selection;
pub use stored::export;

/// The allocator's approximate overhead for a small allocation.
const ALLOCATION_OVERHEAD_BYTES: usize = 24;

/// A function that returns the key of the record with a given image ID.
pub type KeyLookup<'a> = &'a dyn Fn(&str) -> Option<u64>;

/// An in-memory index over the attributes of a collection's records.
///
/// Keys should be inserted in ascending order. Inserting a smaller key works, but renumbers all rows.
#[derive(Default)]
pub struct AttributeIndex {
    /// The record key of each row.
    keys: Keys,
    /// The image ID of each row: the string under which the client stored the image. Empty if the record has no ID.
    ids: Ids,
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
            self.columns.modify(INSERTION_TIME_ATTRIBUTE, |column| {
                column.times.insert(insertion.as_time(), row);
                column.present.insert(row);
            });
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

    /// Returns the records that match `filter`. A list of IDs needs a scan of all records.
    pub fn select(&self, filter: &Filter) -> Selection {
        self.to_selection(self.evaluate(filter, None) & &self.live_rows)
    }

    /// Like [`AttributeIndex::select`], but resolves IDs with `key_lookup` instead of scanning.
    pub fn select_with_key_lookup(&self, filter: &Filter, key_lookup: KeyLookup) -> Selection {
        self.to_selection(self.evaluate(filter, Some(key_lookup)) & &self.live_rows)
    }

    /// Like [`AttributeIndex::select`], but returns `None` if nothing matches, which avoids cloning the key table.
    pub fn select_non_empty(&self, filter: &Filter) -> Option<Selection> {
        let rows = self.evaluate(filter, None) & &self.live_rows;
        (!rows.is_empty()).then(|| self.to_selection(rows))
    }

    fn to_selection(&self, rows: RoaringBitmap) -> Selection {
        Selection {
            rows,
            keys: self.keys.clone(),
            generation: self.generation,
        }
    }

    /// Keeps only the records whose IDs `id_filter` accepts, by scanning the whole selection. The index must not have
    /// changed since `selection` was computed.
    pub fn retain_ids(&self, selection: &mut Selection, id_filter: impl Fn(&str) -> bool) {
        let passes_id_filter = |row: &u32| std::str::from_utf8(self.ids.get(*row)).is_ok_and(&id_filter);
        selection.rows = selection.rows.iter().filter(passes_id_filter).collect();
    }

    /// Returns the distinct integer values of `attribute` among the selected records, in ascending order. The index
    /// must not have changed since `selection` was computed.
    pub fn distinct_integers(&self, attribute: &str, selection: &Selection) -> Vec<i64> {
        let Some(column) = self.columns.get(attribute) else {
            return Vec::new();
        };
        let mut values: Vec<i64> = column
            .integers
            .iter()
            .filter(|(_, row)| selection.rows.contains(*row))
            .map(|(value, _)| value)
            .collect();

        // `integers` yields two sorted runs: its main list and its buffer of recent inserts. The stable sort detects
        // the runs, and merges them in linear time.
        values.sort();
        values.dedup();
        values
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
        row_bytes + self.columns.memory_bytes()
    }

    /// Returns the rows that match `filter`. The result may include removed rows.
    fn evaluate(&self, filter: &Filter, key_lookup: Option<KeyLookup>) -> RoaringBitmap {
        let row_count = self.keys.len();
        match &filter.condition {
            None => self.live_rows.clone(),
            // `Text` is an unparsed filter expression. It does not occur here, because the coordinator parses it into
            // other conditions before it sends the filter to a shard.
            Some(Condition::Text(_)) => RoaringBitmap::new(),
            Some(Condition::Equals(equals)) => match &equals.value {
                Some(value) => self.query_column(&equals.attribute, |column| column.equal_to(value, row_count)),
                None => RoaringBitmap::new(),
            },
            Some(Condition::In(list)) => self.query_column(&list.attribute, |column| {
                // Duplicates are skipped, so that listing a frequent value thousands of times costs no more than once.
                let mut seen = HashSet::new();
                let distinct = list.values.iter().filter(|value| seen.insert(value_key(value)));
                distinct.map(|value| column.equal_to(value, row_count)).union()
            }),
            Some(Condition::Ids(list)) => match key_lookup {
                Some(key_lookup) => list
                    .ids
                    .iter()
                    .filter_map(|id| self.keys.row_of(key_lookup(id)?))
                    .collect(),
                None => {
                    let requested_ids: HashSet<&[u8]> = list.ids.iter().map(String::as_bytes).collect();
                    self.scan_ids(|id| requested_ids.contains(id))
                }
            },
            Some(Condition::Range(range)) => {
                self.query_column(&range.attribute, |column| column.in_range(range, row_count))
            }
            Some(Condition::Exists(exists)) => self.query_column(&exists.attribute, Column::present_rows),
            Some(Condition::Within(circle)) => geo::rows_within(circle, |name| self.columns.get(name)),
            Some(Condition::HasWords(words)) => self.query_column(&words.attribute, |column| {
                column.texts.words.rows_with_all_words(&words.text, &self.live_rows)
            }),
            Some(Condition::BeginsWith(prefix)) if prefix.attribute == ID_ATTRIBUTE => {
                self.rows_with_id_prefix(&prefix.text)
            }
            Some(Condition::BeginsWith(prefix)) => {
                self.query_column(&prefix.attribute, |column| column.texts.rows_with_prefix(&prefix.text))
            }
            Some(Condition::AllOf(list)) => {
                let mut intersection = self.live_rows.clone();
                for clause in &list.filters {
                    if intersection.is_empty() {
                        break;
                    }
                    intersection &= self.evaluate(clause, key_lookup);
                }
                intersection
            }
            Some(Condition::AnyOf(list)) => list.filters.iter().fold(RoaringBitmap::new(), |rows, clause| {
                rows | self.evaluate(clause, key_lookup)
            }),
            Some(Condition::Not(clause)) => &self.live_rows - self.evaluate(clause, key_lookup),
        }
    }

    /// Runs `query` on the column of `attribute`. An unknown attribute matches no rows.
    fn query_column(&self, attribute: &str, query: impl FnOnce(&Column) -> RoaringBitmap) -> RoaringBitmap {
        let column = self.columns.get(attribute);
        column.as_deref().map(query).unwrap_or_default()
    }

    /// Returns the live rows whose IDs satisfy `predicate`.
    fn scan_ids(&self, predicate: impl Fn(&[u8]) -> bool) -> RoaringBitmap {
        self.live_rows
            .iter()
            .filter(|row| predicate(self.ids.get(*row)))
            .collect()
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
