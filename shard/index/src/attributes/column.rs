//! The index of one attribute, with a separate structure for each type of value.
//!
//! A *row* is the dense number that identifies a record within the index.

use std::cmp::Ordering;
use std::sync::OnceLock;

use omma_proto::v1::AttributeValue;
use omma_proto::v1::attribute_value::Kind;
use roaring::RoaringBitmap;

use super::bounds::{Bounds, Float, Scalar, Time};
use super::cost::Estimate;
use super::dictionary::{Extent, union};
use super::doc_values::LazyDocValues;
use super::number_lists::NumberLists;
use super::posting::PostingList;
use super::sorted_values::{SortedValues, Span};
use super::texts::TextIndex;

/// Maps the values of one attribute to their rows. Different records may have values of different types.
#[derive(Clone, Default)]
pub(super) struct Column {
    /// Rows that have the attribute, of any type.
    pub(super) present: PostingList,
    pub(super) false_rows: PostingList,
    pub(super) true_rows: PostingList,
    pub(super) texts: TextIndex,
    pub(super) integers: SortedValues<i64>,
    pub(super) floats: SortedValues<Float>,
    pub(super) number_lists: NumberLists,
    pub(super) times: SortedValues<Time>,
    pub(super) doc_values: LazyDocValues,
    /// The rows whose value is an empty list. It is computed when a sorted page first needs it.
    empty_rows: OnceLock<RoaringBitmap>,
    /// The number of values that were removed since the column was built or shrunk.
    removed_count: u64,
}

/// The places in a column that hold the values within some bounds.
pub(super) struct ValueRange {
    bounds: Bounds,
    integers: Span,
    floats: Span,
    times: Span,
    pub(super) estimate: Estimate,
}

impl Column {
    pub(super) fn insert(&mut self, row: u32, value: &AttributeValue) {
        self.present.insert(row);
        self.doc_values.insert(row, value);
        if let Some(rows) = self.empty_rows.get_mut().filter(|_| has_no_members(value)) {
            rows.insert(row);
        }
        match &value.kind {
            None => {}
            Some(Kind::StringValue(_) | Kind::StringListValue(_)) => self.texts.insert(row, value),
            Some(Kind::BoolValue(false)) => self.false_rows.insert(row),
            Some(Kind::BoolValue(true)) => self.true_rows.insert(row),
            Some(Kind::IntegerValue(n)) => self.integers.insert(*n, row),
            Some(Kind::FloatValue(x)) => self.floats.insert(Float(*x), row),
            Some(Kind::NumberListValue(list)) => self.number_lists.insert(row, &list.values),
            Some(Kind::TimestampValue(t)) => self.times.insert((t.seconds, t.nanos), row),
        }
    }

    /// Undoes [`Column::insert`].
    ///
    /// `value` must be the value that was inserted for the row. This is not checked, and a different value corrupts the
    /// row's entries.
    pub(super) fn remove(&mut self, row: u32, value: &AttributeValue) {
        self.removed_count += 1;
        self.present.remove(row);
        self.doc_values.remove(row);
        if let Some(rows) = self.empty_rows.get_mut() {
            rows.remove(row);
        }
        match &value.kind {
            None => {}
            Some(Kind::StringValue(_) | Kind::StringListValue(_)) => self.texts.remove(row, value),
            Some(Kind::BoolValue(false)) => self.false_rows.remove(row),
            Some(Kind::BoolValue(true)) => self.true_rows.remove(row),
            Some(Kind::IntegerValue(n)) => self.integers.remove(*n, row),
            Some(Kind::FloatValue(x)) => self.floats.remove(Float(*x), row),
            Some(Kind::NumberListValue(list)) => self.number_lists.remove(row, &list.values),
            Some(Kind::TimestampValue(t)) => self.times.remove((t.seconds, t.nanos), row),
        }
    }

    /// Whether the column has lost at least as many values as it holds. Copying it then costs a constant amount of work
    /// for each removal.
    pub(super) fn has_turned_over(&self) -> bool {
        self.removed_count >= self.present.len()
    }

    /// Returns a copy without the memory that removed values have left allocated.
    pub(super) fn shrunk(&mut self) -> Self {
        self.integers.apply_tombstones();
        self.floats.apply_tombstones();
        self.times.apply_tombstones();
        self.removed_count = 0;
        // A clone has no spare capacity.
        self.clone()
    }

    /// Removes all values of `rows` by scanning the whole column.
    pub(super) fn remove_all(&mut self, rows: &RoaringBitmap) {
        self.doc_values.invalidate();
        self.empty_rows.take();
        self.false_rows.remove_all(rows);
        self.true_rows.remove_all(rows);
        self.texts.map_rows(|row| (!rows.contains(row)).then_some(row));
        self.integers.remove_all(rows);
        self.floats.remove_all(rows);
        self.number_lists.map_rows(|row| (!rows.contains(row)).then_some(row));
        self.times.remove_all(rows);
        self.present.remove_all(rows);
    }

    /// Finds the values within `bounds`, without visiting them. `row_count` must be greater than every row.
    pub(super) fn locate(&self, bounds: Bounds, row_count: usize) -> ValueRange {
        let integers = self.integers.locate(|n| compare(&bounds, Scalar::Integer(n)));
        let floats = self.floats.locate(|x| compare(&bounds, Scalar::Float(x)));
        let times = self.times.locate(|time| compare(&bounds, Scalar::Time(time)));
        let members = self.number_lists.estimate_range(|x| compare(&bounds, Scalar::Float(x)));
        let singles = Estimate::of_slice(integers.len() + floats.len() + times.len(), row_count);
        ValueRange {
            bounds,
            integers,
            floats,
            times,
            estimate: [singles, members].into_iter().sum(),
        }
    }

    /// Returns the rows with a value in `range`. `row_count` must be greater than every row.
    pub(super) fn rows_in(&self, range: &ValueRange, row_count: usize) -> RoaringBitmap {
        self.integers.rows_in(&range.integers, row_count)
            | self.floats.rows_in(&range.floats, row_count)
            | self.number_lists.in_range(|x| compare(&range.bounds, Scalar::Float(x)))
            | self.times.rows_in(&range.times, row_count)
    }

    /// Returns the rows that have the attribute, but no indexed value. `row_count` must be greater than every row.
    pub(super) fn rows_with_empty_lists(&self, row_count: usize) -> &RoaringBitmap {
        self.empty_rows.get_or_init(|| {
            &*self.present.as_bitmap()
                - self.integers.all_rows(row_count)
                - self.floats.all_rows(row_count)
                - self.times.all_rows(row_count)
                - self.number_lists.all_rows()
                - union(self.texts.strings.iter().map(|(_, rows)| rows))
                - &*self.false_rows.as_bitmap()
                - &*self.true_rows.as_bitmap()
        })
    }

    /// Estimates the dictionaries of strings and of list members.
    pub(super) fn dictionary_extents(&self) -> [Extent; 2] {
        [&self.texts.strings, &self.number_lists.members].map(|dictionary| dictionary.extent(|_| Ordering::Equal))
    }

    /// Estimates the mean number of members of a value. It is at least 1.
    pub(super) fn mean_member_count(&self) -> f64 {
        let members: f64 = self
            .dictionary_extents()
            .iter()
            .map(|extent| extent.postings.rows)
            .sum();
        (members / self.present.len().max(1) as f64).max(1.0)
    }

    /// Replaces each row with `row_map[row]`, and drops the rows without a mapping.
    pub(super) fn renumber(&mut self, row_map: &[Option<u32>]) {
        self.doc_values.invalidate();
        self.empty_rows.take();
        self.false_rows.renumber(row_map);
        self.true_rows.renumber(row_map);
        self.texts.map_rows(|row| *row_map.get(row as usize)?);
        self.integers.renumber(row_map);
        self.floats.renumber(row_map);
        self.number_lists.map_rows(|row| *row_map.get(row as usize)?);
        self.times.renumber(row_map);
        self.present.renumber(row_map);
    }

    /// Estimates the allocated memory.
    pub(super) fn memory_bytes(&self) -> usize {
        let postings = [&self.present, &self.false_rows, &self.true_rows].into_iter();
        self.texts.memory_bytes()
            + postings.map(PostingList::memory_bytes).sum::<usize>()
            + self.integers.memory_bytes()
            + self.floats.memory_bytes()
            + self.number_lists.memory_bytes()
            + self.times.memory_bytes()
            + self.doc_values.memory_bytes()
            + self.empty_rows.get().map_or(0, RoaringBitmap::serialized_size)
    }
}

/// Compares `value` with `bounds`. Numbers and timestamps are not comparable with each other. Values of the wrong type
/// are treated as above the range, so that none of them match.
fn compare(bounds: &Bounds, value: Scalar) -> Ordering {
    bounds.compare(value).unwrap_or(Ordering::Greater)
}

fn has_no_members(value: &AttributeValue) -> bool {
    match &value.kind {
        None => true,
        Some(Kind::StringListValue(list)) => list.values.is_empty(),
        Some(Kind::NumberListValue(list)) => list.values.is_empty(),
        Some(_) => false,
    }
}
