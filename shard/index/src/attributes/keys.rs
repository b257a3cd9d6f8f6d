//! Maps rows to record keys, and keys to rows.
//!
//! The index identifies a record externally by its *key*, and internally by its *row*, a dense number assigned in key
//! order.

use std::sync::Arc;

use crate::simd::int8::{PREFETCH_BATCH, prefetch};

/// The number of keys per chunk.
const CHUNK_KEYS: usize = 4096;

/// The number of keys per block. A lookup finds the chunk, then the block within it, and then the key.
const BLOCK_KEYS: usize = 32;

/// The key of each row, in ascending order. A clone shares all memory until it changes.
#[derive(Debug, Clone, Default)]
pub(super) struct Keys {
    full: Arc<FullChunks>,
    /// The keys after the last full chunk.
    tail: Arc<Vec<u64>>,
}

#[derive(Debug, Clone, Default)]
struct FullChunks {
    chunks: Vec<Arc<[u64]>>,
    /// The first key of each chunk. Lookups search `chunk_starts` and `block_starts` first, because these are small
    /// enough to stay in the CPU cache, whereas the full list of keys is not.
    chunk_starts: Vec<u64>,
    /// For each chunk, the first key of each of its blocks.
    block_starts: Vec<Arc<[u64]>>,
}

/// The result of looking up a key in the chunk and block starts, without reading the full list of keys.
enum Location<'a> {
    /// The key's block has no gaps, so its row is already known.
    Row(usize),
    /// If the key exists, it is one of `keys`.
    Within { first_row: usize, keys: &'a [u64] },
}

impl Location<'_> {
    fn find(&self, key: u64) -> Option<u32> {
        match self {
            Self::Row(row) => Some(*row as u32),
            Self::Within { first_row, keys } => Some((first_row + keys.binary_search(&key).ok()?) as u32),
        }
    }
}

impl Keys {
    pub(super) fn len(&self) -> usize {
        self.full.chunks.len() * CHUNK_KEYS + self.tail.len()
    }

    pub(super) fn last(&self) -> Option<u64> {
        self.tail
            .last()
            .or_else(|| self.full.chunks.last().and_then(|chunk| chunk.last()))
            .copied()
    }

    /// Appends a key, which must be greater than all others.
    pub(super) fn push(&mut self, key: u64) {
        let tail = Arc::make_mut(&mut self.tail);
        tail.push(key);
        if tail.len() == CHUNK_KEYS {
            let full = Arc::make_mut(&mut self.full);
            full.chunk_starts.push(tail[0]);
            full.block_starts
                .push(tail.iter().step_by(BLOCK_KEYS).copied().collect());
            full.chunks.push(tail.as_slice().into());
            tail.clear();
        }
    }

    /// Returns the key of `row`, which must exist.
    pub(super) fn key(&self, row: u32) -> u64 {
        self.chunk(row as usize / CHUNK_KEYS)[row as usize % CHUNK_KEYS]
    }

    fn chunk(&self, index: usize) -> &[u64] {
        self.full.chunks.get(index).map_or(self.tail.as_slice(), |chunk| chunk)
    }

    /// Counts the rows whose keys are less than or equal to `key`. Rows start at 0, so the count is also the number of
    /// the first row with a greater key.
    pub(super) fn count_at_most(&self, key: u64) -> u32 {
        let chunk = self.full.chunks.partition_point(|chunk| chunk[CHUNK_KEYS - 1] <= key);
        (chunk * CHUNK_KEYS + self.chunk(chunk).partition_point(|&existing| existing <= key)) as u32
    }

    /// Returns the row of `key`, or `None` if the key is unknown.
    pub(super) fn row_of(&self, key: u64) -> Option<u32> {
        self.locate(key)?.find(key)
    }

    /// Calls [`Self::row_of`] for each key, but lets the cache misses of the lookups overlap.
    pub(super) fn rows_of(&self, keys: &[u64]) -> Vec<Option<u32>> {
        let mut rows = Vec::with_capacity(keys.len());
        for batch in keys.chunks(PREFETCH_BATCH) {
            let locations: Vec<_> = batch.iter().map(|key| self.locate(*key)).collect();
            for (location, key) in locations.into_iter().zip(batch) {
                rows.push(location.and_then(|location| location.find(*key)));
            }
        }
        rows
    }

    /// Finds the block of `key`, and starts loading it into the CPU cache.
    fn locate(&self, key: u64) -> Option<Location<'_>> {
        if self.tail.first().is_some_and(|first| *first <= key) {
            return Some(Location::Within {
                first_row: self.full.chunks.len() * CHUNK_KEYS,
                keys: &self.tail,
            });
        }

        // Given the first keys of some chunks or blocks, returns the index of the only one that can contain `key`.
        let find_containing_index = |starts: &[u64]| starts.partition_point(|&start| start <= key).checked_sub(1);
        let chunk = find_containing_index(&self.full.chunk_starts)?;
        let starts = &self.full.block_starts[chunk];
        let block = find_containing_index(starts)?;
        let first_row = chunk * CHUNK_KEYS + block * BLOCK_KEYS;

        // The records of one batch write have consecutive keys, so many blocks have no gaps.
        if starts
            .get(block + 1)
            .is_some_and(|next| next - starts[block] == BLOCK_KEYS as u64)
        {
            return Some(Location::Row(first_row + (key - starts[block]) as usize));
        }
        let keys = &self.full.chunks[chunk][block * BLOCK_KEYS..][..BLOCK_KEYS];
        prefetch(keys);
        Some(Location::Within { first_row, keys })
    }

    /// Returns all keys, indexed by row.
    pub(super) fn to_vec(&self) -> Vec<u64> {
        self.full
            .chunks
            .iter()
            .flat_map(|chunk| chunk.iter())
            .chain(self.tail.iter())
            .copied()
            .collect()
    }

    pub(super) fn memory_bytes(&self) -> usize {
        (self.full.chunks.len() * (CHUNK_KEYS + CHUNK_KEYS / BLOCK_KEYS)
            + self.tail.capacity()
            + self.full.chunk_starts.capacity())
            * size_of::<u64>()
    }
}

impl FromIterator<u64> for Keys {
    fn from_iter<I: IntoIterator<Item = u64>>(keys: I) -> Self {
        let mut result = Self::default();
        for key in keys {
            result.push(key);
        }
        result
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_found_in_blocks_with_and_without_gaps() {
        let existing: Vec<u64> = (0..10_000).filter(|key| key % 101 > 1).collect();
        let keys: Keys = existing.iter().copied().collect();
        let all: Vec<u64> = (0..10_100).collect();
        for (key, row) in all.iter().zip(keys.rows_of(&all)) {
            assert_eq!(row.map(|row| row as usize), existing.binary_search(key).ok());
        }
    }

    #[test]
    fn rows_and_keys_map_to_each_other() {
        for count in [0u64, 1, 4095, 4096, 4097, 10_000] {
            let keys: Keys = (1..=count).map(|i| i * 3).collect();
            assert_eq!(
                (keys.len() as u64, keys.last()),
                (count, (count > 0).then_some(count * 3))
            );
            for row in (0..count as u32).step_by(7) {
                assert_eq!(keys.row_of(keys.key(row)), Some(row));
                assert_eq!(keys.row_of(keys.key(row) + 1), None);
            }
            assert_eq!((keys.row_of(0), keys.row_of(u64::MAX)), (None, None));
            assert_eq!(keys.to_vec(), (1..=count).map(|i| i * 3).collect::<Vec<_>>());
        }
    }
}
