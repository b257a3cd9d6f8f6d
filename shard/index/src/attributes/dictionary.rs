//! Sets of rows by ordered keys: the strings of an attribute, or its words.
//!
//! Most keys have a single row, so their entries lie one after the other in blocks, and take six bytes more than the key. An entry is the
//! length of its key, the key, the number of its rows, and these as ascending little-endian numbers. A key with many has a bitmap instead.

use std::collections::HashMap;

use roaring::RoaringBitmap;

use super::posting::bitmap_bytes;
use super::{ALLOCATION_BYTES, table_bytes};

/// Longest key, in bytes.
pub(super) const MAX_KEY_BYTES: usize = u8::MAX as usize;
/// A larger block is split.
const BLOCK_BYTES: usize = if cfg!(test) { 64 } else { 1024 };
/// Most rows in an entry.
const MAX_FEW: usize = if cfg!(test) { 5 } else { 128 };
/// Blocks grow by so much.
const GROWTH_BYTES: usize = 64;

/// The rows of a key.
#[derive(Clone, Copy)]
pub(super) enum Rows<'a> {
    Few(&'a [[u8; 4]]),
    Many(&'a RoaringBitmap),
}

impl<'a> Rows<'a> {
    /// Ascending.
    pub(super) fn iter(self) -> impl Iterator<Item = u32> + 'a {
        let (few, many) = match self {
            Self::Few(few) => (few, None),
            Self::Many(many) => (&[][..], Some(many)),
        };
        few.iter()
            .map(|row| u32::from_le_bytes(*row))
            .chain(many.into_iter().flatten())
    }

    /// Number of rows that are also in `others`, and the first of them.
    pub(super) fn among(self, others: &RoaringBitmap) -> (u64, Option<u32>) {
        let common = || self.iter().filter(|row| others.contains(*row));
        let count = if let Self::Many(many) = self {
            many.intersection_len(others)
        } else {
            common().count() as u64
        };
        (count, (count > 0).then(|| common().next()).flatten())
    }
}

/// The rows of all.
pub(super) fn union<'a>(all: impl IntoIterator<Item = Rows<'a>>) -> RoaringBitmap {
    let (mut union, mut few) = (RoaringBitmap::new(), Vec::new());
    for rows in all {
        match rows {
            Rows::Many(many) => union |= many,
            Rows::Few(_) => few.extend(rows.iter()),
        }
    }
    few.sort_unstable();
    union | RoaringBitmap::from_iter(few)
}

struct Entry<'a> {
    key: &'a [u8],
    rows: &'a [[u8; 4]],
    /// Where it begins and ends in its block.
    start: usize,
    end: usize,
}

fn entries(block: &[u8], mut start: usize) -> impl Iterator<Item = Entry<'_>> {
    std::iter::from_fn(move || {
        let count_at = start + 1 + usize::from(*block.get(start)?);
        let end = count_at + 1 + 4 * usize::from(block[count_at]);
        let (key, rows) = (&block[start + 1..count_at], block[count_at + 1..end].as_chunks().0);
        Some(Entry {
            key,
            rows,
            start: std::mem::replace(&mut start, end),
            end,
        })
    })
}

/// No key has more than [`MAX_KEY_BYTES`].
#[derive(Clone, Default)]
pub(super) struct Dictionary {
    /// None is empty.
    blocks: Vec<Vec<u8>>,
    /// Their entries have no rows.
    frequent: HashMap<Box<[u8]>, RoaringBitmap>,
}

impl Dictionary {
    /// The block in which a key belongs, the offset there, and its entry if it has one.
    fn find(&self, key: &[u8]) -> (usize, usize, Option<Entry<'_>>) {
        let at = self
            .blocks
            .partition_point(|block| &block[1..][..usize::from(block[0])] <= key)
            .saturating_sub(1);
        let block = self.blocks.get(at).map_or(&[][..], Vec::as_slice);
        match entries(block, 0).find(|entry| entry.key >= key) {
            Some(entry) => (at, entry.start, Some(entry).filter(|entry| entry.key == key)),
            None => (at, block.len(), None),
        }
    }

    fn rows<'a>(&'a self, entry: &Entry<'a>) -> Rows<'a> {
        let many = entry.rows.is_empty().then(|| self.frequent.get(entry.key)).flatten();
        many.map_or(Rows::Few(entry.rows), Rows::Many)
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<Rows<'_>> {
        self.find(key).2.map(|entry| self.rows(&entry))
    }

    /// The keys from `first` on, in order, with their rows.
    pub(super) fn from<'a>(&'a self, first: &[u8]) -> impl Iterator<Item = (&'a [u8], Rows<'a>)> + use<'a> {
        let (at, offset, _) = self.find(first);
        let starts = std::iter::once(offset).chain(std::iter::repeat(0));
        let all = self.blocks[at..]
            .iter()
            .zip(starts)
            .flat_map(|(block, start)| entries(block, start));
        all.map(|entry| (entry.key, self.rows(&entry)))
    }

    /// The rows of the keys that begin with `prefix`.
    pub(super) fn beginning_with<'a>(&'a self, prefix: &'a [u8]) -> impl Iterator<Item = Rows<'a>> {
        self.from(prefix)
            .take_while(move |(key, _)| key.starts_with(prefix))
            .map(|(_, rows)| rows)
    }

    pub(super) fn insert(&mut self, key: &[u8], row: u32) {
        match self.frequent.get_mut(key) {
            Some(many) => drop(many.insert(row)),
            None => self.change(key, |rows| {
                rows.binary_search(&row)
                    .err()
                    .into_iter()
                    .for_each(|at| rows.insert(at, row))
            }),
        }
    }

    pub(super) fn remove(&mut self, key: &[u8], row: u32) {
        if self
            .frequent
            .get_mut(key)
            .is_none_or(|many| many.remove(row) && many.is_empty())
        {
            self.frequent.remove(key);
            self.change(key, |rows| rows.retain(|own| *own != row));
        }
    }

    /// Changes the rows of a key that has no bitmap.
    fn change(&mut self, key: &[u8], change: impl FnOnce(&mut Vec<u32>)) {
        let (at, start, entry) = self.find(key);
        let end = entry.as_ref().map_or(start, |entry| entry.end);
        let mut rows = Vec::from_iter(Rows::Few(entry.map_or(&[], |entry| entry.rows)).iter());
        change(&mut rows);
        self.write(at, start..end, key, &rows);
    }

    /// Appends a key with its ascending `rows`. Returns `false` unless it is greater than all others, and not too long.
    pub(super) fn push(&mut self, key: &[u8], rows: &[u32]) -> bool {
        let (at, start, entry) = self.find(key);
        let is_last = entry.is_none() && at + 1 >= self.blocks.len() && start == self.blocks.last().map_or(0, Vec::len);
        let fits = is_last && key.len() <= MAX_KEY_BYTES;
        if fits {
            self.write(at, start..start, key, rows);
        }
        fits
    }

    /// Replaces a part of the block `at` with the entry of a key; with nothing if that has no rows.
    fn write(&mut self, at: usize, part: std::ops::Range<usize>, key: &[u8], rows: &[u32]) {
        let few = if rows.len() > MAX_FEW { &[] } else { rows };
        if few.len() < rows.len() {
            self.frequent.insert(key.into(), rows.iter().collect());
        }
        let mut entry = Vec::with_capacity(2 + key.len() + 4 * few.len());
        if !rows.is_empty() {
            entry.push(key.len() as u8);
            entry.extend_from_slice(key);
            entry.push(few.len() as u8);
            few.iter().for_each(|row| entry.extend(row.to_le_bytes()));
        }
        if self.blocks.is_empty() {
            self.blocks = vec![Vec::new()];
        }
        let block = &mut self.blocks[at];
        let length = block.len() - part.len() + entry.len();
        if length > block.capacity() {
            block.reserve_exact(length + GROWTH_BYTES.min(block.len()) - block.len());
        }
        block.splice(part, entry);
        let middle = || {
            entries(block, 0)
                .map(|entry| entry.start)
                .skip(1)
                .min_by_key(|start| start.abs_diff(length / 2))
        };
        if length == 0 {
            self.blocks.remove(at);
        } else if let Some(middle) = (length > BLOCK_BYTES).then(middle).flatten() {
            let second = block.split_off(middle);
            block.shrink_to_fit();
            self.blocks.insert(at + 1, second);
        }
    }

    /// Gives each row a new number, or drops it. Their order must stay.
    pub(super) fn map_rows(&mut self, new_row: impl Fn(u32) -> Option<u32>) {
        let (mut mapped, mut own) = (Self::default(), Vec::new());
        for (key, rows) in self.from(&[]) {
            own.clear();
            own.extend(rows.iter().filter_map(&new_row));
            let at = mapped.blocks.len().saturating_sub(1);
            let end = mapped.blocks.last().map_or(0, Vec::len);
            mapped.write(at, end..end, key, &own);
        }
        *self = mapped;
    }

    /// Allocated bytes.
    pub(super) fn memory_bytes(&self) -> usize {
        let allocation = |bytes: usize| if bytes == 0 { 0 } else { bytes + ALLOCATION_BYTES };
        let blocks: usize = self.blocks.iter().map(|block| allocation(block.capacity())).sum();
        let frequent: usize = self
            .frequent
            .iter()
            .map(|(key, many)| allocation(key.len()) + bitmap_bytes(many))
            .sum();
        allocation(self.blocks.capacity() * size_of::<Vec<u8>>()) + blocks + table_bytes(&self.frequent) + frequent
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn it_is_an_ordered_map_of_sets(steps in prop::collection::vec(("[ab]{0,3}|c{255}", 0u32..9, 0..40), 0..400)) {
            let (mut own, mut model) = (Dictionary::default(), BTreeSet::new());
            for (key, row, kind) in steps {
                match kind {
                    0 => {
                        own.map_rows(|old| old.checked_sub(1));
                        model = model.into_iter().filter_map(|(key, row): (String, u32)| Some((key, row.checked_sub(1)?))).collect();
                    }
                    1..15 => {
                        own.remove(key.as_bytes(), row);
                        model.remove(&(key.clone(), row));
                    }
                    _ => {
                        own.insert(key.as_bytes(), row);
                        model.insert((key.clone(), row));
                    }
                }
                let mut expected = BTreeMap::<_, Vec<_>>::new();
                model.range((key.clone(), 0)..).for_each(|(key, row)| expected.entry(key.as_bytes()).or_default().push(*row));
                prop_assert_eq!(own.get(key.as_bytes()).map(|rows| Vec::from_iter(rows.iter())), expected.get(key.as_bytes()).cloned());
                let found = Vec::from_iter(own.from(key.as_bytes()).map(|(key, rows)| (key, Vec::from_iter(rows.iter()))));
                prop_assert_eq!(found, Vec::from_iter(expected));
            }
        }
    }
}
