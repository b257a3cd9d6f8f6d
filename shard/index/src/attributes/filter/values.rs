//! Evaluates a condition on the values of one attribute: an equality, a list of values, a range or a prefix.

use std::collections::HashSet;

use omma_common::attribute_keys::value_key;
use omma_proto::v1::AttributeValue;
use omma_proto::v1::attribute_value::Kind;
use omma_proto::v1::filter::Condition;
use roaring::{MultiOps, RoaringBitmap};

use crate::attributes::bounds::{Bounds, Scalar};
use crate::attributes::column::{Column, ValueRange};
use crate::attributes::cost::{self, Cost, Estimate};
use crate::attributes::dictionary::{Rows, union_within};
use crate::attributes::matches::value_matches;
use crate::attributes::posting::PostingList;
use crate::attributes::row_values::RowValues;
use crate::attributes::{AttributeIndex, RecordStore, row_sets};

/// The cost of comparing a row's value with one value of the condition.
const COMPARISON: Cost = 5.0;

/// A condition, and the parts of a column that satisfy it. Its rows are the union of these parts.
pub(super) struct ValueClause<'a> {
    attribute: &'a str,
    column: &'a Column,
    condition: &'a Condition,
    strings: Vec<Rows<'a>>,
    flags: Vec<&'a PostingList>,
    ranges: Vec<ValueRange>,
    prefix: Option<(&'a str, Estimate)>,
}

impl<'a> ValueClause<'a> {
    /// Locates the matches of `condition`, without visiting them.
    pub(super) fn new(attribute: &'a str, column: &'a Column, condition: &'a Condition, row_count: usize) -> Self {
        let mut clause = Self {
            attribute,
            column,
            condition,
            strings: Vec::new(),
            flags: Vec::new(),
            ranges: Vec::new(),
            prefix: None,
        };
        match condition {
            Condition::Equals(equals) => equals.value.iter().for_each(|value| clause.add_value(value, row_count)),
            Condition::In(list) => {
                // Duplicates are skipped, so that listing a frequent value thousands of times costs no more than once.
                let mut seen = HashSet::new();
                for value in list.values.iter().filter(|value| seen.insert(value_key(value))) {
                    clause.add_value(value, row_count);
                }
            }
            Condition::Range(range) => clause.add_range(Bounds::from_condition(range), row_count),
            Condition::BeginsWith(prefix) => {
                clause.prefix = Some((&prefix.text, column.texts.estimate_prefix(&prefix.text)));
            }
            _ => {}
        }
        clause
    }

    fn add_value(&mut self, value: &AttributeValue, row_count: usize) {
        match &value.kind {
            Some(Kind::StringValue(text)) => self.strings.extend(self.column.texts.posting(text)),
            Some(Kind::BoolValue(false)) => self.flags.push(&self.column.false_rows),
            Some(Kind::BoolValue(true)) => self.flags.push(&self.column.true_rows),
            _ => self.add_range(Scalar::from_value(value).map(Bounds::equal_to), row_count),
        }
    }

    fn add_range(&mut self, bounds: Option<Bounds>, row_count: usize) {
        self.ranges
            .extend(bounds.map(|bounds| self.column.locate(bounds, row_count)));
    }

    /// Estimates the matches in the whole column, and the cost of finding those in `scope` there.
    pub(super) fn estimate(&self, scope: Option<&RoaringBitmap>) -> Estimate {
        let probe_cost = scope.map_or(Cost::INFINITY, |scope| scope.len() as f64 * cost::PROBE);
        let flags = self.flags.iter().map(|rows| row_sets::estimate(&rows.as_bitmap()));
        let postings = self.strings.iter().map(|rows| rows.estimate()).chain(flags);
        postings
            .map(|posting| Estimate {
                cost: posting.cost.min(probe_cost),
                ..posting
            })
            .chain(self.ranges.iter().map(|range| range.estimate))
            .chain(self.prefix.map(|(_, estimate)| estimate))
            .sum()
    }

    /// Returns the rows in `scope` that match.
    pub(super) fn evaluate(
        &self,
        index: &AttributeIndex,
        records: Option<&dyn RecordStore>,
        scope: &RoaringBitmap,
    ) -> RoaringBitmap {
        let comparison_count = match self.condition {
            Condition::In(list) => list.values.len(),
            _ => 1,
        };
        let values = RowValues {
            index,
            records,
            attribute: self.attribute,
            column: self.column,
            rows: scope,
            cost_per_value: comparison_count as f64 * COMPARISON,
        };
        if !values.is_cheaper_than(self.estimate(Some(scope)).cost) {
            return self.read_column(index.keys.len(), scope);
        }

        let mut rows = Vec::new();
        values.for_each(|row, value| {
            if value_matches(self.condition, &value) {
                rows.push(row);
            }
        });
        rows.into_iter().collect()
    }

    fn read_column(&self, row_count: usize, scope: &RoaringBitmap) -> RoaringBitmap {
        let prefixed = self.prefix.iter();
        let prefixed = prefixed.flat_map(|(prefix, _)| self.column.texts.postings_with_prefix(prefix));
        let strings = union_within(self.strings.iter().copied().chain(prefixed), scope);
        let ranges = self.ranges.iter().map(|range| self.column.rows_in(range, row_count));
        let flags = self.flags.iter();
        let flags = flags.map(|rows| row_sets::intersection(&rows.as_bitmap(), scope));

        flags
            .chain([strings, row_sets::restrict(ranges.union(), scope)])
            .union()
    }
}
