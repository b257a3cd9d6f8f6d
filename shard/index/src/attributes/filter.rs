//! Evaluates filters, at a cost that follows their most selective clause.
//!
//! A filter is first compiled into a [`Plan`], which has an estimate for each clause. Each clause is then evaluated
//! within a *scope*: the rows that are still in question. The clauses of an `and` run in ascending order of cost, and
//! the result of one is the scope of the next. In a small scope, a clause tests the rows one by one instead of reading
//! its column, like Lucene's `IndexOrDocValuesQuery`.

mod values;

use std::borrow::Cow;
use std::collections::HashSet;
use std::ops::Range;

use omma_common::attribute_keys::ID_ATTRIBUTE;
use omma_proto::v1::filter::Condition;
use omma_proto::v1::{Filter, WithinCondition};
use omma_text::required_words;
use roaring::{MultiOps, RoaringBitmap};

use self::values::ValueClause;
use super::column::Column;
use super::cost::{self, Estimate};
use super::dictionary::{Rows, union_within};
use super::id_order::{IdOrder, Position};
use super::ids::first_segment;
use super::keywords::{RequiredWord, WordIndex};
use super::{AttributeIndex, RecordStore, Selection, geo, row_sets};

/// An ID prefix is narrow if finding its rows costs at most this many nanoseconds for each row of the index.
const MAX_NARROW_PREFIX_COST: f64 = 0.125;

impl AttributeIndex {
    /// Returns the records that match `filter`.
    pub fn select(&self, filter: &Filter) -> Selection {
        self.select_within(filter, None, None)
    }

    /// Returns the records in `scope`, or else among all, that match `filter`. Without `records`, a list of IDs needs a
    /// scan of the scope.
    ///
    /// `scope` may be older than the index. Records that have been removed since then may be left out.
    pub fn select_within(
        &self,
        filter: &Filter,
        scope: Option<&Selection>,
        records: Option<&dyn RecordStore>,
    ) -> Selection {
        let planner = Planner { index: self, records };
        self.to_selection(planner.evaluate(&planner.plan(filter), &self.scope_rows(scope)))
    }

    /// Returns the records whose IDs begin with `prefix`, or `None` if they are so many that a read is faster if it
    /// tests the IDs that it comes across.
    pub fn select_narrow_id_prefix(&self, prefix: &str) -> Option<Selection> {
        if prefix.is_empty() {
            return None;
        }
        let planner = Planner {
            index: self,
            records: None,
        };
        let plan = planner.plan_id_prefix(prefix);
        let max_cost = cost::MIN_SAVING.max(self.keys.len() as f64 * MAX_NARROW_PREFIX_COST);
        (plan.estimate.cost <= max_cost).then(|| self.to_selection(planner.evaluate(&plan, &self.live_rows)))
    }
}

/// A compiled filter.
struct Plan<'a> {
    clause: Clause<'a>,
    estimate: Estimate,
}

enum Clause<'a> {
    /// Rows that are already known.
    Bitmap(Cow<'a, RoaringBitmap>),
    Posting(Rows<'a>),
    Values(ValueClause<'a>),
    Words(&'a WordIndex, Vec<RequiredWord>),
    Circle(&'a WithinCondition),
    Ids(&'a [String]),
    /// An ID prefix, with its rows in [`IdOrder::Ascending`] if they have been located.
    IdPrefix(&'a str, Option<Range<Position>>),
    /// The plans are in ascending order of cost.
    AllOf(Vec<Plan<'a>>),
    AnyOf(Vec<Plan<'a>>),
    Not(Box<Plan<'a>>),
}

impl<'a> Plan<'a> {
    fn from_bitmap(rows: Cow<'a, RoaringBitmap>) -> Self {
        Self {
            estimate: row_sets::estimate(&rows),
            clause: Clause::Bitmap(rows),
        }
    }

    fn nothing() -> Self {
        Self::from_bitmap(Cow::default())
    }

    /// Combines `plans`, which must not be empty.
    fn all_of(plans: impl IntoIterator<Item = Self>) -> Self {
        let mut clauses = Vec::new();
        for plan in plans {
            match plan.clause {
                Clause::AllOf(nested) => clauses.extend(nested),
                _ => clauses.push(plan),
            }
        }
        clauses.sort_by(|a, b| a.estimate.cost.total_cmp(&b.estimate.cost));

        let estimates = clauses.iter().map(|plan| plan.estimate);
        let estimate = estimates.reduce(|earlier, next| Estimate {
            rows: earlier.rows.min(next.rows),
            cost: earlier.cost + next.cost.min(earlier.rows * cost::DOC_VALUE),
        });
        Self {
            estimate: estimate.unwrap_or_default(),
            clause: Clause::AllOf(clauses),
        }
    }
}

#[derive(Clone, Copy)]
struct Planner<'a> {
    index: &'a AttributeIndex,
    records: Option<&'a dyn RecordStore>,
}

impl<'a> Planner<'a> {
    fn plan(self, filter: &'a Filter) -> Plan<'a> {
        let everything = || Plan::from_bitmap(Cow::Borrowed(&self.index.live_rows));
        let Some(condition) = &filter.condition else {
            return everything();
        };
        match condition {
            // `Text` is an unparsed filter expression. It does not occur here, because the coordinator parses it into
            // other conditions before it sends the filter to a shard.
            Condition::Text(_) => Plan::nothing(),
            Condition::Equals(equals) => self.plan_column(&equals.attribute, ColumnTest::Values(condition)),
            Condition::In(list) => self.plan_column(&list.attribute, ColumnTest::Values(condition)),
            Condition::Range(range) => self.plan_column(&range.attribute, ColumnTest::Values(condition)),
            Condition::BeginsWith(prefix) if prefix.attribute == ID_ATTRIBUTE => self.plan_id_prefix(&prefix.text),
            Condition::BeginsWith(prefix) => self.plan_column(&prefix.attribute, ColumnTest::Values(condition)),
            Condition::Exists(exists) => self.plan_column(&exists.attribute, ColumnTest::Exists),
            Condition::HasWords(words) => self.plan_column(&words.attribute, ColumnTest::Words(&words.text)),
            Condition::Within(circle) => self.plan_circle(circle),
            Condition::Ids(list) => Plan {
                clause: Clause::Ids(&list.ids),
                estimate: Estimate {
                    rows: list.ids.len() as f64,
                    cost: match self.records {
                        Some(_) => list.ids.len() as f64 * cost::STORED_RECORD,
                        None => self.id_scan().cost,
                    },
                },
            },
            Condition::AllOf(list) if list.filters.is_empty() => everything(),
            Condition::AllOf(list) => Plan::all_of(list.filters.iter().map(|clause| self.plan(clause))),
            Condition::AnyOf(list) => {
                let plans: Vec<_> = list.filters.iter().map(|clause| self.plan(clause)).collect();
                Plan {
                    estimate: plans.iter().map(|plan| plan.estimate).sum(),
                    clause: Clause::AnyOf(plans),
                }
            }
            Condition::Not(clause) => {
                let negated = self.plan(clause);
                Plan {
                    estimate: Estimate {
                        rows: (self.index.keys.len() as f64 - negated.estimate.rows).max(0.0),
                        cost: negated.estimate.cost + everything().estimate.cost,
                    },
                    clause: Clause::Not(Box::new(negated)),
                }
            }
        }
    }

    /// Plans a test of one attribute. An unknown attribute matches no rows.
    fn plan_column(self, attribute: &'a str, test: ColumnTest<'a>) -> Plan<'a> {
        let row_count = self.index.keys.len();
        match self.index.columns.get(attribute) {
            None => Plan::nothing(),
            Some(Cow::Borrowed(column)) => test.plan(attribute, column, row_count),
            // A packed column is small, and only exists while it is being used.
            Some(Cow::Owned(column)) => {
                let rows = self.evaluate(&test.plan(attribute, &column, row_count), &self.index.live_rows);
                Plan::from_bitmap(Cow::Owned(rows))
            }
        }
    }

    fn plan_circle(self, circle: &'a WithinCondition) -> Plan<'a> {
        let candidates = self.plan(&geo::bounding_box(circle)).estimate;
        Plan {
            clause: Clause::Circle(circle),
            estimate: Estimate {
                cost: candidates.cost + 2.0 * candidates.rows * cost::DOC_VALUE,
                ..candidates
            },
        }
    }

    /// Plans an ID prefix. A namespace or a top-level folder has a posting list, and other prefixes need sorted IDs
    /// unless few rows are in question.
    fn plan_id_prefix(self, prefix: &'a str) -> Plan<'a> {
        let scan = Plan {
            clause: Clause::IdPrefix(prefix, None),
            estimate: self.id_scan(),
        };
        if let Some(segment) = first_segment(prefix) {
            let in_segment = self.plan_column(ID_ATTRIBUTE, ColumnTest::Segment(segment));
            if segment == prefix {
                return in_segment;
            }
            if in_segment.estimate.rows * cost::ID <= cost::MIN_SAVING {
                return Plan::all_of([in_segment, scan]);
            }
        } else if scan.estimate.cost <= cost::MIN_SAVING {
            return scan;
        }

        let sorted_rows = self.index.sorted_rows(IdOrder::Ascending);
        let range = sorted_rows.prefix_range(&self.index.ids, prefix.as_bytes());
        let len = sorted_rows.estimate_len(range.clone()) as f64;
        Plan {
            clause: Clause::IdPrefix(prefix, Some(range)),
            estimate: Estimate {
                rows: len,
                cost: len * cost::PROBE,
            },
        }
    }

    fn id_scan(self) -> Estimate {
        let rows = self.index.keys.len() as f64;
        Estimate {
            rows,
            cost: rows * cost::ID,
        }
    }

    /// Returns the rows in `scope` that match.
    fn evaluate(self, plan: &Plan<'_>, scope: &RoaringBitmap) -> RoaringBitmap {
        if scope.is_empty() {
            return RoaringBitmap::new();
        }
        let index = self.index;
        let is_id_scan_slower = || scope.len() as f64 * cost::ID > plan.estimate.cost;
        match &plan.clause {
            Clause::Bitmap(rows) => row_sets::intersection(rows, scope),
            Clause::Posting(rows) => union_within([*rows], scope),
            Clause::Values(clause) => clause.evaluate(index, self.records, scope),
            Clause::Words(words, required) => words.rows_with_all_words(required, scope),
            Clause::Circle(circle) => {
                let candidates = self.evaluate(&self.plan(&geo::bounding_box(circle)), scope);
                index.rows_in_circle(circle, &candidates)
            }
            Clause::Ids(ids) => match self.records {
                Some(records) if is_id_scan_slower() => {
                    let rows = ids.iter().filter_map(|id| index.keys.row_of(records.key_of(id)?));
                    rows.filter(|row| scope.contains(*row)).collect()
                }
                _ => {
                    let ids: HashSet<&[u8]> = ids.iter().map(String::as_bytes).collect();
                    row_sets::filter(scope, |row| ids.contains(index.ids.get(row)))
                }
            },
            Clause::IdPrefix(_, Some(range)) if is_id_scan_slower() => {
                let rows = index.sorted_rows(IdOrder::Ascending).iter(range.clone());
                let rows = row_sets::collect(index.keys.len(), plan.estimate.rows as usize, rows);
                row_sets::restrict(rows, scope)
            }
            Clause::IdPrefix(prefix, _) => {
                row_sets::filter(scope, |row| index.ids.get(row).starts_with(prefix.as_bytes()))
            }
            Clause::AllOf(plans) => {
                let mut rows = Cow::Borrowed(scope);
                for plan in plans {
                    rows = Cow::Owned(self.evaluate(plan, &rows));
                }
                rows.into_owned()
            }
            Clause::AnyOf(plans) => plans.iter().map(|plan| self.evaluate(plan, scope)).union(),
            Clause::Not(plan) => scope - self.evaluate(plan, scope),
        }
    }
}

/// A condition that needs only one column.
#[derive(Clone, Copy)]
enum ColumnTest<'a> {
    Exists,
    Values(&'a Condition),
    Words(&'a str),
    /// The [`first_segment`] of the image ID.
    Segment(&'a str),
}

impl<'a> ColumnTest<'a> {
    fn plan(self, attribute: &'a str, column: &'a Column, row_count: usize) -> Plan<'a> {
        match self {
            Self::Exists => Plan::from_bitmap(column.present.as_bitmap()),
            Self::Values(condition) => {
                let clause = ValueClause::new(attribute, column, condition, row_count);
                Plan {
                    estimate: clause.estimate(None),
                    clause: Clause::Values(clause),
                }
            }
            Self::Words(text) => {
                let words = &column.texts.words;
                let mut required = required_words(text);
                // The rarest word comes first, so that the phrases of the others are verified in few rows.
                required.sort_by_cached_key(|word| words.max_rows_with(word));
                let rows = required.first().map_or(0, |word| words.max_rows_with(word));
                Plan {
                    estimate: Estimate::of_slice(rows as usize, row_count),
                    clause: Clause::Words(words, required),
                }
            }
            Self::Segment(segment) => column.texts.posting(segment).map_or_else(Plan::nothing, |rows| Plan {
                estimate: rows.estimate(),
                clause: Clause::Posting(rows),
            }),
        }
    }
}
