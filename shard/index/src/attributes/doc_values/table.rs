//! A copy-on-write map from rows to short byte strings.

use std::ops::Range;
use std::sync::Arc;

use crate::attributes::ALLOCATION_OVERHEAD_BYTES;
use crate::attributes::cost::count_visits;
use crate::simd::int8::{PREFETCH_BATCH, prefetch};

/// The number of consecutive rows that share a chunk. A write shifts or copies at most one chunk.
const CHUNK_ROWS: u32 = 1024;

/// Maps rows to byte strings. A clone shares all chunks until they change.
#[derive(Clone, Default)]
pub(super) struct Table {
    /// The chunks that have entries, sorted by their number, which is `row / CHUNK_ROWS`.
    chunks: Vec<(u32, Arc<Chunk>)>,
}

impl Table {
    pub(super) fn get(&self, row: u32) -> Option<&[u8]> {
        let (chunk, position) = self.locate(row)?;
        Some(&chunk.bytes[chunk.byte_range(position)])
    }

    /// Calls `visit` with the entry of each row, and lets the cache misses of the lookups overlap.
    pub(super) fn for_each<'a>(&'a self, rows: &[Option<u32>], mut visit: impl FnMut(Option<&'a [u8]>)) {
        for batch in rows.chunks(PREFETCH_BATCH) {
            let locations: Vec<_> = batch.iter().map(|row| self.locate((*row)?)).collect();
            for (chunk, position) in locations.iter().flatten() {
                prefetch(&chunk.ends[position.saturating_sub(1)..=*position]);
            }
            for (chunk, position) in locations.iter().flatten() {
                prefetch(&chunk.bytes[chunk.byte_range(*position)]);
            }
            for location in locations {
                visit(location.map(|(chunk, position)| &chunk.bytes[chunk.byte_range(position)]));
            }
        }
    }

    fn locate(&self, row: u32) -> Option<(&Chunk, usize)> {
        count_visits(1);
        let (_, chunk) = &self.chunks[self.find_chunk(row).ok()?];
        Some((chunk, chunk.find(row).ok()?))
    }

    /// Adds or replaces the entry of `row`.
    pub(super) fn insert(&mut self, row: u32, entry: &[u8]) {
        let position = match self.find_chunk(row) {
            Ok(position) => position,
            Err(position) => {
                self.chunks.insert(position, (row / CHUNK_ROWS, Arc::default()));
                position
            }
        };
        let (_, chunk) = &mut self.chunks[position];
        Arc::make_mut(chunk).insert(row, entry);
    }

    pub(super) fn remove(&mut self, row: u32) {
        let Ok(position) = self.find_chunk(row) else { return };
        let (_, chunk) = &mut self.chunks[position];
        Arc::make_mut(chunk).remove(row);
        if chunk.rows.is_empty() {
            self.chunks.remove(position);
        }
    }

    fn find_chunk(&self, row: u32) -> Result<usize, usize> {
        let wanted = row / CHUNK_ROWS;
        match self.chunks.get(wanted as usize) {
            Some((number, _)) if *number == wanted => Ok(wanted as usize),
            _ => self.chunks.binary_search_by_key(&wanted, |(number, _)| *number),
        }
    }

    /// Estimates the allocated memory.
    pub(super) fn memory_bytes(&self) -> usize {
        let list_bytes = self.chunks.capacity() * size_of::<(u32, Arc<Chunk>)>() + ALLOCATION_OVERHEAD_BYTES;
        let chunk_bytes: usize = self.chunks.iter().map(|(_, chunk)| chunk.memory_bytes()).sum();
        size_of::<Self>() + list_bytes + chunk_bytes
    }
}

#[derive(Clone, Default)]
struct Chunk {
    /// The rows that have entries, relative to the start of the chunk, in ascending order.
    rows: Vec<u16>,
    /// The offset in `bytes` at which each entry ends.
    ends: Vec<u32>,
    /// The concatenated entries.
    bytes: Vec<u8>,
}

impl Chunk {
    /// Returns the position of the row's entry, or else the position at which it would be inserted.
    fn find(&self, row: u32) -> Result<usize, usize> {
        if self.rows.len() == CHUNK_ROWS as usize {
            return Ok(usize::from(relative_row(row)));
        }
        self.rows.binary_search(&relative_row(row))
    }

    fn start(&self, position: usize) -> u32 {
        position.checked_sub(1).map_or(0, |previous| self.ends[previous])
    }

    fn byte_range(&self, position: usize) -> Range<usize> {
        self.start(position) as usize..self.ends[position] as usize
    }

    fn insert(&mut self, row: u32, entry: &[u8]) {
        let position = match self.find(row) {
            Ok(position) => position,
            Err(position) => {
                self.rows.insert(position, relative_row(row));
                self.ends.insert(position, self.start(position));
                position
            }
        };
        self.replace(position, entry);
    }

    fn remove(&mut self, row: u32) {
        if let Ok(position) = self.find(row) {
            self.replace(position, &[]);
            self.rows.remove(position);
            self.ends.remove(position);
        }
    }

    fn replace(&mut self, position: usize, entry: &[u8]) {
        let old = self.byte_range(position);
        for end in &mut self.ends[position..] {
            *end = *end + entry.len() as u32 - old.len() as u32;
        }

        // Grow by an eighth, because doubling the capacity would waste too much memory.
        if self.bytes.len() + entry.len() > self.bytes.capacity() {
            self.bytes.reserve_exact(entry.len() + self.bytes.len() / 8);
        }
        self.bytes.splice(old, entry.iter().copied());
    }

    fn memory_bytes(&self) -> usize {
        // The chunk itself and each of its lists is one allocation.
        size_of::<Self>()
            + 4 * ALLOCATION_OVERHEAD_BYTES
            + self.rows.capacity() * size_of::<u16>()
            + self.ends.capacity() * size_of::<u32>()
            + self.bytes.capacity()
    }
}

fn relative_row(row: u32) -> u16 {
    (row % CHUNK_ROWS) as u16
}
