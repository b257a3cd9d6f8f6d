//! Doc values: the ID and the attribute values of a given record, for small reads, boosts, facets and sorting.
//!
//! A [`Column`] maps values to rows. Its doc values are the inverse mapping. Like fielddata in Elasticsearch, they are
//! built from the column when a read first needs them, so other attributes cost no memory. Writes then keep them up
//! to date. They are dropped when the rows are renumbered, and are not part of checkpoints.

mod table;

use std::sync::{Arc, OnceLock};

use omma_common::limits::MAX_PREFIX_BYTES;
use omma_proto::attributes::{boolean, float, integer, numbers, string, strings, timestamp};
use omma_proto::v1::AttributeValue;
use omma_proto::v1::attribute_value::Kind;
use prost::Message;
use prost_types::Timestamp;
use roaring::RoaringBitmap;

use self::table::Table;
use super::AttributeIndex;
use super::column::Column;
use super::ids::Ids;
use super::keys::Keys;
use crate::simd::int8::prefetch;

/// The maximum total length of the strings in one doc value. A column does not store longer strings in full.
const MAX_STRING_BYTES: usize = MAX_PREFIX_BYTES;
/// A column is sparse if less than `1 / SPARSE_DIVISOR` of all rows have a value.
const SPARSE_DIVISOR: u64 = 16;

/// The value of an attribute in one record.
#[derive(Debug, Clone, PartialEq)]
pub enum DocValue {
    /// The value in canonical form. Lists are sorted and have no duplicates, and a list of one string is replaced by
    /// that string. An absent attribute or an empty list has no kind.
    Known(AttributeValue),
    /// The caller must read the value from the stored record.
    Unknown,
}

impl DocValue {
    /// Decodes an entry of [`ColumnValues`].
    fn from_entry(entry: Option<&[u8]>) -> Self {
        match entry {
            None => Self::Known(AttributeValue::default()),
            Some([]) => Self::Unknown,
            Some(entry) => AttributeValue::decode(entry).map_or(Self::Unknown, Self::Known),
        }
    }
}

/// Records whose values are read together, which is several times faster than one at a time. A batch is only valid for
/// the doc values, boosts and keyword scores of the same index state.
pub struct RowBatch {
    /// `None` stands for an unknown key.
    pub(super) rows: Vec<Option<u32>>,
}

/// A snapshot of the IDs and some attributes of all records. It holds no lock, and later changes of the index do not
/// affect it.
pub struct DocValues {
    keys: Keys,
    ids: Ids,
    columns: Vec<(String, ColumnValues)>,
}

impl DocValues {
    /// Returns the image ID of a record, or `None` if the key is unknown.
    pub fn id(&self, key: u64) -> Option<&str> {
        str::from_utf8(self.ids.get(self.keys.row_of(key)?)).ok()
    }

    /// Looks up the records with these keys.
    pub fn batch(&self, keys: &[u64]) -> RowBatch {
        RowBatch {
            rows: self.keys.rows_of(keys),
        }
    }

    /// Returns the image ID of each record, or `None` if its key is unknown.
    pub fn ids(&self, batch: &RowBatch) -> Vec<Option<&str>> {
        let ids: Vec<_> = batch.rows.iter().map(|row| Some(self.ids.get((*row)?))).collect();
        for id in ids.iter().flatten() {
            prefetch(id);
        }
        ids.into_iter().map(|id| str::from_utf8(id?).ok()).collect()
    }

    /// Returns a record's value of `attribute`. It is unknown if its strings are too long, or if the snapshot does not
    /// cover the attribute.
    pub fn value(&self, key: u64, attribute: &str) -> DocValue {
        match (self.column(attribute), self.keys.row_of(key)) {
            (Some(column), Some(row)) => column.get(row),
            (Some(_), None) => DocValue::from_entry(None),
            (None, _) => DocValue::Unknown,
        }
    }

    /// Returns each record's [value](Self::value) of `attribute` as a Protobuf message, or `None` if it is unknown.
    pub fn encoded_values(&self, batch: &RowBatch, attribute: &str) -> Vec<Option<&[u8]>> {
        let Some(ColumnValues(table)) = self.column(attribute) else {
            return vec![None; batch.rows.len()];
        };
        let mut values = Vec::with_capacity(batch.rows.len());
        table.for_each(&batch.rows, |entry| {
            values.push(match entry {
                // A value without a kind is an empty message.
                None => Some([].as_slice()),
                Some([]) => None,
                Some(entry) => Some(entry),
            });
        });
        values
    }

    fn column(&self, attribute: &str) -> Option<&ColumnValues> {
        let (_, values) = self.columns.iter().find(|(name, _)| name == attribute)?;
        Some(values)
    }
}

impl AttributeIndex {
    /// Returns a snapshot of the IDs and of `attributes`. The first use of an attribute scans its column, and later
    /// uses take microseconds.
    pub fn doc_values<'a>(&self, attributes: impl IntoIterator<Item = &'a str>) -> DocValues {
        DocValues {
            keys: self.keys.clone(),
            ids: self.ids.clone(),
            columns: attributes
                .into_iter()
                .map(|name| (name.to_owned(), self.column_values(name)))
                .collect(),
        }
    }

    /// Returns a snapshot of the doc values of one attribute, and builds them if necessary.
    pub(super) fn column_values(&self, attribute: &str) -> ColumnValues {
        let Some(column) = self.columns.get(attribute) else {
            return ColumnValues::default();
        };
        column.doc_values(self.keys.len()).clone()
    }
}

impl Column {
    /// Returns the doc values, and builds them if necessary. `row_count` must be greater than every row.
    pub(super) fn doc_values(&self, row_count: usize) -> &ColumnValues {
        self.doc_values
            .0
            .get_or_init(|| ColumnValues::from_column(self, row_count))
    }
}

/// The doc values of a column, which ignore all writes until they have been built.
#[derive(Clone, Default)]
pub(super) struct LazyDocValues(OnceLock<ColumnValues>);

impl LazyDocValues {
    pub(super) fn insert(&mut self, row: u32, value: &AttributeValue) {
        if let Some(values) = self.0.get_mut() {
            values.insert(row, value.clone());
        }
    }

    pub(super) fn remove(&mut self, row: u32) {
        if let Some(ColumnValues(table)) = self.0.get_mut() {
            Arc::make_mut(table).remove(row);
        }
    }

    /// Drops the doc values. The next read that needs them builds them again.
    pub(super) fn invalidate(&mut self) {
        self.0.take();
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.0.get().map_or(0, |ColumnValues(table)| table.memory_bytes())
    }
}

/// The canonical value of each row, as a Protobuf message. A row without a value has no entry, and a value whose
/// strings are too long has an empty entry. Clones share their memory.
#[derive(Clone, Default)]
pub(super) struct ColumnValues(Arc<Table>);

impl ColumnValues {
    fn from_column(column: &Column, row_count: usize) -> Self {
        let mut values = Self::default();
        for (row, encoded) in uninvert(column, row_count) {
            if let Ok(value) = AttributeValue::decode(encoded.as_slice()) {
                values.insert(row, value);
            }
        }
        values
    }

    fn insert(&mut self, row: u32, value: AttributeValue) {
        let value = canonicalize(value);
        let string_bytes = match &value.kind {
            None => return,
            Some(Kind::StringValue(text)) => text.len(),
            Some(Kind::StringListValue(list)) => list.values.iter().map(String::len).sum(),
            Some(_) => 0,
        };

        let entry = if string_bytes > MAX_STRING_BYTES {
            Vec::new()
        } else {
            value.encode_to_vec()
        };
        Arc::make_mut(&mut self.0).insert(row, &entry);
    }

    pub(super) fn get(&self, row: u32) -> DocValue {
        DocValue::from_entry(self.0.get(row))
    }

    /// Whether the value of `row` is [`DocValue::Unknown`].
    pub(super) fn is_unknown(&self, row: u32) -> bool {
        self.0.get(row).is_some_and(<[u8]>::is_empty)
    }

    /// Calls `visit` with each of `rows` in ascending order, and its value.
    pub(super) fn for_each(&self, rows: &RoaringBitmap, mut visit: impl FnMut(u32, DocValue)) {
        let batch: Vec<_> = rows.iter().map(Some).collect();
        let mut rows = rows.iter();
        self.0.for_each(&batch, |entry| {
            if let Some(row) = rows.next() {
                visit(row, DocValue::from_entry(entry));
            }
        });
    }

    pub(super) fn map_batch<T>(&self, batch: &RowBatch, convert: impl Fn(DocValue) -> T) -> Vec<T> {
        let mut results = Vec::with_capacity(batch.rows.len());
        self.0
            .for_each(&batch.rows, |entry| results.push(convert(DocValue::from_entry(entry))));
        results
    }
}

/// Returns rows in ascending order with their encoded values, which are empty if a row has none. Values with more than
/// [`MAX_STRING_BYTES`] are incomplete, but still exceed that limit.
fn uninvert(column: &Column, row_count: usize) -> impl Iterator<Item = (u32, Vec<u8>)> + use<> {
    // The work for a rare attribute must not depend on the size of the index, because a packed column repeats it.
    let is_sparse = column.present.len() * SPARSE_DIVISOR < row_count as u64;
    let covered_rows: Vec<u32> = if is_sparse {
        column.present.as_bitmap().iter().collect()
    } else {
        (0..row_count as u32).collect()
    };
    let position = |row: u32| {
        if is_sparse {
            covered_rows.binary_search(&row).ok()
        } else {
            Some(row as usize)
        }
    };

    let mut encoded: Vec<Vec<u8>> = vec![Vec::new(); covered_rows.len()];
    // Protobuf decodes concatenated lists as one list, so members can be appended one at a time.
    let mut append = |row: u32, value: &AttributeValue| {
        if let (Some(kind), Some(position)) = (&value.kind, position(row)) {
            kind.encode(&mut encoded[position]);
        }
    };

    for (value, rows) in [(false, &column.false_rows), (true, &column.true_rows)] {
        for row in &*rows.as_bitmap() {
            append(row, &boolean(value));
        }
    }
    for (value, row) in column.integers.iter() {
        append(row, &integer(value));
    }
    for (value, row) in column.floats.iter() {
        append(row, &float(value.0));
    }
    for (value, rows) in column.number_lists.iter() {
        let member = numbers([value]);
        for row in rows.iter() {
            append(row, &member);
        }
    }
    for ((seconds, nanos), row) in column.times.iter() {
        append(row, &timestamp(Timestamp { seconds, nanos }));
    }

    let mut string_bytes = vec![0; covered_rows.len()];
    for (key, rows) in column.texts.strings.iter() {
        // Only the key of a string that is too long differs from the string.
        let member = strings([String::from_utf8_lossy(key)]);
        for row in rows.iter() {
            if let Some(position) = position(row)
                && string_bytes[position] <= MAX_STRING_BYTES
            {
                string_bytes[position] += key.len();
                append(row, &member);
            }
        }
    }
    covered_rows.into_iter().zip(encoded)
}

/// Removes the distinctions that a column does not preserve, so that a doc value is the same whether it was built from
/// the column or written later. See [`DocValue::Known`].
pub(super) fn canonicalize(value: AttributeValue) -> AttributeValue {
    match value.kind {
        // Adding 0.0 turns -0.0 into 0.0.
        Some(Kind::FloatValue(x)) => float(x + 0.0),
        Some(Kind::NumberListValue(list)) => {
            let mut members: Vec<f64> = list.values.into_iter().map(|x| x + 0.0).collect();
            members.sort_unstable_by(f64::total_cmp);
            members.dedup();
            if members.is_empty() {
                return AttributeValue::default();
            }
            numbers(members)
        }
        Some(Kind::StringListValue(list)) => {
            let mut members = list.values;
            members.sort_unstable();
            members.dedup();
            match members.len() {
                0 | 1 => members.pop().map(string).unwrap_or_default(),
                _ => strings(members),
            }
        }
        kind => AttributeValue { kind },
    }
}

#[cfg(test)]
mod tests;
