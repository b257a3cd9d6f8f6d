//! Keyset pagination over records, sorted by an attribute, by insertion time, by ID, or in a fixed pseudorandom order.
//!
//! Each record is one image, and has three identifiers. Its *ID* is the string that the user chose. Its *key* is a
//! shard-local number that callers pass to the index. Its *row* is a dense internal number, assigned in key order.

mod column_walk;
mod page_builder;
mod sorted_page;

use omma_cluster::attribute_order::{Direction, LAST_SORT_VALUE, Sortable, sort_value};
use omma_common::attribute_keys::string_values;
use omma_common::limits::MAX_PREFIX_BYTES;
use omma_proto::v1::AttributeValue;

use self::column_walk::ColumnWalk;
use self::page_builder::{IdWalk, PageBuilder};
pub use self::sorted_page::SortedPage;
use super::bounds::Time;
use super::column::Column;
use super::cost::{self, Cost};
use super::id_order::IdOrder;
use super::row_values::RowValues;
use super::{AttributeIndex, RecordStore};

/// The cost of encoding one member of a value, and of offering it to a page.
const SORTED_MEMBER: Cost = 60.0;
/// The number of rows that are offered to a page together. Tests use a small number to get several batches.
const BATCH_ROWS: usize = if cfg!(test) { 7 } else { 1024 };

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

impl Order<'_> {
    /// Returns the sort value of a record that has the attribute.
    fn sort_value(self, value: &AttributeValue) -> Vec<u8> {
        let direction = Direction::from_descending(self.descending);
        let strings = string_values(value);
        let encoded = if self.truncates_strings && !strings.is_empty() {
            let prefixes = strings
                .iter()
                .map(|text| &text.as_bytes()[..text.len().min(MAX_PREFIX_BYTES)]);
            prefixes.map(|prefix| Sortable::String(prefix).encode(direction)).min()
        } else {
            sort_value(value, direction)
        };
        encoded.unwrap_or_else(|| LAST_SORT_VALUE.to_vec())
    }
}

/// Which page of a list to return.
#[derive(Clone, Copy)]
pub struct PageOptions<'a> {
    /// Restricts the list to a selection. The index must not have changed since the selection was computed.
    pub selection: Option<&'a super::Selection>,
    /// Restricts the list to the images whose IDs begin with this prefix.
    pub id_prefix: &'a str,
    /// Restricts the list to the images whose IDs this function accepts.
    pub id_filter: &'a dyn Fn(&str) -> bool,
    /// The sort key of the last image on the previous page, or empty for the first page.
    pub after: &'a [u8],
    /// The maximum number of images on the page.
    pub count: usize,
    /// Lets a small selection be sorted by long strings without walking their column.
    pub records: Option<&'a dyn RecordStore>,
}

impl Default for PageOptions<'_> {
    fn default() -> Self {
        Self {
            selection: None,
            id_prefix: "",
            id_filter: &|_| true,
            after: &[],
            count: 0,
            records: None,
        }
    }
}

impl AttributeIndex {
    /// Finds one page of the records, sorted by an attribute.
    pub fn page_by_attribute(&self, order: Order<'_>, options: PageOptions<'_>) -> SortedPage {
        let page = match self.columns.get(order.attribute) {
            Some(column) => self.fill_page(&column, order, options),
            None => PageBuilder::new(self, options),
        };
        SortedPage::new(page, Direction::from_descending(order.descending))
    }

    /// Walks the column as long as that is cheaper than reading the value of each selected row.
    fn fill_page<'a>(&'a self, column: &Column, order: Order<'_>, options: PageOptions<'a>) -> PageBuilder<'a> {
        let mut page = PageBuilder::new(self, options);
        let values = RowValues {
            index: self,
            records: options.records,
            attribute: order.attribute,
            column,
            rows: page.selected_rows,
            cost_per_value: SORTED_MEMBER * column.mean_member_count(),
        };
        let walk = |budget| ColumnWalk::run(PageBuilder::new(self, options), column, order, budget);
        if let Some(page) = walk(values.min_cost()) {
            return page;
        }
        // Long strings make the rows more expensive, which justifies a longer walk.
        let cost = values.cost();
        if cost > values.min_cost()
            && let Some(page) = walk(cost)
        {
            return page;
        }

        let present = column.present.as_bitmap();
        let mut batch = Vec::new();
        values.for_each(|row, value| {
            if present.contains(row) {
                batch.push((order.sort_value(&value), row));
            }
            if batch.len() == BATCH_ROWS {
                page.offer_batch(&mut batch);
            }
        });
        page.offer_batch(&mut batch);
        page
    }

    /// Returns the sort keys and record keys of one page, sorted by ID.
    pub fn page_by_id(&self, options: PageOptions<'_>) -> Vec<(SortKey, u64)> {
        self.page_in_id_order(IdOrder::Ascending, options)
    }

    /// Returns the sort keys and record keys of one page, sorted by a hash of the ID.
    pub fn page_shuffled(&self, options: PageOptions<'_>) -> Vec<(SortKey, u64)> {
        self.page_in_id_order(IdOrder::Shuffled, options)
    }

    /// Walks all rows in `order` as long as that is cheaper than visiting each selected row.
    fn page_in_id_order(&self, order: IdOrder, options: PageOptions<'_>) -> Vec<(SortKey, u64)> {
        let mut page = PageBuilder::new(self, options);
        let selected_rows = page.selected_rows;
        let walk = IdWalk {
            order,
            after: options.after,
            len: selected_rows.len() as f64,
            contains: &|_| true,
            step_cost: cost::PROBE,
        };
        let first_rows = page.walk_ids(&walk, &mut (walk.len * cost::ID));

        let offer = |row| {
            let hash = order.hash(self.ids.get(row));
            page.offer(hash.as_slice().as_flattened(), row);
        };
        match first_rows {
            Some(rows) => rows.into_iter().for_each(offer),
            None => selected_rows.iter().for_each(offer),
        }
        page.finish()
    }
}

#[cfg(test)]
mod tests;
