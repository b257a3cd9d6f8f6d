//! The attribute index of one collection in one replica: finds the records that satisfy a filter, or have some words.
//!
//! Each record is a row, numbered in the order of insertion, and keeps it when its attributes change. Each attribute is a [`column::Column`]: the rows of each string, word
//! and bool, and sorted lists of numbers and timestamps with their rows. Removed rows stay in these until [`compact()`] runs; results only
//! have rows that are in the bitmap `living`. The index knows keys, ids and attributes only: no stores, vectors or Raft.
//!
//! [`matches()`] evaluates a filter for a single record, and must agree with the index.

mod bounds;
mod column;
mod compact;
mod counts;
mod dictionary;
#[doc(hidden)]
pub mod fuzzing;
mod ids;
mod keys;
mod matches;
mod order;
mod ordered;
mod places;
mod posting;
mod selection;
mod stored;
mod texts;
mod tiers;
mod update;

#[cfg(test)]
mod random;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, HashMap, HashSet};

use column::Column;
use compact::Change;
pub use compact::compact;
pub use counts::CountedValue;
use ids::Ids;
use keys::Keys;
pub use matches::matches;
use omma_common::attribute_keys::value_key;
use omma_common::words::ID;
use omma_proto::v1::filter::Condition;
use omma_proto::v1::{AttributeValue, Filter};
pub use order::{INSERTION, Inserted, Order, PageOptions, SortKey};
use prost_types::Timestamp;
use roaring::{MultiOps, RoaringBitmap};
pub use selection::Selection;
pub use stored::export;

/// What a small allocation takes besides its content.
const ALLOCATION_BYTES: usize = 24;

/// Finds the key of the record with an id.
pub type KeyOf<'a> = &'a dyn Fn(&str) -> Option<u64>;

/// The index. Insert keys in ascending order, as the log does: other orders work, but are slow.
#[derive(Default)]
pub struct AttributeIndex {
    keys: Keys,
    ids: Ids,
    living: RoaringBitmap,
    columns: HashMap<String, Column>,
    /// Changes when rows are renumbered.
    numbering: u64,
    /// What has changed during the running compaction, but for removals.
    changes: Option<Vec<Change>>,
}

impl AttributeIndex {
    /// Inserts the record of an image; a known key stays as it is.
    pub fn insert_image(
        &mut self,
        key: u64,
        id: &str,
        inserted: Inserted,
        attributes: &BTreeMap<String, AttributeValue>,
    ) {
        self.add(key, id, Some(inserted), attributes);
    }

    /// [`AttributeIndex::insert_image`] without an id and a position in the order of insertion.
    pub fn insert(&mut self, key: u64, attributes: &BTreeMap<String, AttributeValue>) {
        self.add(key, "", None, attributes);
    }

    fn add(&mut self, key: u64, id: &str, inserted: Option<Inserted>, attributes: &BTreeMap<String, AttributeValue>) {
        if self.keys.row_of(key).is_some() {
            return;
        }
        if self.keys.last().is_some_and(|last| last > key) {
            self.open_gap(key, id);
        } else {
            self.keys.push(key);
            self.ids.push(id.as_bytes());
        }
        let Some(row) = self.keys.row_of(key) else { return };
        self.living.insert(row);
        if let Some(changes) = &mut self.changes {
            changes.push(Change::Added {
                key,
                id: id.to_owned(),
                inserted,
                attributes: attributes.clone(),
            });
        }
        for (name, value) in attributes {
            match self.columns.get_mut(name) {
                Some(column) => column.insert(row, value),
                None => self.columns.entry(name.clone()).or_default().insert(row, value),
            }
        }
        if !id.is_empty() {
            let column = self.columns.entry(ID.to_owned()).or_default();
            column.texts.insert_id(row, id);
            column.present.insert(row);
        }
        if let Some(inserted) = inserted {
            let column = self.columns.entry(INSERTION.to_owned()).or_default();
            column.times.insert(inserted.as_time(), row);
            column.present.insert(row);
        }
    }

    /// Removes a record; unknown keys are ignored.
    pub fn remove(&mut self, key: u64) {
        if let Some(row) = self.keys.row_of(key) {
            self.living.remove(row);
        }
    }

    /// The greatest inserted key.
    pub fn last_key(&self) -> Option<u64> {
        self.keys.last()
    }

    /// Number of records.
    pub fn len(&self) -> usize {
        self.living.len() as usize
    }

    /// Whether there is no record.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The records that satisfy a filter now. A condition on ids visits all records.
    pub fn select(&self, filter: &Filter) -> Selection {
        Selection {
            rows: self.rows(filter, None) & &self.living,
            keys: self.keys.clone(),
            numbering: self.numbering,
        }
    }

    /// As [`AttributeIndex::select`], but looks ids up.
    pub fn select_with(&self, filter: &Filter, key_of: KeyOf) -> Selection {
        Selection {
            rows: self.rows(filter, Some(key_of)) & &self.living,
            keys: self.keys.clone(),
            numbering: self.numbering,
        }
    }

    /// As [`AttributeIndex::select`]; `None` if no record satisfies the filter. Then it is quicker.
    pub fn select_any(&self, filter: &Filter) -> Option<Selection> {
        let rows = Some(self.rows(filter, None) & &self.living).filter(|rows| !rows.is_empty())?;
        Some(Selection {
            rows,
            keys: self.keys.clone(),
            numbering: self.numbering,
        })
    }

    /// Keeps in a current `selection` only the records whose ids are wanted. Visits each of them.
    pub fn retain_ids(&self, selection: &mut Selection, is_wanted: impl Fn(&str) -> bool) {
        let is_wanted = |row: &u32| std::str::from_utf8(self.ids.get(*row)).is_ok_and(&is_wanted);
        selection.rows = selection.rows.iter().filter(is_wanted).collect();
    }

    /// The different integers that the records of a current `selection` have in an attribute, ascending.
    pub fn integers(&self, attribute: &str, selection: &Selection) -> Vec<i64> {
        let all = self
            .columns
            .get(attribute)
            .into_iter()
            .flat_map(|column| column.integers.all());
        let mut found: Vec<i64> = all
            .filter(|(_, row)| selection.rows.contains(*row))
            .map(|(value, _)| value)
            .collect();
        // The standard sort detects two sorted runs and merges them.
        found.sort();
        found.dedup();
        found
    }

    /// Whether a record has a time up to `until` in an attribute. Takes microseconds.
    pub fn has_time_until(&self, attribute: &str, until: &Timestamp) -> bool {
        let lives = |row| self.living.contains(row);
        self.columns
            .get(attribute)
            .is_some_and(|f| f.times.any_until((until.seconds, until.nanos), lives))
    }

    /// Number of records with keys above `after`, up to `last`. Takes microseconds.
    pub fn count_between(&self, after: u64, last: u64) -> u64 {
        self.living
            .range_cardinality(self.keys.rows_until(after)..self.keys.rows_until(last.max(after)))
    }

    /// Approximate memory, in bytes.
    pub fn memory_bytes(&self) -> usize {
        let column = |(name, column): (&String, &Column)| name.capacity() + ALLOCATION_BYTES + column.memory_bytes();
        let columns = table_bytes(&self.columns) + self.columns.iter().map(column).sum::<usize>();
        self.keys.memory_bytes() + self.ids.memory_bytes() + self.living.serialized_size() + columns
    }

    /// The rows that satisfy the filter, including removed ones.
    fn rows(&self, filter: &Filter, key_of: Option<KeyOf>) -> RoaringBitmap {
        let column = |name: &str| self.columns.get(name);
        let count = self.keys.len();
        match &filter.condition {
            None => self.living.clone(),
            Some(Condition::Text(_)) => Default::default(),
            Some(Condition::Equals(c)) => {
                let equal = |f: &Column| c.value.as_ref().map(|value| f.equal_to(value, count));
                column(&c.attribute).and_then(equal).unwrap_or_default()
            }
            Some(Condition::In(c)) => {
                // A frequent value that is listed thousands of times must not cost more than once.
                let mut known = HashSet::new();
                let values = c.values.iter().filter(|value| known.insert(value_key(value)));
                let any = |f: &Column| values.map(|value| f.equal_to(value, count)).union();
                column(&c.attribute).map(any).unwrap_or_default()
            }
            Some(Condition::Ids(c)) => match key_of {
                Some(key_of) => c.ids.iter().filter_map(|id| self.keys.row_of(key_of(id)?)).collect(),
                None => {
                    let wanted: HashSet<_> = c.ids.iter().map(String::as_bytes).collect();
                    self.living
                        .iter()
                        .filter(|row| wanted.contains(self.ids.get(*row)))
                        .collect()
                }
            },
            Some(Condition::Range(c)) => column(&c.attribute).map(|f| f.within(c, count)).unwrap_or_default(),
            Some(Condition::Exists(c)) => column(&c.attribute).map(Column::present).unwrap_or_default(),
            Some(Condition::Within(circle)) => places::rows(circle, column),
            Some(Condition::HasWords(c)) => column(&c.attribute)
                .map(|f| f.texts.containing(&c.text))
                .unwrap_or_default(),
            Some(Condition::BeginsWith(c)) if c.attribute == ID => self
                .living
                .iter()
                .filter(|row| self.ids.get(*row).starts_with(c.text.as_bytes()))
                .collect(),
            Some(Condition::BeginsWith(c)) => column(&c.attribute)
                .map(|f| f.texts.beginning_with(&c.text))
                .unwrap_or_default(),
            Some(Condition::AllOf(list)) => {
                let mut all = self.living.clone();
                for part in &list.filters {
                    if all.is_empty() {
                        break;
                    }
                    all &= self.rows(part, key_of);
                }
                all
            }
            Some(Condition::AnyOf(list)) => list
                .filters
                .iter()
                .fold(RoaringBitmap::new(), |any, part| any | self.rows(part, key_of)),
            Some(Condition::Not(part)) => &self.living - self.rows(part, key_of),
        }
    }

    /// Inserts a key before greater ones.
    fn open_gap(&mut self, key: u64, id: &str) {
        let mut keys = self.keys.all();
        let at = keys.partition_point(|&k| k < key);
        let new_rows: Vec<_> = (0..keys.len())
            .map(|row| Some((row + usize::from(row >= at)) as u32))
            .collect();
        keys.insert(at, key);
        self.renumber(keys, &new_rows, id);
    }

    /// Renumbers all rows, keeping their order; rows without a new number are dropped. A number that no row gets is for the image
    /// `new_id`.
    fn renumber(&mut self, keys: Vec<u64>, new_rows: &[Option<u32>], new_id: &str) {
        self.ids = self.ids.renumbered(new_rows, keys.len(), new_id.as_bytes());
        self.keys = keys.into_iter().collect();
        self.living = posting::renumbered(&self.living, new_rows);
        self.columns.retain(|_, column| column.renumber(new_rows));
        self.numbering += 1;
    }
}

/// The allocation of a hash table. Each place has a control byte, and one in eight stays empty.
fn table_bytes<K, V>(table: &HashMap<K, V>) -> usize {
    match table.capacity() {
        0 => 0,
        capacity => (capacity + 1).next_power_of_two() * (size_of::<(K, V)>() + 1) + 2 * ALLOCATION_BYTES,
    }
}
