//! Pages of records, sorted by an attribute, by insertion or by id.

use std::collections::BinaryHeap;
use std::ops::ControlFlow;

use roaring::RoaringBitmap;

use super::AttributeIndex;
use super::bounds::{Float, Scalar, Time};
use super::ordered::Ordered;

/// Bytes of a value in a [`SortKey`].
const VALUE_BYTES: usize = 13;

/// Position of an image in a list: its value, unless the list is by id, then its id. The bytes compare in the order of the list, and do
/// not depend on the group or the record that holds the image.
pub type SortKey = Vec<u8>;

/// Internal attribute for the order of insertion. Users' attributes cannot have this name: names have no control characters.
pub const INSERTION: &str = "\0inserted";

/// Position of an image in the order of insertion.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Inserted {
    /// A time, in any unit.
    pub at: i64,
    /// Orders images with the same time. Less than 2³¹.
    pub tie_break: u32,
}

impl Inserted {
    pub(super) fn as_time(self) -> Time {
        (self.at, (self.tie_break & (u32::MAX >> 1)) as i32)
    }
}

/// The order of a list.
#[derive(Debug, Clone, Copy)]
pub struct Order<'a> {
    /// Attribute to sort by. Records without a number or a time there are left out; numbers come before times. [`INSERTION`] sorts by
    /// insertion: an image keeps its position when it is replaced or moves to another group.
    pub attribute: &'a str,
    /// Whether the greatest value comes first. Images with equal values are in the order of their ids either way.
    pub descending: bool,
}

/// Which page of a list to return.
#[derive(Clone, Copy)]
pub struct PageOptions<'a> {
    /// Only images of this current selection.
    pub among: Option<&'a super::Selection>,
    /// Only images whose ids this accepts.
    pub is_wanted: &'a dyn Fn(&str) -> bool,
    /// Only images with greater sort keys; empty for the first page.
    pub after: &'a [u8],
    /// Most images of the page.
    pub count: usize,
}

impl AttributeIndex {
    /// A page in the order of an attribute, with the keys of its records. Visits all records that have one of the page's values.
    pub fn page(&self, order: Order<'_>, options: PageOptions<'_>) -> Vec<(SortKey, u64)> {
        let Some(column) = self.columns.get(order.attribute) else {
            return Vec::new();
        };
        let selected = options.among.map_or(&self.living, |selection| &selection.rows);
        let mut page = PageBuilder::new(self, options);
        page.offer_values(&column.integers, Scalar::Integer, order.descending, selected);
        page.offer_values(&column.floats, Scalar::Float, order.descending, selected);
        page.offer_values(&column.times, Scalar::Time, order.descending, selected);
        page.finish()
    }

    /// A page in the order of ids, with the keys of its records. Visits every record that is selected.
    pub fn page_by_id(&self, options: PageOptions<'_>) -> Vec<(SortKey, u64)> {
        let selected = options.among.map_or(&self.living, |selection| &selection.rows);
        let mut page = PageBuilder::new(self, options);
        selected.iter().for_each(|row| page.offer([], row));
        page.finish()
    }

    /// The same in the order of the ids' hashes.
    pub fn page_shuffled(&self, options: PageOptions<'_>) -> Vec<(SortKey, u64)> {
        let selected = options.among.map_or(&self.living, |selection| &selection.rows);
        let mut page = PageBuilder::new(self, options);
        selected
            .iter()
            .for_each(|row| page.offer(omma_common::slot::shuffled(self.ids.get(row)), row));
        page.finish()
    }
}

/// Keeps those of the offered rows that belong on a page. Their sort keys begin with a value of `N` bytes.
struct PageBuilder<'a, const N: usize> {
    index: &'a AttributeIndex,
    options: PageOptions<'a>,
    /// Value and id at which the previous page ended.
    after: (&'a [u8], &'a [u8]),
    /// Value, id and row of each image so far. The last one is at the top.
    first: BinaryHeap<([u8; N], &'a [u8], u32)>,
}

impl<'a, const N: usize> PageBuilder<'a, N> {
    fn new(index: &'a AttributeIndex, options: PageOptions<'a>) -> Self {
        let after = options.after.split_at(N.min(options.after.len()));
        Self {
            index,
            options,
            after,
            first: BinaryHeap::new(),
        }
    }

    /// Whether the page is full, and ends before this position.
    fn ends_before(&self, value: &[u8; N], id: &[u8]) -> bool {
        self.first.len() >= self.options.count && self.first.peek().is_none_or(|last| (&last.0, last.1) < (value, id))
    }

    fn offer(&mut self, value: [u8; N], row: u32) {
        let id = self.index.ids.get(row);
        let is_outside = self.ends_before(&value, id) || (&value[..], id) <= self.after;
        if is_outside || !std::str::from_utf8(id).is_ok_and(self.options.is_wanted) {
            return;
        }
        self.first.push((value, id, row));
        if self.first.len() > self.options.count {
            self.first.pop();
        }
    }

    fn finish(self) -> Vec<(SortKey, u64)> {
        let first = self.first.into_sorted_vec().into_iter();
        first
            .map(|(value, id, row)| ([&value[..], id].concat(), self.index.keys.key(row)))
            .collect()
    }
}

impl PageBuilder<'_, VALUE_BYTES> {
    /// Offers the `selected` rows from the previous page's last value to this page's. Rows with equal values are not sorted by id, so all
    /// of them are offered.
    fn offer_values<T: Ord + Copy>(
        &mut self,
        values: &Ordered<T>,
        scalar: impl Fn(T) -> Scalar,
        descending: bool,
        selected: &RoaringBitmap,
    ) {
        let (bytes, from) = (|value| value_bytes(scalar(value), descending), self.after.0);
        values.visit(
            descending,
            |value| bytes(value)[..] < *from,
            |value, row| {
                let value = bytes(value);
                if self.ends_before(&value, b"") {
                    return ControlFlow::Break(());
                }
                if selected.contains(row) {
                    self.offer(value, row);
                }
                ControlFlow::Continue(())
            },
        );
    }
}

fn value_bytes(value: Scalar, descending: bool) -> [u8; VALUE_BYTES] {
    let mut bytes = [0; VALUE_BYTES];
    let (kind, major, minor) = sortable(value);
    bytes[0] = kind;
    bytes[1..9].copy_from_slice(&major.to_be_bytes());
    bytes[9..].copy_from_slice(&minor.to_be_bytes());
    if descending { bytes.map(|byte| !byte) } else { bytes }
}

/// Three numbers that compare like the values.
fn sortable(value: Scalar) -> (u8, u64, u32) {
    match value {
        // The greatest float that is not greater, and the difference.
        Scalar::Integer(n) => {
            let near = n as f64;
            let below = if near as i128 > i128::from(n) {
                near.next_down()
            } else {
                near
            };
            (0, sortable_float(below), (i128::from(n) - below as i128) as u32)
        }
        Scalar::Float(Float(x)) => (0, sortable_float(x), 0),
        Scalar::Time((seconds, nanos)) => (1, (seconds as u64) ^ (1 << 63), nanos as u32),
    }
}

fn sortable_float(x: f64) -> u64 {
    // Adding 0 makes -0 a 0.
    let bits = (x + 0.0).to_bits();
    if bits >> 63 == 0 { bits | (1 << 63) } else { !bits }
}

#[cfg(test)]
mod tests;
