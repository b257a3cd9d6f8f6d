//! Reads the values of a few rows one by one, so that a small read does not have to walk a whole column.
//!
//! The values come from the doc values. Those omit long strings, which are read from the stored records instead.

use omma_proto::v1::AttributeValue;
use roaring::RoaringBitmap;

use super::AttributeIndex;
use super::column::Column;
use super::cost::{self, Cost};
use super::doc_values::{DocValue, canonicalize};

/// The records from which an index was built, in the same state as the index. With them, small reads are faster.
pub trait RecordStore {
    /// Returns the key of the record with an image ID.
    fn key_of(&self, id: &str) -> Option<u64>;

    /// Returns the value of an attribute in the record with a key.
    fn value(&self, key: u64, attribute: &str) -> Option<AttributeValue>;
}

/// The values that some rows have in one column.
#[derive(Clone, Copy)]
pub(super) struct RowValues<'a> {
    pub(super) index: &'a AttributeIndex,
    pub(super) records: Option<&'a dyn RecordStore>,
    pub(super) attribute: &'a str,
    pub(super) column: &'a Column,
    pub(super) rows: &'a RoaringBitmap,
    /// What the caller spends on each value.
    pub(super) cost_per_value: Cost,
}

impl RowValues<'_> {
    /// Returns a lower bound on [`Self::cost`], without building the doc values.
    pub(super) fn min_cost(self) -> Cost {
        cost::MIN_SAVING + self.rows.len() as f64 * (cost::DOC_VALUE + self.cost_per_value)
    }

    /// Returns the cost of [`Self::for_each`], which is infinite if it needs stored records that are not available.
    pub(super) fn cost(self) -> Cost {
        if self.column.texts.strings.is_empty() {
            return self.min_cost();
        }
        let doc_values = self.column.doc_values(self.index.keys.len());
        match self.rows.iter().filter(|row| doc_values.is_unknown(*row)).count() {
            0 => self.min_cost(),
            _ if self.records.is_none() => Cost::INFINITY,
            unknown_count => self.min_cost() + unknown_count as f64 * cost::STORED_RECORD,
        }
    }

    pub(super) fn is_cheaper_than(self, alternative: Cost) -> bool {
        self.min_cost() < alternative && self.cost() < alternative
    }

    /// Calls `visit` with each row in ascending order, and its value in the form of [`DocValue::Known`]. The
    /// [cost](Self::cost) must be finite.
    pub(super) fn for_each(self, mut visit: impl FnMut(u32, AttributeValue)) {
        let doc_values = self.column.doc_values(self.index.keys.len());
        doc_values.for_each(self.rows, |row, value| match value {
            DocValue::Known(value) => visit(row, value),
            DocValue::Unknown => {
                let key = self.index.keys.key(row);
                let stored = self.records.and_then(|records| records.value(key, self.attribute));
                visit(row, canonicalize(stored.unwrap_or_default()));
            }
        });
    }
}
