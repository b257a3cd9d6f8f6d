//! Maps rows to record keys, and keys to rows.
//!
//! The index identifies a record externally by its *key*, and internally by its *row*, a dense number assigned in key
//! order.

use std::sync::Arc;

/// The number of keys per chunk.
const CHUNK_KEYS: usize = 4096;

/// The number of keys per block. A lookup finds the chunk, then the block within it, and then the key.
const BLOCK_KEYS: usize = 32;

/// The key of each row, in ascending order. Cloning is cheap, because full chunks are shared.
#[derive(Debug, Clone, Default)]
pub(super) struct Keys {
    full_chunks: Vec<Arc<[u64]>>,
    /// The first key of each full chunk. Lookups search `chunk_starts` and `block_starts` first, because these are
    /// small enough to stay in the CPU cache, whereas the full list of keys is not.
    chunk_starts: Vec<u64>,
    /// For each full chunk, the first key of each of its blocks.
    block_starts: Vec<Arc<[u64]>>,
    /// The keys after the last full chunk.
    tail: Vec<u64>,
}

impl Keys {
    pub(super) fn len(&self) -> usize {
        self.full_chunks.len() * CHUNK_KEYS + self.tail.len()
    }

    pub(super) fn last(&self) -> Option<u64> {
        self.tail
            .last()
            .or_else(|| self.full_chunks.last().and_then(|chunk| chunk.last()))
            .copied()
    }

    /// Appends a key, which must be greater than all others.
    pub(super) fn push(&mut self, key: u64) {
        self.tail.push(key);
        if self.tail.len() == CHUNK_KEYS {
            self.chunk_starts.push(self.tail[0]);
            self.block_starts
                .push(self.tail.iter().step_by(BLOCK_KEYS).copied().collect());
            self.full_chunks.push(self.tail.as_slice().into());
            self.tail.clear();
        }
    }

    /// Returns the key of `row`, which must exist.
    pub(super) fn key(&self, row: u32) -> u64 {
        let row = row as usize;
        self.full_chunks
            .get(row / CHUNK_KEYS)
            .map_or_else(|| self.tail[row % CHUNK_KEYS], |chunk| chunk[row % CHUNK_KEYS])
    }

    /// Counts the rows whose keys are less than or equal to `key`. Rows start at 0, so the count is also the number of
    /// the first row with a greater key.
    pub(super) fn count_at_most(&self, key: u64) -> u32 {
        let chunk = self.full_chunks.partition_point(|chunk| chunk[CHUNK_KEYS - 1] <= key);
        let keys = self.full_chunks.get(chunk).map_or(self.tail.as_slice(), |chunk| chunk);
        (chunk * CHUNK_KEYS + keys.partition_point(|&existing| existing <= key)) as u32
    }

    /// Returns the row of `key`, or `None` if the key is unknown.
    pub(super) fn row_of(&self, key: u64) -> Option<u32> {
        // Given the first keys of some chunks or blocks, returns the index of the only one that can contain `key`.
        let find_containing_index = |starts: &[u64]| starts.partition_point(|&start| start <= key).checked_sub(1);
        let (first_row, keys) = match self.tail.first() {
            Some(&first) if first <= key => (self.full_chunks.len() * CHUNK_KEYS, self.tail.as_slice()),
            _ => {
                let chunk = find_containing_index(&self.chunk_starts)?;
                let offset = find_containing_index(&self.block_starts[chunk])? * BLOCK_KEYS;
                let block = &self.full_chunks[chunk][offset..offset + BLOCK_KEYS];
                // Start loading the block into the CPU cache for the binary search below.
                crate::simd::int8::prefetch(block);
                (chunk * CHUNK_KEYS + offset, block)
            }
        };
        keys.binary_search(&key).ok().map(|index| (first_row + index) as u32)
    }

    /// Returns all keys, indexed by row.
    pub(super) fn to_vec(&self) -> Vec<u64> {
        self.full_chunks
            .iter()
            .flat_map(|chunk| chunk.iter())
            .chain(&self.tail)
            .copied()
            .collect()
    }

    pub(super) fn memory_bytes(&self) -> usize {
        (self.full_chunks.len() * (CHUNK_KEYS + CHUNK_KEYS / BLOCK_KEYS)
            + self.tail.capacity()
            + self.chunk_starts.capacity())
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
