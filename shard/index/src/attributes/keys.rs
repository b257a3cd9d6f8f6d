//! Maps rows to record keys, and keys to rows.
//!
//! The index identifies a record externally by its *key*, and internally by its *row*, a dense number assigned in key
//! order.

use std::hint::select_unpredictable;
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

/// A binary search for the last block of a chunk that starts at or before `key`. It runs one step at a time, so that
/// several searches can be interleaved.
struct BlockSearch<'a> {
    key: u64,
    chunk: usize,
    /// The first key of each block in the chunk.
    starts: &'a [u64],
    /// The last block that is known to start at or before `key`.
    block: usize,
}

impl BlockSearch<'_> {
    /// Runs one step. A search must be advanced by each of [`search_distances`] in turn.
    fn advance(&mut self, distance: usize) {
        let later_block = self.block + distance;
        self.block = select_unpredictable(self.starts[later_block] <= self.key, later_block, self.block);
    }
}

/// Returns half the number of blocks per chunk, then a quarter, and so on down to 1. That number is a power of two.
fn search_distances() -> impl Iterator<Item = usize> {
    (0..(CHUNK_KEYS / BLOCK_KEYS).ilog2())
        .rev()
        .map(|exponent| 1 << exponent)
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
        let mut search = self.start_block_search(key);
        if let Some(search) = &mut search {
            for distance in search_distances() {
                search.advance(distance);
            }
        }
        self.locate(search).find(key)
    }

    /// Calls [`Self::row_of`] for each key, but lets the cache misses of the lookups overlap.
    pub(super) fn rows_of(&self, keys: &[u64]) -> Vec<Option<u32>> {
        let mut rows = Vec::with_capacity(keys.len());
        let mut searches = Vec::new();
        let mut locations = Vec::new();
        for batch in keys.chunks(PREFETCH_BATCH) {
            searches.extend(batch.iter().map(|key| self.start_block_search(*key)));
            for distance in search_distances() {
                for search in searches.iter_mut().flatten() {
                    search.advance(distance);
                }
            }

            locations.extend(searches.drain(..).map(|search| self.locate(search)));
            rows.extend(
                locations
                    .drain(..)
                    .zip(batch)
                    .map(|(location, key)| location.find(*key)),
            );
        }
        rows
    }

    /// Finds the full chunk that may contain `key`. Returns `None` if only the tail can contain it.
    fn start_block_search(&self, key: u64) -> Option<BlockSearch<'_>> {
        if self.tail.first().is_some_and(|first| *first <= key) {
            return None;
        }
        let earlier_chunks = self.full.chunk_starts.partition_point(|&start| start <= key);
        let chunk = earlier_chunks.checked_sub(1)?;
        Some(BlockSearch {
            key,
            chunk,
            starts: &self.full.block_starts[chunk],
            block: 0,
        })
    }

    /// Returns the block that a finished search has found, or else the tail. Starts loading a block into the CPU cache.
    fn locate(&self, search: Option<BlockSearch>) -> Location<'_> {
        let Some(BlockSearch {
            key,
            chunk,
            starts,
            block,
        }) = search
        else {
            return Location::Within {
                first_row: self.full.chunks.len() * CHUNK_KEYS,
                keys: &self.tail,
            };
        };
        let first_row = chunk * CHUNK_KEYS + block * BLOCK_KEYS;

        // The records of one batch write have consecutive keys, so many blocks have no gaps.
        if starts
            .get(block + 1)
            .is_some_and(|next| next - starts[block] == BLOCK_KEYS as u64)
        {
            return Location::Row(first_row + (key - starts[block]) as usize);
        }
        let keys = &self.full.chunks[chunk][block * BLOCK_KEYS..][..BLOCK_KEYS];
        prefetch(keys);
        Location::Within { first_row, keys }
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
