//! A term dictionary: a sorted map from byte strings to sets of rows. It holds the strings or the words of an
//! attribute.
//!
//! Most keys have a single row. To store them compactly, entries are packed into blocks of bytes. An entry consists of
//! the key's length (one byte), the key, the number of rows (one byte), and the rows as ascending little-endian `u32`s.
//! If a key has many rows, its entry lists none, and the rows are kept as a bitmap in a separate hash map.
//!
//! A *row* is the dense number that identifies a record within the attribute index.

use std::cmp::Ordering;
use std::collections::HashMap;

use omma_cluster::attribute_order::Direction;
use roaring::{MultiOps, RoaringBitmap};

use super::cost::{self, Estimate, count_visits};
use super::posting::bitmap_bytes;
use super::{ALLOCATION_OVERHEAD_BYTES, hash_table_bytes, row_sets};

/// The maximum length of a key, which must fit into one byte.
pub(super) const MAX_KEY_BYTES: usize = u8::MAX as usize;
/// A block that grows beyond this size is split.
const MAX_BLOCK_BYTES: usize = if cfg!(test) { 64 } else { 1024 };
/// The maximum number of rows that are stored in an entry. A key with more rows gets a bitmap.
const MAX_INLINE_ROWS: usize = if cfg!(test) { 5 } else { 128 };
/// The spare capacity that a block gets when it grows. Doubling the capacity would waste too much memory.
const GROWTH_BYTES: usize = 64;
/// A range of keys is estimated from this many blocks, in addition to the first and the last one.
const SAMPLED_BLOCKS: usize = 4;

/// The rows of a key.
#[derive(Clone, Copy)]
pub(super) enum Rows<'a> {
    Inline(&'a [[u8; 4]]),
    Bitmap(&'a RoaringBitmap),
}

impl<'a> Rows<'a> {
    /// Iterates over the rows in ascending order.
    pub(super) fn iter(self) -> impl Iterator<Item = u32> + 'a {
        let (inline, bitmap) = match self {
            Self::Inline(inline) => (inline, None),
            Self::Bitmap(bitmap) => (&[][..], Some(bitmap)),
        };
        let inline_rows = inline.iter().map(|row| u32::from_le_bytes(*row));
        inline_rows
            .chain(bitmap.into_iter().flatten())
            .inspect(|_| count_visits(1))
    }

    pub(super) fn len(self) -> u64 {
        match self {
            Self::Bitmap(bitmap) => bitmap.len(),
            Self::Inline(inline) => inline.len() as u64,
        }
    }

    pub(super) fn contains(self, row: u32) -> bool {
        match self {
            Self::Bitmap(bitmap) => bitmap.contains(row),
            Self::Inline(inline) => inline
                .binary_search_by_key(&row, |row| u32::from_le_bytes(*row))
                .is_ok(),
        }
    }

    /// Estimates one pass over the rows.
    pub(super) fn estimate(self) -> Estimate {
        match self {
            Self::Bitmap(bitmap) => row_sets::estimate(bitmap),
            Self::Inline(inline) => Estimate {
                rows: inline.len() as f64,
                cost: inline.len() as f64 * cost::PROBE,
            },
        }
    }

    /// Counts the rows that are also in `other`.
    pub(super) fn intersection_len(self, other: &RoaringBitmap) -> u64 {
        match self {
            Self::Bitmap(bitmap) => row_sets::intersection_len(bitmap, other),
            Self::Inline(_) => self.iter().filter(|row| other.contains(*row)).count() as u64,
        }
    }

    /// Returns the first row that is also in `other`.
    pub(super) fn first_in(self, other: &RoaringBitmap) -> Option<u32> {
        match self {
            Self::Bitmap(bitmap) if other.len() < bitmap.len() => other.iter().find(|row| bitmap.contains(*row)),
            _ => self.iter().find(|row| other.contains(*row)),
        }
    }
}

/// Returns the union of several sets of rows.
pub(super) fn union<'a>(sets: impl IntoIterator<Item = Rows<'a>>) -> RoaringBitmap {
    let mut bitmaps = Vec::new();
    let mut inline_rows = Vec::new();
    for rows in sets {
        match rows {
            Rows::Bitmap(bitmap) => bitmaps.push(bitmap),
            Rows::Inline(_) => inline_rows.extend(rows.iter()),
        }
    }

    inline_rows.sort_unstable();
    bitmaps.union() | inline_rows.into_iter().collect::<RoaringBitmap>()
}

/// Returns the rows in `scope` that are in any of `sets`, without copying the sets that are larger than the scope.
pub(super) fn union_within<'a>(sets: impl IntoIterator<Item = Rows<'a>>, scope: &RoaringBitmap) -> RoaringBitmap {
    let scope_len = scope.len();
    let mut parts = Vec::new();
    let small_sets = sets.into_iter().filter(|rows| match rows {
        Rows::Bitmap(bitmap) if bitmap.len() > scope_len => {
            parts.push(row_sets::intersection(bitmap, scope));
            false
        }
        _ => true,
    });
    let rows = row_sets::restrict(union(small_sets), scope);
    parts.into_iter().chain([rows]).union()
}

/// The estimated size of a range of keys.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Extent {
    pub(super) keys: f64,
    /// The sum over the rows of all keys.
    pub(super) postings: Estimate,
}

impl Extent {
    /// Estimates the union of the rows.
    pub(super) fn estimate(self) -> Estimate {
        Estimate {
            cost: self.keys * cost::DICTIONARY_KEY + self.postings.cost,
            ..self.postings
        }
    }
}

/// A parsed entry of a block.
struct Entry<'a> {
    key: &'a [u8],
    rows: &'a [[u8; 4]],
    /// The offset in the block at which the entry begins.
    start: usize,
    /// The offset in the block at which the next entry begins.
    end: usize,
}

/// Iterates over the entries of `block`, beginning with the one at `offset`.
fn entries(block: &[u8], mut offset: usize) -> impl Iterator<Item = Entry<'_>> {
    std::iter::from_fn(move || {
        let start = offset;
        let key_end = start + 1 + usize::from(*block.get(start)?);
        let row_count = usize::from(block[key_end]);
        let end = key_end + 1 + 4 * row_count;
        offset = end;
        count_visits(1);

        Some(Entry {
            key: &block[start + 1..key_end],
            rows: block[key_end + 1..end].as_chunks().0,
            start,
            end,
        })
    })
}

/// The position at which a key is stored, or would have to be inserted.
struct KeyPosition<'a> {
    block_index: usize,
    /// The offset within the block.
    offset: usize,
    /// The key's entry, if it exists.
    entry: Option<Entry<'a>>,
}

/// A sorted map from keys of at most [`MAX_KEY_BYTES`] to non-empty sets of rows.
#[derive(Clone, Default)]
pub(super) struct Dictionary {
    /// The entries, sorted by key. No block is empty.
    blocks: Vec<Vec<u8>>,
    /// The rows of the keys that had more than [`MAX_INLINE_ROWS`]. The entries of these keys have no inline rows.
    bitmaps: HashMap<Box<[u8]>, RoaringBitmap>,
}

impl Dictionary {
    fn find(&self, key: &[u8]) -> KeyPosition<'_> {
        let starts_at_or_before_key = |block: &Vec<u8>| {
            let first_key = &block[1..][..usize::from(block[0])];
            first_key <= key
        };
        let block_index = self.blocks.partition_point(starts_at_or_before_key).saturating_sub(1);
        let block = self.blocks.get(block_index).map_or(&[][..], Vec::as_slice);

        let next_entry = entries(block, 0).find(|entry| entry.key >= key);
        KeyPosition {
            block_index,
            offset: next_entry.as_ref().map_or(block.len(), |entry| entry.start),
            entry: next_entry.filter(|entry| entry.key == key),
        }
    }

    fn rows<'a>(&'a self, entry: &Entry<'a>) -> Rows<'a> {
        if entry.rows.is_empty()
            && let Some(bitmap) = self.bitmaps.get(entry.key)
        {
            return Rows::Bitmap(bitmap);
        }
        Rows::Inline(entry.rows)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.blocks.is_empty()
    }

    /// Counts the leading blocks whose first keys satisfy `predicate`.
    fn count_blocks(&self, predicate: impl Fn(&[u8]) -> bool) -> usize {
        let first_key_matches = |block: &Vec<u8>| entries(block, 0).next().is_some_and(|entry| predicate(entry.key));
        self.blocks.partition_point(first_key_matches)
    }

    /// Estimates a range of keys from a sample. `compare` returns `Less` for a key below the range, `Equal` inside it,
    /// and `Greater` above it.
    pub(super) fn extent(&self, compare: impl Fn(&[u8]) -> Ordering) -> Extent {
        let start = self.count_blocks(|key| compare(key).is_lt()).saturating_sub(1);
        let end = self.count_blocks(|key| compare(key).is_le()).max(start);
        let mut extent = Extent::default();
        let mut add_block = |block: &[u8], weight: f64| {
            for entry in entries(block, 0).filter(|entry| compare(entry.key).is_eq()) {
                let posting = self.rows(&entry).estimate();
                extent.keys += weight;
                extent.postings.rows += weight * posting.rows;
                extent.postings.cost += weight * posting.cost;
            }
        };

        match &self.blocks[start..end] {
            [] => {}
            [only] => add_block(only, 1.0),
            [first, inner @ .., last] => {
                add_block(first, 1.0);
                add_block(last, 1.0);
                for part in inner.chunks(inner.len().div_ceil(SAMPLED_BLOCKS).max(1)) {
                    add_block(&part[part.len() / 2], part.len() as f64);
                }
            }
        }
        extent
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<Rows<'_>> {
        self.find(key).entry.map(|entry| self.rows(&entry))
    }

    /// Iterates in order over all keys, with their rows.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&[u8], Rows<'_>)> {
        self.iter_from(&[])
    }

    /// Iterates in order over the keys that are greater than or equal to `first`, with their rows.
    pub(super) fn iter_from<'a>(&'a self, first: &[u8]) -> impl Iterator<Item = (&'a [u8], Rows<'a>)> + use<'a> {
        let position = self.find(first);
        // Read the first block from the key's position, and all later blocks from their start.
        let offsets = std::iter::once(position.offset).chain(std::iter::repeat(0));
        self.blocks[position.block_index..]
            .iter()
            .zip(offsets)
            .flat_map(|(block, offset)| entries(block, offset))
            .map(|entry| (entry.key, self.rows(&entry)))
    }

    /// Iterates in order over the keys, with their rows, and skips the leading keys that satisfy `is_before_start`.
    pub(super) fn iter_after(
        &self,
        is_before_start: impl Fn(&[u8]) -> bool,
    ) -> impl Iterator<Item = (&[u8], Rows<'_>)> {
        let first_block = self.count_blocks(&is_before_start).saturating_sub(1);
        self.blocks[first_block..]
            .iter()
            .flat_map(|block| entries(block, 0))
            .skip_while(move |entry| is_before_start(entry.key))
            .map(|entry| (entry.key, self.rows(&entry)))
    }

    /// Like [`Dictionary::iter_after`], but in either direction.
    pub(super) fn iter_in<'a>(
        &'a self,
        direction: Direction,
        is_before_start: impl Fn(&[u8]) -> bool + 'a,
    ) -> Box<dyn Iterator<Item = (&'a [u8], Rows<'a>)> + 'a> {
        if direction == Direction::Ascending {
            return Box::new(self.iter_after(is_before_start));
        }
        let blocks = &self.blocks[..self.count_blocks(|key| !is_before_start(key))];
        let descending = blocks
            .iter()
            .flat_map(|block| entries(block, 0).collect::<Vec<_>>())
            .rev()
            .skip_while(move |entry| is_before_start(entry.key));
        Box::new(descending.map(|entry| (entry.key, self.rows(&entry))))
    }

    /// Iterates over the rows of each key that begins with `prefix`.
    pub(super) fn rows_with_prefix<'a>(&'a self, prefix: &'a [u8]) -> impl Iterator<Item = Rows<'a>> {
        self.iter_from(prefix)
            .take_while(move |(key, _)| key.starts_with(prefix))
            .map(|(_, rows)| rows)
    }

    pub(super) fn insert(&mut self, key: &[u8], row: u32) {
        if let Some(bitmap) = self.bitmaps.get_mut(key) {
            bitmap.insert(row);
            return;
        }

        self.update_inline_rows(key, |rows| {
            if let Err(position) = rows.binary_search(&row) {
                rows.insert(position, row);
            }
        });
    }

    pub(super) fn remove(&mut self, key: &[u8], row: u32) {
        if let Some(bitmap) = self.bitmaps.get_mut(key) {
            let was_present = bitmap.remove(row);
            if !was_present || !bitmap.is_empty() {
                return;
            }
            // The key has lost its last row. The update below deletes its entry.
            self.bitmaps.remove(key);
        }

        self.update_inline_rows(key, |rows| rows.retain(|existing| *existing != row));
    }

    /// Applies `update` to the rows of a key that has no bitmap.
    fn update_inline_rows(&mut self, key: &[u8], update: impl FnOnce(&mut Vec<u32>)) {
        let KeyPosition {
            block_index,
            offset,
            entry,
        } = self.find(key);
        let end = entry.as_ref().map_or(offset, |entry| entry.end);
        let mut rows: Vec<u32> = Rows::Inline(entry.map_or(&[], |entry| entry.rows)).iter().collect();

        update(&mut rows);
        self.write(block_index, offset..end, key, &rows);
    }

    /// Appends a key with its ascending `rows`.
    ///
    /// Returns `false`, and changes nothing, if the key is too long or is not greater than all existing keys.
    pub(super) fn push(&mut self, key: &[u8], rows: &[u32]) -> bool {
        let KeyPosition {
            block_index,
            offset,
            entry,
        } = self.find(key);
        let is_last_block = block_index + 1 >= self.blocks.len();
        let is_last = entry.is_none() && is_last_block && offset == self.blocks.last().map_or(0, Vec::len);
        if !is_last || key.len() > MAX_KEY_BYTES {
            return false;
        }

        self.write(block_index, offset..offset, key, rows);
        true
    }

    /// Like [`Dictionary::push`], but does not check the key.
    pub(super) fn append(&mut self, key: &[u8], rows: &[u32]) {
        let last_block = self.blocks.len().saturating_sub(1);
        let end = self.blocks.last().map_or(0, Vec::len);
        self.write(last_block, end..end, key, rows);
    }

    /// Replaces the bytes `range` of a block with an entry for `key`, or with nothing if `rows` is empty.
    fn write(&mut self, block_index: usize, range: std::ops::Range<usize>, key: &[u8], rows: &[u32]) {
        let mut inline_rows = rows;
        if rows.len() > MAX_INLINE_ROWS {
            self.bitmaps.insert(key.into(), rows.iter().collect());
            inline_rows = &[];
        }

        let mut entry = Vec::with_capacity(2 + key.len() + 4 * inline_rows.len());
        if !rows.is_empty() {
            entry.push(key.len() as u8);
            entry.extend_from_slice(key);
            entry.push(inline_rows.len() as u8);
            for row in inline_rows {
                entry.extend(row.to_le_bytes());
            }
        }

        if self.blocks.is_empty() {
            self.blocks = vec![Vec::new()];
        }
        let block = &mut self.blocks[block_index];
        let new_length = block.len() - range.len() + entry.len();
        if new_length > block.capacity() {
            block.reserve_exact(new_length + GROWTH_BYTES.min(block.len()) - block.len());
        }
        block.splice(range, entry);

        if new_length == 0 {
            self.blocks.remove(block_index);
        } else if new_length > MAX_BLOCK_BYTES {
            self.split_block(block_index);
        }
    }

    /// Splits a block at the entry boundary that is closest to its middle. A block with a single entry is left alone.
    fn split_block(&mut self, block_index: usize) {
        let block = &mut self.blocks[block_index];
        let middle = block.len() / 2;
        let boundaries = entries(block, 0).map(|entry| entry.start).skip(1);
        let Some(boundary) = boundaries.min_by_key(|start| start.abs_diff(middle)) else {
            return;
        };

        let second_half = block.split_off(boundary);
        block.shrink_to_fit();
        self.blocks.insert(block_index + 1, second_half);
    }

    /// Replaces each row with `new_row(row)`, or drops it if that is `None`. The mapping must preserve the order of
    /// rows.
    pub(super) fn map_rows(&mut self, new_row: impl Fn(u32) -> Option<u32>) {
        let mut mapped = Self::default();
        let mut mapped_rows = Vec::new();
        for (key, rows) in self.iter() {
            mapped_rows.clear();
            mapped_rows.extend(rows.iter().filter_map(&new_row));
            mapped.append(key, &mapped_rows);
        }
        *self = mapped;
    }

    /// Estimates the allocated memory.
    pub(super) fn memory_bytes(&self) -> usize {
        let allocation_bytes = |bytes: usize| {
            if bytes == 0 {
                0
            } else {
                bytes + ALLOCATION_OVERHEAD_BYTES
            }
        };
        let blocks: usize = self.blocks.iter().map(|block| allocation_bytes(block.capacity())).sum();
        let bitmaps: usize = self
            .bitmaps
            .iter()
            .map(|(key, bitmap)| allocation_bytes(key.len()) + bitmap_bytes(bitmap))
            .sum();
        let block_list_bytes = allocation_bytes(self.blocks.capacity() * size_of::<Vec<u8>>());
        block_list_bytes + blocks + hash_table_bytes(&self.bitmaps) + bitmaps
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_dictionary_behaves_like_an_ordered_map_of_sets(steps in prop::collection::vec(("[ab]{0,3}|c{255}", 0u32..9, 0..40), 0..400)) {
            let mut dictionary = Dictionary::default();
            let mut model = BTreeSet::new();
            for (key, row, operation) in steps {
                match operation {
                    0 => {
                        dictionary.map_rows(|old| old.checked_sub(1));
                        model = model.into_iter().filter_map(|(key, row): (String, u32)| Some((key, row.checked_sub(1)?))).collect();
                    }
                    1..15 => {
                        dictionary.remove(key.as_bytes(), row);
                        model.remove(&(key.clone(), row));
                    }
                    _ => {
                        dictionary.insert(key.as_bytes(), row);
                        model.insert((key.clone(), row));
                    }
                }

                let mut expected = BTreeMap::<_, Vec<_>>::new();
                for (key, row) in model.range((key.clone(), 0)..) {
                    expected.entry(key.as_bytes()).or_default().push(*row);
                }
                let to_vec = |rows: Rows<'_>| rows.iter().collect::<Vec<u32>>();
                prop_assert_eq!(dictionary.get(key.as_bytes()).map(to_vec), expected.get(key.as_bytes()).cloned());
                let found: Vec<_> = dictionary.iter_from(key.as_bytes()).map(|(key, rows)| (key, to_vec(rows))).collect();
                prop_assert_eq!(found, expected.into_iter().collect::<Vec<_>>());
            }
        }
    }
}
