//! Completes a page that is sorted by an attribute.
//!
//! The index keeps only a prefix of each long string, so the order of such strings depends on the stored records.
//! Reading them is slow, and therefore happens after the index has been unlocked.

use std::collections::BinaryHeap;

use omma_cluster::attribute_order::{Direction, sort_value};
use omma_common::attribute_keys::StringDigest;
use omma_proto::v1::AttributeValue;

use super::{PageBuilder, SortKey};
use crate::attributes::ids::Ids;
use crate::attributes::keys::Keys;

/// The candidates for one page of a list. It holds no lock, and later changes of the index do not affect it.
pub struct SortedPage {
    /// A max-heap of the best sort keys that are known, with their rows.
    heap: BinaryHeap<(SortKey, u32)>,
    /// The candidates whose sort keys are unknown. Rows with the same digest have the same sort value.
    long_strings: Vec<(Option<StringDigest>, u32)>,
    direction: Direction,
    /// The sort key of the last image on the previous page.
    after: SortKey,
    count: usize,
    ids: Ids,
    keys: Keys,
}

impl SortedPage {
    pub(super) fn new(page: PageBuilder<'_>, direction: Direction) -> Self {
        let mut heap = page.heap;
        heap.retain(|(_, row)| !page.long_strings.contains_key(row));
        Self {
            heap,
            long_strings: page.long_strings.iter().map(|(row, digest)| (*digest, *row)).collect(),
            direction,
            after: page.options.after.to_vec(),
            count: page.options.count,
            ids: page.index.ids.clone(),
            keys: page.index.keys.clone(),
        }
    }

    /// Returns the sort keys and record keys of the page, in order.
    ///
    /// `read_value` returns the sort attribute of the record with a given key, as of the time when the page was found.
    /// It is called about once for each distinct long string that shares its prefix with a string on this page.
    ///
    /// # Errors
    /// Fails if `read_value` fails.
    pub fn finish<E>(
        mut self,
        mut read_value: impl FnMut(u64) -> Result<AttributeValue, E>,
    ) -> Result<Vec<(SortKey, u64)>, E> {
        self.long_strings.sort_unstable();
        for rows in self.long_strings.chunk_by(|(a, _), (b, _)| a.is_some() && a == b) {
            let (_, first_row) = rows[0];
            let Some(value) = sort_value(&read_value(self.keys.key(first_row))?, self.direction) else {
                continue;
            };
            for (_, row) in rows {
                let sort_key = [value.as_slice(), self.ids.get(*row)].concat();
                if sort_key > self.after {
                    self.heap.push((sort_key, *row));
                }
                if self.heap.len() > self.count {
                    self.heap.pop();
                }
            }
        }

        let entries = self.heap.into_sorted_vec().into_iter();
        Ok(entries.map(|(sort_key, row)| (sort_key, self.keys.key(row))).collect())
    }
}
