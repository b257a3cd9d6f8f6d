//! Keyset pagination over records, sorted by an attribute, by insertion time, by ID, or in a fixed pseudorandom order.
//!
//! Each record is one image, and has three identifiers. Its *ID* is the string that the user chose. Its *key* is a
//! shard-local number that callers pass to the index. Its *row* is a dense internal number, assigned in key order.

mod sorted_page;

use std::collections::{BinaryHeap, HashMap};
use std::ops::ControlFlow;

use omma_cluster::attribute_order::{Direction, LAST_SORT_VALUE, Sortable, string_prefix_sort_value};
use omma_common::attribute_keys::StringDigest;
use omma_common::limits::MAX_PREFIX_BYTES;
use roaring::RoaringBitmap;

pub use self::sorted_page::SortedPage;
use super::AttributeIndex;
use super::bounds::{Float, Time};
use super::column::Column;
use super::dictionary::{Dictionary, Rows, union};
use super::number_lists::number_from_key;
use super::sorted_values::SortedValues;
use super::texts::digest_from_key;

/// The position of an image in a sorted list: its encoded sort value, if any, followed by its ID.
///
/// Sort keys compare bytewise in list order. They contain neither record keys nor rows, which are local to one shard,
/// so sort keys from different shards are comparable.
pub type SortKey = Vec<u8>;

/// The internal attribute that holds the insertion time. It cannot collide with a user's attribute, whose name may not
/// contain control characters.
pub const INSERTION_TIME_ATTRIBUTE: &str = "\0inserted";

/// The position of an image in insertion order.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct InsertionPosition {
    /// The insertion time, in any consistent unit.
    pub time: i64,
    /// Orders images with the same time. Must be less than 2³¹.
    pub tie_break: u32,
}

impl InsertionPosition {
    /// Packs the position into a timestamp, so that it can be indexed like one. The tie-breaker takes the place of the
    /// nanoseconds.
    pub(super) fn as_time(self) -> Time {
        (self.time, (self.tie_break & (u32::MAX >> 1)) as i32)
    }
}

/// A sort order by attribute.
#[derive(Debug, Clone, Copy)]
pub struct Order<'a> {
    /// The attribute to sort by, as defined in [`omma_cluster::attribute_order`]. Empty lists come last, and records
    /// without the attribute are omitted.
    ///
    /// [`INSERTION_TIME_ATTRIBUTE`] sorts by insertion time, which an image keeps when it is replaced or moves to
    /// another shard.
    pub attribute: &'a str,
    /// Whether the greatest value comes first. Ties are always broken by ascending ID.
    pub descending: bool,
    /// Whether to compare only the first [`MAX_PREFIX_BYTES`] of each string.
    pub truncates_strings: bool,
}

/// Which page of a list to return.
#[derive(Clone, Copy)]
pub struct PageOptions<'a> {
    /// Restricts the list to a selection. The index must not have changed since the selection was computed.
    pub selection: Option<&'a super::Selection>,
    /// Restricts the list to the images whose IDs this function accepts.
    pub id_filter: &'a dyn Fn(&str) -> bool,
    /// The sort key of the last image on the previous page, or empty for the first page.
    pub after: &'a [u8],
    /// The maximum number of images on the page.
    pub count: usize,
}

impl AttributeIndex {
    /// Finds one page of the records, sorted by an attribute.
    ///
    /// Breaking ties by ID requires visiting all records with an equal value, so a page is slow if many records share a
    /// value. For strings and lists, the records of all earlier pages are visited too.
    pub fn page_by_attribute(&self, order: Order<'_>, options: PageOptions<'_>) -> SortedPage {
        let mut page = PageBuilder::new(self, options);
        if let Some(column) = self.columns.get(order.attribute) {
            page.offer_column(&column, order);
        }
        SortedPage::new(page, Direction::from_descending(order.descending))
    }

    /// Returns the sort keys and record keys of one page, sorted by ID. This visits every selected record.
    pub fn page_by_id(&self, options: PageOptions<'_>) -> Vec<(SortKey, u64)> {
        let mut page = PageBuilder::new(self, options);
        for row in page.selected_rows {
            // Without a sort value, the ID alone decides the order.
            page.offer(&[], row);
        }
        page.finish()
    }

    /// Returns the sort keys and record keys of one page, sorted by a hash of the ID. This visits every selected
    /// record.
    pub fn page_shuffled(&self, options: PageOptions<'_>) -> Vec<(SortKey, u64)> {
        let mut page = PageBuilder::new(self, options);
        for row in page.selected_rows {
            page.offer(&omma_cluster::slot::shuffle_key(self.ids.get(row)), row);
        }
        page.finish()
    }
}

/// A top-k collector for one page. It receives rows in any order, and keeps the `options.count` images with the
/// smallest sort keys after the previous page.
struct PageBuilder<'a> {
    index: &'a AttributeIndex,
    options: PageOptions<'a>,
    selected_rows: &'a RoaringBitmap,
    /// A max-heap of the best sort keys so far, with their rows. The top is the last image on the page.
    heap: BinaryHeap<(SortKey, u32)>,
    /// The sort key of the row that is being offered. Reusing it saves an allocation for each row.
    candidate: SortKey,
    /// The rows that may be on the page, but whose string is longer than the index keeps. Each has the digest of that
    /// string, or `None` if its list has several such strings.
    long_strings: HashMap<u32, Option<StringDigest>>,
}

impl<'a> PageBuilder<'a> {
    fn new(index: &'a AttributeIndex, options: PageOptions<'a>) -> Self {
        Self {
            index,
            options,
            selected_rows: options.selection.map_or(&index.live_rows, |selection| &selection.rows),
            heap: BinaryHeap::new(),
            candidate: SortKey::new(),
            long_strings: HashMap::new(),
        }
    }

    fn offer_column(&mut self, column: &Column, order: Order<'_>) {
        let direction = Direction::from_descending(order.descending);
        self.offer_values(&column.integers, direction, Sortable::Integer);
        self.offer_values(&column.floats, direction, |Float(x)| Sortable::Float(x));
        self.offer_values(&column.times, direction, |(seconds, nanos)| {
            Sortable::Timestamp(seconds, nanos)
        });
        self.offer_dictionary(&column.number_lists.members, direction, |key| {
            Some(Sortable::Float(number_from_key(key)))
        });
        for (flag, posting) in [(false, &column.false_rows), (true, &column.true_rows)] {
            let value = Sortable::Bool(flag).encode(direction);
            for row in posting.to_bitmap() & self.selected_rows {
                self.offer(&value, row);
            }
        }

        // Long strings are expensive, so strings come after the values that could displace them from the page.
        self.offer_dictionary(&column.texts.strings, direction, |key| {
            let prefix = &key[..key.len().min(MAX_PREFIX_BYTES)];
            (prefix.len() == key.len() || order.truncates_strings).then_some(Sortable::String(prefix))
        });
        if order.attribute != INSERTION_TIME_ATTRIBUTE && !self.ends_before(&LAST_SORT_VALUE) {
            for row in rows_with_empty_lists(column, self.index.keys.len()) & self.selected_rows {
                self.offer(&LAST_SORT_VALUE, row);
            }
        }
    }

    /// Whether the page is full, and its last image sorts before all sort keys that begin with `prefix`.
    fn ends_before(&self, prefix: &[u8]) -> bool {
        let is_full = self.heap.len() >= self.options.count;
        is_full && self.heap.peek().is_none_or(|(last, _)| last.as_slice() < prefix)
    }

    /// Adds `row` to the page if it belongs there. If the page is then too long, evicts its last image.
    fn offer(&mut self, sort_value: &[u8], row: u32) {
        let id = self.index.ids.get(row);
        self.candidate.clear();
        self.candidate.extend_from_slice(sort_value);
        self.candidate.extend_from_slice(id);
        let is_outside = self.ends_before(&self.candidate) || self.candidate.as_slice() <= self.options.after;
        if is_outside || !std::str::from_utf8(id).is_ok_and(self.options.id_filter) {
            return;
        }

        self.heap.push((self.candidate.clone(), row));
        if self.heap.len() > self.options.count {
            self.heap.pop();
        }
    }

    /// Offers the selected rows, from the previous page's last value up to this page's last value.
    ///
    /// Rows with equal values are not sorted by ID, so all of them have to be offered.
    fn offer_values<T: Ord + Copy>(
        &mut self,
        values: &SortedValues<T>,
        direction: Direction,
        to_sortable: impl Fn(T) -> Sortable<'static>,
    ) {
        let after = self.options.after;
        let is_before_start = |value: T| is_on_earlier_pages(&to_sortable(value).encode(direction), after);
        values.visit(direction == Direction::Descending, is_before_start, |value, row| {
            if self.selected_rows.contains(row) {
                let sort_value = to_sortable(value).encode(direction);
                if self.ends_before(&sort_value) {
                    return ControlFlow::Break(());
                }
                self.offer(&sort_value, row);
            }
            ControlFlow::Continue(())
        });
    }

    /// Offers each selected row once, with the first of its values in sort order. Stops after this page's last value.
    ///
    /// A row with a list has several values. The scan therefore begins with the first value of the dictionary, to find
    /// out which rows were on earlier pages. `to_sortable` returns `None` for the key of a long string.
    fn offer_dictionary<'d>(
        &mut self,
        dictionary: &'d Dictionary,
        direction: Direction,
        to_sortable: impl Fn(&'d [u8]) -> Option<Sortable<'d>>,
    ) {
        let entries: Box<dyn Iterator<Item = _> + 'd> = match direction {
            Direction::Ascending => Box::new(dictionary.iter()),
            Direction::Descending => Box::new(dictionary.iter_rev()),
        };

        let mut seen_rows = RoaringBitmap::new();
        for (key, rows) in entries {
            let Some(value) = to_sortable(key) else {
                if self.offer_long_string(key, rows, direction, &mut seen_rows).is_break() {
                    break;
                }
                continue;
            };
            let sort_value = value.encode(direction);
            if self.ends_before(&sort_value) {
                break;
            }
            let is_before_start = is_on_earlier_pages(&sort_value, self.options.after);
            for row in rows.iter() {
                let is_first_value = self.selected_rows.contains(row) && seen_rows.insert(row);
                if is_first_value && !is_before_start {
                    self.offer(&sort_value, row);
                }
            }
        }
    }

    /// Notes the rows of a string of which the dictionary `key` has only a prefix. Strings with the same prefix are in
    /// no particular order, so all of them are noted if one may be on the page. Breaks if the page ends before them.
    fn offer_long_string(
        &mut self,
        key: &[u8],
        rows: Rows<'_>,
        direction: Direction,
        seen_rows: &mut RoaringBitmap,
    ) -> ControlFlow<()> {
        let prefix = &key[..MAX_PREFIX_BYTES];
        let sort_prefix = string_prefix_sort_value(prefix, direction);
        if self.ends_before(&sort_prefix) {
            return ControlFlow::Break(());
        }
        if is_on_earlier_pages(&sort_prefix, self.options.after) {
            seen_rows.extend(rows.iter());
            return ControlFlow::Continue(());
        }

        // If the previous page ended among these strings, they may all be on earlier pages, and reserve no room.
        let reserves_room = !self.options.after.starts_with(&sort_prefix);
        let placeholder = Sortable::String(&[prefix, &[0]].concat()).encode(direction);
        for row in rows.iter() {
            if let Some(digest) = self.long_strings.get_mut(&row) {
                *digest = None;
            } else if self.selected_rows.contains(row)
                && seen_rows.insert(row)
                && str::from_utf8(self.index.ids.get(row)).is_ok_and(self.options.id_filter)
            {
                self.long_strings.insert(row, Some(digest_from_key(key)));
                if reserves_room {
                    self.offer(&placeholder, row);
                }
            }
        }
        ControlFlow::Continue(())
    }

    fn finish(self) -> Vec<(SortKey, u64)> {
        self.heap
            .into_sorted_vec()
            .into_iter()
            .map(|(sort_key, row)| (sort_key, self.index.keys.key(row)))
            .collect()
    }
}

/// Returns the rows that have the attribute, but no indexed value. `row_count` must be greater than every row.
fn rows_with_empty_lists(column: &Column, row_count: usize) -> RoaringBitmap {
    column.present_rows()
        - column.integers.all_rows(row_count)
        - column.floats.all_rows(row_count)
        - column.times.all_rows(row_count)
        - column.number_lists.all_rows()
        - union(column.texts.strings.iter().map(|(_, rows)| rows))
        - column.false_rows.to_bitmap()
        - column.true_rows.to_bitmap()
}

/// Whether all images with `sort_value` come before the sort key `after`, regardless of their IDs.
fn is_on_earlier_pages(sort_value: &[u8], after: &[u8]) -> bool {
    sort_value < after && !after.starts_with(sort_value)
}

#[cfg(test)]
mod tests;
