//! The rows sorted by image ID, or by a hash of it, for ID prefixes, pages and ties.
//!
//! Each order takes four bytes for each row. It is built when a read first needs it, and writes then keep it up to
//! date. It is dropped when the rows are renumbered, and is not part of checkpoints.

use std::ops::Range;
use std::sync::OnceLock;

use omma_cluster::slot::shuffle_key;

use super::ALLOCATION_OVERHEAD_BYTES;
use super::cost::count_visits;
use super::ids::Ids;

/// The typical number of rows in a block. A write shifts at most one block.
const BLOCK_ROWS: usize = if cfg!(test) { 4 } else { 1024 };
/// The spare capacity that a block gets when it grows. Doubling the capacity would waste too much memory.
const GROWTH_ROWS: usize = 64;
/// The number of bytes of each ID that one round of sorting compares.
const DIGIT_BYTES: usize = 7;

/// An order that depends only on the image IDs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum IdOrder {
    Ascending,
    /// By the hash of the ID, and then by the ID.
    Shuffled,
}

impl IdOrder {
    /// Returns the bytes that precede an ID in its sort key.
    pub(super) fn hash(self, id: &[u8]) -> Option<[u8; 8]> {
        (self == Self::Shuffled).then(|| shuffle_key(id))
    }
}

/// The rows in each [`IdOrder`] that has been used.
#[derive(Default)]
pub(super) struct IdOrders([OnceLock<SortedRows>; 2]);

impl IdOrders {
    pub(super) fn get(&self, order: IdOrder, ids: &Ids) -> &SortedRows {
        self.0[order as usize].get_or_init(|| SortedRows::new(order, ids))
    }

    /// Adds a row whose ID is already in `ids`.
    pub(super) fn insert(&mut self, row: u32, ids: &Ids) {
        for rows in self.0.iter_mut().filter_map(OnceLock::get_mut) {
            rows.insert(row, ids);
        }
    }

    pub(super) fn memory_bytes(&self) -> usize {
        let blocks = self.0.iter().filter_map(OnceLock::get).flat_map(|rows| &rows.blocks);
        blocks
            .map(|block| size_of_val(block) + block.capacity() * size_of::<u32>() + ALLOCATION_OVERHEAD_BYTES)
            .sum()
    }
}

/// A place in [`SortedRows`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Position {
    block: usize,
    offset: usize,
}

/// All rows, including removed ones, in one [`IdOrder`].
pub(super) struct SortedRows {
    order: IdOrder,
    /// No block is empty.
    blocks: Vec<Vec<u32>>,
}

impl SortedRows {
    fn new(order: IdOrder, ids: &Ids) -> Self {
        let hash = |row| order.hash(ids.get(row)).map_or(0, u64::from_be_bytes);
        let mut entries: Vec<(u64, u32)> = (0..ids.len() as u32).map(|row| (hash(row), row)).collect();
        sort_by_digits(&mut entries, ids, 0);

        let to_block = |entries: &[(u64, u32)]| entries.iter().map(|(_, row)| *row).collect();
        Self {
            order,
            blocks: entries.chunks(BLOCK_ROWS).map(to_block).collect(),
        }
    }

    fn insert(&mut self, row: u32, ids: &Ids) {
        let order = self.order;
        let id = ids.get(row);
        let key = (order.hash(id), id);
        let position = self.seek(ids, |other| (order.hash(other), other) <= key);
        let Some(block) = self.blocks.get_mut(position.block) else {
            self.blocks.push(vec![row]);
            return;
        };

        if block.len() == block.capacity() {
            block.reserve_exact(GROWTH_ROWS);
        }
        block.insert(position.offset, row);
        if 2 * block.len() > 3 * BLOCK_ROWS {
            let second_half = block.split_off(block.len() / 2);
            block.shrink_to_fit();
            self.blocks.insert(position.block + 1, second_half);
        }
    }

    /// Returns the position after the leading rows whose IDs satisfy `is_before`.
    pub(super) fn seek(&self, ids: &Ids, is_before: impl Fn(&[u8]) -> bool) -> Position {
        let is_row_before = |row: &u32| is_before(ids.get(*row));
        let block = self.blocks.partition_point(|rows| is_row_before(&rows[0]));
        let block = block.saturating_sub(1);
        Position {
            block,
            offset: self
                .blocks
                .get(block)
                .map_or(0, |rows| rows.partition_point(is_row_before)),
        }
    }

    /// Returns a range that has all rows whose IDs begin with `prefix`. In ascending order, it has no others.
    pub(super) fn prefix_range(&self, ids: &Ids, prefix: &[u8]) -> Range<Position> {
        if self.order == IdOrder::Shuffled || prefix.is_empty() {
            let end = Position {
                block: self.blocks.len().saturating_sub(1),
                offset: self.blocks.last().map_or(0, Vec::len),
            };
            return Position { block: 0, offset: 0 }..end;
        }
        self.seek(ids, |id| id < prefix)..self.seek(ids, |id| id < prefix || id.starts_with(prefix))
    }

    /// Estimates the number of rows in `range`.
    pub(super) fn estimate_len(&self, Range { start, end }: Range<Position>) -> usize {
        match end.block.checked_sub(start.block + 1) {
            Some(inner_blocks) => {
                self.blocks[start.block].len() - start.offset + inner_blocks * BLOCK_ROWS + end.offset
            }
            None => end.offset.saturating_sub(start.offset),
        }
    }

    /// Iterates in order over the rows in `range`, which is empty if it ends before its start.
    pub(super) fn iter(&self, Range { start, end }: Range<Position>) -> impl Iterator<Item = u32> {
        let blocks = self.blocks.iter().enumerate().take(end.block + 1).skip(start.block);
        let slices = blocks.map(move |(block, rows)| {
            let first = if block == start.block { start.offset } else { 0 };
            let last = if block == end.block { end.offset } else { rows.len() };
            &rows[first.min(last)..last]
        });
        slices.flatten().copied().inspect(|_| count_visits(1))
    }
}

/// Sorts `entries` by their numbers, and those with equal numbers by their IDs from byte `depth` on.
///
/// Each round replaces the numbers with the next bytes of the IDs. Comparing the IDs themselves would miss the CPU
/// cache in every comparison.
fn sort_by_digits(entries: &mut [(u64, u32)], ids: &Ids, depth: usize) {
    entries.sort_unstable();
    for ties in entries.chunk_by_mut(|a, b| a.0 == b.0).filter(|ties| ties.len() > 1) {
        for (digit, row) in &mut *ties {
            let rest = ids.get(*row).get(depth..).unwrap_or_default();
            let len = rest.len().min(DIGIT_BYTES);
            // The last byte puts an ID before the longer ones that continue with zeros.
            let mut bytes = [0; DIGIT_BYTES + 1];
            bytes[..len].copy_from_slice(&rest[..len]);
            bytes[DIGIT_BYTES] = len as u8;
            *digit = u64::from_be_bytes(bytes);
        }
        if ties.iter().any(|(digit, _)| *digit != 0) {
            sort_by_digits(ties, ids, depth + DIGIT_BYTES);
        }
    }
}

#[cfg(test)]
proptest::proptest! {
    #[test]
    fn rows_are_sorted_whether_added_before_or_after_the_first_use(
        all_ids in proptest::collection::vec("(c{6}|c{13})?[\\x00ab]{0,3}", 0..60),
        built_at in 0usize..60,
        prefix in "(c{6})?[ab]{0,2}",
    ) {
        for order in [IdOrder::Ascending, IdOrder::Shuffled] {
            let mut ids = Ids::default();
            let mut orders = IdOrders::default();
            for (row, id) in all_ids.iter().enumerate() {
                if row == built_at {
                    orders.get(order, &ids);
                }
                ids.push(id.as_bytes());
                orders.insert(row as u32, &ids);
            }

            let mut expected: Vec<&[u8]> = all_ids.iter().map(String::as_bytes).collect();
            expected.retain(|id| order == IdOrder::Shuffled || id.starts_with(prefix.as_bytes()));
            expected.sort_by_key(|id| (order.hash(id), *id));
            let rows = orders.get(order, &ids);
            let range = rows.prefix_range(&ids, prefix.as_bytes());
            assert_eq!(rows.iter(range).map(|row| ids.get(row)).collect::<Vec<_>>(), expected);
        }
    }
}
