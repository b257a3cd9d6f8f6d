//! Finds a page by walking a column in sort order, from the end of the previous page until the page is full.
//!
//! The walk skips the rows that are not selected, and cannot know how many lie ahead. It therefore has a budget, and
//! gives up once reading the selected rows one by one would have been cheaper.

use std::ops::ControlFlow;

use omma_cluster::attribute_order::{Direction, LAST_SORT_VALUE, Sortable, string_prefix_sort_value};
use omma_common::limits::MAX_PREFIX_BYTES;
use roaring::RoaringBitmap;

use super::page_builder::{IdWalk, PageBuilder};
use super::{INSERTION_TIME_ATTRIBUTE, Order};
use crate::attributes::bounds::Float;
use crate::attributes::column::Column;
use crate::attributes::cost::{self, Cost};
use crate::attributes::dictionary::{Dictionary, Rows};
use crate::attributes::id_order::IdOrder;
use crate::attributes::number_lists::number_from_key;
use crate::attributes::row_sets;
use crate::attributes::sorted_values::{Run, SortedValues};
use crate::attributes::texts::digest_from_key;

/// Rows with the same sort value.
trait Ties {
    /// The cost of [`Ties::contains`].
    const LOOKUP_COST: Cost;

    fn len(&self) -> u64;

    fn contains(&self, row: u32) -> bool;

    /// The cost of [`Ties::for_each_in`].
    fn scan_cost(&self, selected: &RoaringBitmap) -> Cost;

    fn for_each_in(&self, selected: &RoaringBitmap, visit: impl FnMut(u32));
}

impl Ties for Rows<'_> {
    const LOOKUP_COST: Cost = cost::PROBE;

    fn len(&self) -> u64 {
        Rows::len(*self)
    }

    fn contains(&self, row: u32) -> bool {
        Rows::contains(*self, row)
    }

    fn scan_cost(&self, selected: &RoaringBitmap) -> Cost {
        let cost = self.estimate().cost;
        match self {
            Rows::Bitmap(_) => cost.min(selected.len() as f64 * cost::PROBE),
            Rows::Inline(_) => cost,
        }
    }

    fn for_each_in(&self, selected: &RoaringBitmap, visit: impl FnMut(u32)) {
        match self {
            Rows::Bitmap(rows) => row_sets::intersection(rows, selected).into_iter().for_each(visit),
            Rows::Inline(_) => self.iter().filter(|row| selected.contains(*row)).for_each(visit),
        }
    }
}

impl<T> Ties for Run<'_, T> {
    const LOOKUP_COST: Cost = cost::DOC_VALUE;

    fn len(&self) -> u64 {
        self.max_len() as u64
    }

    fn contains(&self, row: u32) -> bool {
        Run::contains(self, row)
    }

    fn scan_cost(&self, _: &RoaringBitmap) -> Cost {
        self.max_len() as f64 * cost::PROBE
    }

    fn for_each_in(&self, selected: &RoaringBitmap, visit: impl FnMut(u32)) {
        self.rows().filter(|row| selected.contains(*row)).for_each(visit);
    }
}

pub(super) struct ColumnWalk<'a> {
    page: PageBuilder<'a>,
    direction: Direction,
    /// Negative once the walk has given up.
    budget: Cost,
}

impl<'a> ColumnWalk<'a> {
    /// Fills `page`, or returns `None` if that would cost more than `budget`.
    pub(super) fn run(
        page: PageBuilder<'a>,
        column: &Column,
        order: Order<'_>,
        budget: Cost,
    ) -> Option<PageBuilder<'a>> {
        let expected_steps = (page.options.count as f64 / page.selectivity).min(column.present.len() as f64);
        if expected_steps * cost::PROBE > budget {
            return None;
        }

        let mut walk = Self {
            page,
            direction: Direction::from_descending(order.descending),
            budget,
        };
        walk.offer_column(column, order);
        (walk.budget >= 0.0).then_some(walk.page)
    }

    /// Deducts `cost` from the budget, and breaks if that is exhausted.
    fn spend(&mut self, cost: Cost) -> ControlFlow<()> {
        self.budget -= cost;
        if self.budget < 0.0 {
            return ControlFlow::Break(());
        }
        ControlFlow::Continue(())
    }

    /// Walks each sorted structure of the column. A break ends only the current one.
    fn offer_column(&mut self, column: &Column, order: Order<'_>) {
        let direction = self.direction;
        self.offer_values(&column.integers, Sortable::Integer);
        self.offer_values(&column.floats, |Float(x)| Sortable::Float(x));
        self.offer_values(&column.times, |(seconds, nanos)| Sortable::Timestamp(seconds, nanos));
        let _ = self.offer_dictionary(column.number_lists.leading_members(direction), |key| {
            Some(Sortable::Float(number_from_key(key)))
        });
        for (flag, posting) in [(false, &column.false_rows), (true, &column.true_rows)] {
            let rows = posting.as_bitmap();
            let _ = self.offer_ties(&Rows::Bitmap(&rows), || Sortable::Bool(flag).encode(direction));
        }

        // Long strings are expensive, so strings come after the values that could displace them from the page.
        let _ = self.offer_dictionary(column.texts.leading_strings(direction), |key| {
            let prefix = &key[..key.len().min(MAX_PREFIX_BYTES)];
            (prefix.len() == key.len() || order.truncates_strings).then_some(Sortable::String(prefix))
        });

        let has_room = self.budget >= 0.0 && !self.page.ends_before(&LAST_SORT_VALUE);
        if has_room && order.attribute != INSERTION_TIME_ATTRIBUTE {
            let rows = column.rows_with_empty_lists(self.page.index.keys.len());
            let _ = self.offer_ties(&Rows::Bitmap(rows), || LAST_SORT_VALUE.to_vec());
        }
    }

    fn offer_values<T: Ord + Copy>(&mut self, values: &SortedValues<T>, to_sortable: impl Fn(T) -> Sortable<'static>) {
        let direction = self.direction;
        let after = self.page.options.after;
        let encode = |value: T| to_sortable(value).encode(direction);
        let mut runs = values.runs(direction, |value| is_on_earlier_pages(&encode(value), after));
        let _ = runs.try_for_each(|run| self.offer_ties(&run, || encode(run.value)));
    }

    /// Offers the rows of a dictionary of leading members. `to_sortable` returns `None` for the key of a long string.
    fn offer_dictionary(
        &mut self,
        dictionary: &Dictionary,
        to_sortable: impl Fn(&[u8]) -> Option<Sortable<'_>>,
    ) -> ControlFlow<()> {
        let direction = self.direction;
        let after = self.page.options.after;
        let is_before_start = |key: &[u8]| match to_sortable(key) {
            Some(value) => is_on_earlier_pages(&value.encode(direction), after),
            None => is_on_earlier_pages(&string_prefix_sort_value(&key[..MAX_PREFIX_BYTES], direction), after),
        };
        for (key, rows) in dictionary.iter_in(direction, is_before_start) {
            self.spend(cost::DICTIONARY_KEY)?;
            match to_sortable(key) {
                Some(value) => self.offer_ties(&rows, || value.encode(direction))?,
                None => self.offer_long_string(key, rows)?,
            }
        }
        ControlFlow::Continue(())
    }

    /// Offers the selected rows among `ties`, whose sort value `encode` returns. Breaks if the page ends before them.
    fn offer_ties<T: Ties>(&mut self, ties: &T, encode: impl FnOnce() -> Vec<u8>) -> ControlFlow<()> {
        let selected = self.page.selected_rows;
        let scan_cost = ties.scan_cost(selected);
        // Most values have one row, which is often not selected. Such a value need not be encoded.
        if ties.len() <= 1 && !self.page.is_full() {
            let mut is_selected = false;
            ties.for_each_in(selected, |_| is_selected = true);
            if !is_selected {
                return self.spend(scan_cost);
            }
        }

        let sort_value = encode();
        if self.page.ends_before(&sort_value) {
            return ControlFlow::Break(());
        }
        if is_on_earlier_pages(&sort_value, self.page.options.after) {
            return ControlFlow::Continue(());
        }

        if let Some(rows) = self.find_first_ties(ties, &sort_value, scan_cost) {
            rows.into_iter().for_each(|row| self.page.offer(&sort_value, row));
        } else {
            self.spend(scan_cost)?;
            ties.for_each_in(selected, |row| self.page.offer(&sort_value, row));
        }
        ControlFlow::Continue(())
    }

    /// Returns the `ties` that may be on the page, if they are so many that finding these by ID is the cheaper way.
    fn find_first_ties<T: Ties>(&mut self, ties: &T, sort_value: &[u8], scan_cost: Cost) -> Option<Vec<u32>> {
        let walk = IdWalk {
            order: IdOrder::Ascending,
            after: self.page.options.after.strip_prefix(sort_value).unwrap_or_default(),
            len: ties.len() as f64 * self.page.selectivity,
            contains: &|row| ties.contains(row),
            step_cost: cost::PROBE + self.page.selectivity * T::LOOKUP_COST,
        };
        let allowance = self.budget.min(scan_cost + walk.len * cost::ID);
        let mut remaining = allowance;
        let rows = self.page.walk_ids(&walk, &mut remaining);
        self.budget -= allowance - remaining;
        rows
    }

    /// Notes the rows of a string of which the dictionary `key` has only a prefix. Strings with the same prefix are in
    /// no particular order, so all of them are noted if one may be on the page. Breaks if the page ends before them.
    fn offer_long_string(&mut self, key: &[u8], rows: Rows<'_>) -> ControlFlow<()> {
        let prefix = &key[..MAX_PREFIX_BYTES];
        let sort_prefix = string_prefix_sort_value(prefix, self.direction);
        if self.page.ends_before(&sort_prefix) {
            return ControlFlow::Break(());
        }
        let selected = self.page.selected_rows;
        self.spend(rows.scan_cost(selected))?;

        // If the previous page ended among these strings, they may all be on earlier pages, and reserve no room.
        let reserves_room = !self.page.options.after.starts_with(&sort_prefix);
        let placeholder = Sortable::String(&[prefix, &[0]].concat()).encode(self.direction);
        rows.for_each_in(selected, |row| {
            if let Some(digest) = self.page.long_strings.get_mut(&row) {
                *digest = None;
            } else if self.page.accepts_id(row) {
                self.page.long_strings.insert(row, Some(digest_from_key(key)));
                if reserves_room {
                    self.page.offer(&placeholder, row);
                }
            }
        });
        ControlFlow::Continue(())
    }
}

/// Whether all images with `sort_value` come before the sort key `after`, regardless of their IDs.
fn is_on_earlier_pages(sort_value: &[u8], after: &[u8]) -> bool {
    sort_value < after && !after.starts_with(sort_value)
}
