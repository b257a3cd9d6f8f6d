//! The index of one attribute, with a separate structure for each type of value.
//!
//! A *row* is the dense number that identifies a record within the index.

use std::cmp::Ordering;

use omma_proto::v1::attribute_value::Kind;
use omma_proto::v1::{AttributeValue, RangeCondition};
use roaring::RoaringBitmap;

use super::bounds::{Bounds, Float, Scalar, Time};
use super::doc_values::LazyDocValues;
use super::number_lists::NumberLists;
use super::posting::PostingList;
use super::sorted_values::SortedValues;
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
    /// The number of values that were removed since the column was built or shrunk.
    removed_count: u64,
}

impl Column {
    pub(super) fn insert(&mut self, row: u32, value: &AttributeValue) {
        self.present.insert(row);
        self.doc_values.insert(row, value);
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
        self.false_rows.remove_all(rows);
        self.true_rows.remove_all(rows);
        self.texts.map_rows(|row| (!rows.contains(row)).then_some(row));
        self.integers.remove_all(rows);
        self.floats.remove_all(rows);
        self.number_lists
            .members
            .map_rows(|row| (!rows.contains(row)).then_some(row));
        self.times.remove_all(rows);
        self.present.remove_all(rows);
    }

    pub(super) fn present_rows(&self) -> RoaringBitmap {
        self.present.to_bitmap()
    }

    /// Returns the rows whose value equals `value`. `row_count` must be greater than every row.
    pub(super) fn equal_to(&self, value: &AttributeValue, row_count: usize) -> RoaringBitmap {
        match &value.kind {
            Some(Kind::StringValue(text)) => self.texts.rows_equal_to(text),
            Some(Kind::BoolValue(false)) => self.false_rows.to_bitmap(),
            Some(Kind::BoolValue(true)) => self.true_rows.to_bitmap(),
            _ => Scalar::from_value(value)
                .map(|scalar| self.in_bounds(&Bounds::equal_to(scalar), row_count))
                .unwrap_or_default(),
        }
    }

    /// Returns the rows whose value is in `range`. `row_count` must be greater than every row.
    pub(super) fn in_range(&self, range: &RangeCondition, row_count: usize) -> RoaringBitmap {
        Bounds::from_condition(range)
            .map(|bounds| self.in_bounds(&bounds, row_count))
            .unwrap_or_default()
    }

    fn in_bounds(&self, bounds: &Bounds, row_count: usize) -> RoaringBitmap {
        // Numbers and timestamps are not comparable with each other. Values of the wrong type are treated as above the
        // range, so that none of them match.
        let compare = |value: Scalar| bounds.compare(value).unwrap_or(Ordering::Greater);
        self.integers
            .in_range(row_count, |integer| compare(Scalar::Integer(integer)))
            | self.floats.in_range(row_count, |float| compare(Scalar::Float(float)))
            | self.number_lists.in_range(|float| compare(Scalar::Float(float)))
            | self.times.in_range(row_count, |time| compare(Scalar::Time(time)))
    }

    /// Replaces each row with `row_map[row]`, and drops the rows without a mapping.
    pub(super) fn renumber(&mut self, row_map: &[Option<u32>]) {
        self.doc_values.invalidate();
        self.false_rows.renumber(row_map);
        self.true_rows.renumber(row_map);
        self.texts.map_rows(|row| *row_map.get(row as usize)?);
        self.integers.renumber(row_map);
        self.floats.renumber(row_map);
        self.number_lists.members.map_rows(|row| *row_map.get(row as usize)?);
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
            + self.number_lists.members.memory_bytes()
            + self.times.memory_bytes()
            + self.doc_values.memory_bytes()
    }
}
