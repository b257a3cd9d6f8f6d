//! Collects the first images after the previous page.

use std::collections::{BinaryHeap, HashMap};

use omma_common::attribute_keys::StringDigest;
use roaring::RoaringBitmap;

use super::{PageOptions, SortKey};
use crate::attributes::AttributeIndex;
use crate::attributes::cost::{self, Cost};
use crate::attributes::id_order::IdOrder;

/// A top-k collector for one page. It receives rows in any order, and keeps the `options.count` images with the
/// smallest sort keys after the previous page.
pub(super) struct PageBuilder<'a> {
    pub(super) index: &'a AttributeIndex,
    pub(super) options: PageOptions<'a>,
    pub(super) selected_rows: &'a RoaringBitmap,
    /// The fraction of all rows that are selected.
    pub(super) selectivity: f64,
    /// A max-heap of the best sort keys so far, with their rows. The top is the last image on the page.
    pub(super) heap: BinaryHeap<(SortKey, u32)>,
    /// The rows that have entered `heap`. Truncated strings can offer a row several times.
    admitted_rows: RoaringBitmap,
    /// The sort key of the row that is being offered. Reusing it saves an allocation for each row.
    candidate: SortKey,
    /// The rows that may be on the page, but whose string is longer than the index keeps. Each has the digest of that
    /// string, or `None` if its list has several such strings.
    pub(super) long_strings: HashMap<u32, Option<StringDigest>>,
}

/// A search for the first images of a set, which walks the rows of the whole index in an [`IdOrder`].
pub(super) struct IdWalk<'a> {
    pub(super) order: IdOrder,
    /// The walk starts after this sort key in `order`.
    pub(super) after: &'a [u8],
    /// The approximate number of selected rows in the set.
    pub(super) len: f64,
    /// Tests whether a selected row is in the set.
    pub(super) contains: &'a dyn Fn(u32) -> bool,
    pub(super) step_cost: Cost,
}

impl<'a> PageBuilder<'a> {
    pub(super) fn new(index: &'a AttributeIndex, options: PageOptions<'a>) -> Self {
        let selected_rows = options.selection.map_or(&index.live_rows, |selection| &selection.rows);
        Self {
            index,
            options,
            selected_rows,
            selectivity: selected_rows.len() as f64 / index.keys.len().max(1) as f64,
            heap: BinaryHeap::new(),
            admitted_rows: RoaringBitmap::new(),
            candidate: SortKey::new(),
            long_strings: HashMap::new(),
        }
    }

    pub(super) fn is_full(&self) -> bool {
        self.heap.len() >= self.options.count
    }

    /// Whether the page is full, and its last image sorts before all sort keys that begin with `prefix`.
    pub(super) fn ends_before(&self, prefix: &[u8]) -> bool {
        self.is_full() && self.heap.peek().is_none_or(|(last, _)| last.as_slice() < prefix)
    }

    /// Whether the list may contain the image in `row`, judging by its ID.
    pub(super) fn accepts_id(&self, row: u32) -> bool {
        let id = str::from_utf8(self.index.ids.get(row));
        id.is_ok_and(|id| id.starts_with(self.options.id_prefix) && (self.options.id_filter)(id))
    }

    /// Adds a selected `row` to the page if it belongs there. If the page is then too long, evicts its last image.
    pub(super) fn offer(&mut self, sort_value: &[u8], row: u32) {
        self.candidate.clear();
        self.candidate.extend_from_slice(sort_value);
        self.candidate.extend_from_slice(self.index.ids.get(row));
        let is_outside = self.ends_before(&self.candidate) || self.candidate.as_slice() <= self.options.after;
        if is_outside || !self.accepts_id(row) || !self.admitted_rows.insert(row) {
            return;
        }

        self.heap.push((self.candidate.clone(), row));
        if self.heap.len() > self.options.count {
            self.heap.pop();
        }
    }

    /// Offers rows with their sort values, and empties `batch`. The best ones go first, so that the IDs of the others,
    /// which are scattered in memory, need not be read.
    pub(super) fn offer_batch(&mut self, batch: &mut Vec<(Vec<u8>, u32)>) {
        batch.retain(|(sort_value, _)| !self.ends_before(sort_value));
        batch.sort_unstable();
        for (sort_value, row) in batch.drain(..) {
            if self.ends_before(&sort_value) {
                break;
            }
            self.offer(&sort_value, row);
        }
    }

    /// Returns as many rows as fill a page, and deducts the cost from `budget`. Returns `None` if that is too small.
    pub(super) fn walk_ids(&self, walk: &IdWalk<'_>, budget: &mut Cost) -> Option<Vec<u32>> {
        // The set is not spread evenly, so the walk may take longer than expected.
        const SAFETY_FACTOR: f64 = 2.0;
        let expected_steps = self.options.count as f64 * self.index.keys.len() as f64 / walk.len.max(1.0);
        if cost::MIN_SAVING + SAFETY_FACTOR * expected_steps * walk.step_cost > *budget {
            return None;
        }

        let ids = &self.index.ids;
        let sorted_rows = self.index.sorted_rows(walk.order);
        let mut range = sorted_rows.prefix_range(ids, self.options.id_prefix.as_bytes());
        if !walk.after.is_empty() {
            let is_listed = |id: &[u8]| walk.order.hash(id).iter().flatten().chain(id).le(walk.after);
            range.start = range.start.max(sorted_rows.seek(ids, is_listed));
        }

        let mut rows = Vec::new();
        for row in sorted_rows.iter(range) {
            if rows.len() == self.options.count {
                break;
            }
            *budget -= walk.step_cost;
            if *budget < 0.0 {
                return None;
            }
            if self.selected_rows.contains(row) && (walk.contains)(row) && self.accepts_id(row) {
                rows.push(row);
            }
        }
        Some(rows)
    }

    /// Returns the sort keys and record keys of the page, in order.
    pub(super) fn finish(self) -> Vec<(SortKey, u64)> {
        self.heap
            .into_sorted_vec()
            .into_iter()
            .map(|(sort_key, row)| (sort_key, self.index.keys.key(row)))
            .collect()
    }
}
