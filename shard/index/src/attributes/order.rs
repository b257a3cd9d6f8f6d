//! Keyset pagination over records, sorted by an attribute, by insertion time, by ID, or in a fixed pseudorandom order.
//!
//! The index identifies a record externally by its *key*, and internally by its *row*, a dense number assigned in key
//! order.

use std::collections::BinaryHeap;
use std::ops::ControlFlow;

use roaring::RoaringBitmap;

use super::AttributeIndex;
use super::bounds::{Float, Scalar, Time};
use super::sorted_values::SortedValues;

/// The length of an encoded attribute value in a [`SortKey`]: a one-byte type tag, a `u64` and a `u32`.
const SORT_VALUE_BYTES: usize = 13;
/// The sign bit of an `i64` or an `f64`.
const SIGN_BIT: u64 = 1 << 63;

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
    /// The attribute to sort by. Numbers come before timestamps, and records with any other value are omitted.
    ///
    /// [`INSERTION_TIME_ATTRIBUTE`] sorts by insertion time, which an image keeps when it is replaced or moves to
    /// another shard.
    pub attribute: &'a str,
    /// Whether the greatest value comes first. Ties are always broken by ascending ID.
    pub descending: bool,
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
    /// Returns the sort keys and record keys of one page, sorted by an attribute.
    ///
    /// Breaking ties by ID requires visiting all records with an equal value, so a page is slow if many records share a
    /// value.
    pub fn page_by_attribute(&self, order: Order<'_>, options: PageOptions<'_>) -> Vec<(SortKey, u64)> {
        let Some(column) = self.columns.get(order.attribute) else {
            return Vec::new();
        };
        let selected_rows = options.selection.map_or(&self.live_rows, |selection| &selection.rows);
        let mut page = PageBuilder::new(self, options);
        page.offer_values(&column.integers, Scalar::Integer, order.descending, selected_rows);
        page.offer_values(&column.floats, Scalar::Float, order.descending, selected_rows);
        page.offer_values(&column.times, Scalar::Time, order.descending, selected_rows);
        page.finish()
    }

    /// Returns the sort keys and record keys of one page, sorted by ID. This visits every selected record.
    pub fn page_by_id(&self, options: PageOptions<'_>) -> Vec<(SortKey, u64)> {
        let selected_rows = options.selection.map_or(&self.live_rows, |selection| &selection.rows);
        let mut page = PageBuilder::new(self, options);
        for row in selected_rows {
            // Without a sort value, the ID alone decides the order.
            page.offer([], row);
        }
        page.finish()
    }

    /// Returns the sort keys and record keys of one page, sorted by a hash of the ID. This visits every selected
    /// record.
    pub fn page_shuffled(&self, options: PageOptions<'_>) -> Vec<(SortKey, u64)> {
        let selected_rows = options.selection.map_or(&self.live_rows, |selection| &selection.rows);
        let mut page = PageBuilder::new(self, options);
        for row in selected_rows {
            page.offer(omma_common::slot::shuffle_key(self.ids.get(row)), row);
        }
        page.finish()
    }
}

/// An image that may belong on a page. The fields are declared in sort order.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Candidate<'a, const N: usize> {
    value: [u8; N],
    id: &'a [u8],
    row: u32,
}

/// A top-k collector for one page. It receives rows in any order, and keeps the `options.count` images with the
/// smallest sort keys after the previous page. `N` is the length of the encoded sort value in bytes.
struct PageBuilder<'a, const N: usize> {
    index: &'a AttributeIndex,
    options: PageOptions<'a>,
    /// The sort value and the ID of the last image on the previous page.
    after: (&'a [u8], &'a [u8]),
    /// A max-heap of the best candidates so far, so the top is the last image on the page.
    heap: BinaryHeap<Candidate<'a, N>>,
}

impl<'a, const N: usize> PageBuilder<'a, N> {
    fn new(index: &'a AttributeIndex, options: PageOptions<'a>) -> Self {
        let after = options.after.split_at(N.min(options.after.len()));
        Self {
            index,
            options,
            after,
            heap: BinaryHeap::new(),
        }
    }

    /// Whether the page is full, and its last image sorts before an image with this `value` and `id`.
    fn ends_before(&self, value: &[u8; N], id: &[u8]) -> bool {
        let is_full = self.heap.len() >= self.options.count;
        is_full && self.heap.peek().is_none_or(|last| (&last.value, last.id) < (value, id))
    }

    /// Adds `row` to the page if it belongs there. If the page is then too long, evicts its last image.
    fn offer(&mut self, value: [u8; N], row: u32) {
        let id = self.index.ids.get(row);
        let is_outside = self.ends_before(&value, id) || (&value[..], id) <= self.after;
        if is_outside || !std::str::from_utf8(id).is_ok_and(self.options.id_filter) {
            return;
        }

        self.heap.push(Candidate { value, id, row });
        if self.heap.len() > self.options.count {
            self.heap.pop();
        }
    }

    fn finish(self) -> Vec<(SortKey, u64)> {
        self.heap
            .into_sorted_vec()
            .into_iter()
            .map(|Candidate { value, id, row }| ([&value[..], id].concat(), self.index.keys.key(row)))
            .collect()
    }
}

impl PageBuilder<'_, SORT_VALUE_BYTES> {
    /// Offers the selected rows, from the previous page's last value up to this page's last value.
    ///
    /// Rows with equal values are not sorted by ID, so all of them have to be offered.
    fn offer_values<T: Ord + Copy>(
        &mut self,
        values: &SortedValues<T>,
        to_scalar: impl Fn(T) -> Scalar,
        descending: bool,
        selected_rows: &RoaringBitmap,
    ) {
        let encode = |value| encode_sort_value(to_scalar(value), descending);
        let (previous_page_value, _) = self.after;
        values.visit(
            descending,
            |value| encode(value)[..] < *previous_page_value,
            |value, row| {
                let value = encode(value);
                // The empty ID sorts first, so this stops when no image with this value can be on the page.
                if self.ends_before(&value, b"") {
                    return ControlFlow::Break(());
                }
                if selected_rows.contains(row) {
                    self.offer(value, row);
                }
                ControlFlow::Continue(())
            },
        );
    }
}

/// Encodes a value so that the bytes compare in list order.
fn encode_sort_value(value: Scalar, descending: bool) -> [u8; SORT_VALUE_BYTES] {
    let mut bytes = [0; SORT_VALUE_BYTES];
    let (kind, major, minor) = to_sortable_tuple(value);
    bytes[0] = kind;
    bytes[1..9].copy_from_slice(&major.to_be_bytes());
    bytes[9..].copy_from_slice(&minor.to_be_bytes());
    // Inverting all bits reverses the order.
    if descending { bytes.map(|byte| !byte) } else { bytes }
}

/// Maps a value to a type tag and two integers, which compare lexicographically in the same order as the values.
fn to_sortable_tuple(value: Scalar) -> (u8, u64, u32) {
    const NUMBER_TAG: u8 = 0;
    const TIMESTAMP_TAG: u8 = 1;

    match value {
        // To sort among floats without losing precision, an integer is split into the greatest float that does not
        // exceed it, and the remainder.
        Scalar::Integer(n) => {
            let nearest = n as f64;
            let floor = if nearest as i128 > i128::from(n) {
                nearest.next_down()
            } else {
                nearest
            };
            (
                NUMBER_TAG,
                sortable_float(floor),
                (i128::from(n) - floor as i128) as u32,
            )
        }
        Scalar::Float(Float(x)) => (NUMBER_TAG, sortable_float(x), 0),
        Scalar::Time((seconds, nanos)) => (TIMESTAMP_TAG, (seconds as u64) ^ SIGN_BIT, nanos as u32),
    }
}

/// Maps a float to an integer with the same order.
fn sortable_float(x: f64) -> u64 {
    // Adding 0.0 turns -0.0 into 0.0, so that both get the same sort key.
    let bits = (x + 0.0).to_bits();
    // Setting the sign bit puts positive floats last. Inverting negative floats puts the largest magnitude first.
    if bits & SIGN_BIT == 0 { bits | SIGN_BIT } else { !bits }
}

#[cfg(test)]
mod tests;
