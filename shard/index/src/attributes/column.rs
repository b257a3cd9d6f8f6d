//! The values of one attribute, with their rows.

use std::cmp::Ordering;

use omma_proto::v1::attribute_value::Kind;
use omma_proto::v1::{AttributeValue, RangeCondition};
use roaring::RoaringBitmap;

use super::bounds::{Bounds, Float, Scalar, Time};
use super::ordered::Ordered;
use super::posting::Posting;
use super::texts::Texts;

/// All values of one attribute.
#[derive(Clone, Default)]
pub(super) struct Column {
    /// Rows that have the attribute, of any type.
    pub(super) present: Posting,
    pub(super) falses: Posting,
    pub(super) trues: Posting,
    pub(super) texts: Texts,
    pub(super) integers: Ordered<i64>,
    pub(super) floats: Ordered<Float>,
    pub(super) times: Ordered<Time>,
}

impl Column {
    pub(super) fn insert(&mut self, row: u32, value: &AttributeValue) {
        self.present.insert(row);
        match &value.kind {
            None => {}
            Some(Kind::StringValue(_) | Kind::StringListValue(_)) => self.texts.insert(row, value),
            Some(Kind::BoolValue(false)) => self.falses.insert(row),
            Some(Kind::BoolValue(true)) => self.trues.insert(row),
            Some(Kind::IntegerValue(n)) => self.integers.insert(*n, row),
            Some(Kind::FloatValue(x)) => self.floats.insert(Float(*x), row),
            Some(Kind::TimestampValue(t)) => self.times.insert((t.seconds, t.nanos), row),
        }
    }

    /// Undoes [`Column::insert`]. A row without this value may lose some of its words, or another number or time.
    pub(super) fn remove(&mut self, row: u32, value: &AttributeValue) {
        self.present.remove(row);
        match &value.kind {
            None => {}
            Some(Kind::StringValue(_) | Kind::StringListValue(_)) => self.texts.remove(row, value),
            Some(Kind::BoolValue(false)) => drop(self.falses.remove(row)),
            Some(Kind::BoolValue(true)) => drop(self.trues.remove(row)),
            Some(Kind::IntegerValue(n)) => self.integers.remove(*n, row),
            Some(Kind::FloatValue(x)) => self.floats.remove(Float(*x), row),
            Some(Kind::TimestampValue(t)) => self.times.remove((t.seconds, t.nanos), row),
        }
    }

    /// Removes the values of `rows`, whatever they are. Visits all values. Returns `false` if no row is left.
    pub(super) fn remove_all(&mut self, rows: &RoaringBitmap) -> bool {
        self.falses.remove_all(rows);
        self.trues.remove_all(rows);
        self.texts.map_rows(|row| Some(row).filter(|row| !rows.contains(*row)));
        self.integers.remove_all(rows);
        self.floats.remove_all(rows);
        self.times.remove_all(rows);
        self.present.remove_all(rows)
    }

    pub(super) fn present(&self) -> RoaringBitmap {
        self.present.to_rows()
    }

    /// The rows with an equal value. `rows`: greater than any row, also below.
    pub(super) fn equal_to(&self, value: &AttributeValue, rows: usize) -> RoaringBitmap {
        match &value.kind {
            Some(Kind::StringValue(text)) => self.texts.equal_to(text),
            Some(Kind::BoolValue(false)) => self.falses.to_rows(),
            Some(Kind::BoolValue(true)) => self.trues.to_rows(),
            _ => Scalar::of(value)
                .map(|s| self.between(&Bounds::equal_to(s), rows))
                .unwrap_or_default(),
        }
    }

    pub(super) fn within(&self, range: &RangeCondition, rows: usize) -> RoaringBitmap {
        Bounds::of(range)
            .map(|bounds| self.between(&bounds, rows))
            .unwrap_or_default()
    }

    fn between(&self, bounds: &Bounds, rows: usize) -> RoaringBitmap {
        // Values that cannot be compared are outside.
        let compare = |value: Scalar| bounds.compare(value).unwrap_or(Ordering::Greater);
        self.integers.within(rows, |n| compare(Scalar::Integer(n)))
            | self.floats.within(rows, |x| compare(Scalar::Float(x)))
            | self.times.within(rows, |t| compare(Scalar::Time(t)))
    }

    /// Applies [`super::posting::renumbered`]; returns `false` if no row is left.
    pub(super) fn renumber(&mut self, new_rows: &[Option<u32>]) -> bool {
        self.falses.renumber(new_rows);
        self.trues.renumber(new_rows);
        self.texts.map_rows(|row| *new_rows.get(row as usize)?);
        self.integers.renumber(new_rows);
        self.floats.renumber(new_rows);
        self.times.renumber(new_rows);
        self.present.renumber(new_rows)
    }

    /// Allocated bytes.
    pub(super) fn memory_bytes(&self) -> usize {
        let sets = [&self.present, &self.falses, &self.trues].into_iter();
        self.texts.memory_bytes()
            + sets.map(Posting::memory_bytes).sum::<usize>()
            + self.integers.memory_bytes()
            + self.floats.memory_bytes()
            + self.times.memory_bytes()
    }
}
