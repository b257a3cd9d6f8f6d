//! The forward index of one attribute: the length and the [token sequence](super::sequence) of each row's text.
//!
//! Rows with a single token need no entry. Entries are packed into chunks, so that an update moves little memory.

use std::ops::Range;

use omma_text::FieldNorm;

use crate::attributes::ALLOCATION_OVERHEAD_BYTES;

const CHUNK_ROWS: usize = 1024;
/// The number of 64-bit words that have one bit for each row of a chunk.
const CHUNK_WORDS: usize = CHUNK_ROWS / 64;

/// The data of one row.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(in crate::attributes) struct Entry<'a> {
    pub(in crate::attributes) row: u32,
    pub(in crate::attributes) norm: FieldNorm,
    pub(in crate::attributes) sequence: &'a [u8],
}

/// Maps rows to their entries in constant time.
#[derive(Clone, Default)]
pub(in crate::attributes) struct ForwardIndex {
    chunks: Vec<Option<Box<Chunk>>>,
}

impl ForwardIndex {
    /// Adds or replaces the entry of a row.
    pub(in crate::attributes) fn insert(&mut self, row: u32, norm: FieldNorm, sequence: &[u8]) {
        let index = row as usize / CHUNK_ROWS;
        if index >= self.chunks.len() {
            if let Some(Some(finished)) = self.chunks.last_mut() {
                finished.sequences.shrink_to_fit();
            }
            self.chunks.resize(index + 1, None);
        }
        let chunk = self.chunks[index].get_or_insert_default();
        chunk.remove(row as usize % CHUNK_ROWS);
        chunk.insert(row as usize % CHUNK_ROWS, norm, sequence);
    }

    pub(super) fn remove(&mut self, row: u32) {
        if let Some(slot) = self.chunks.get_mut(row as usize / CHUNK_ROWS)
            && let Some(chunk) = slot
        {
            chunk.remove(row as usize % CHUNK_ROWS);
            if chunk.norms.is_empty() {
                *slot = None;
            }
        }
    }

    /// Returns the length of the row's text. The row must have text, because a row without an entry counts as one
    /// token.
    #[inline]
    pub(super) fn norm(&self, row: u32) -> FieldNorm {
        self.locate(row)
            .map_or(FieldNorm::ONE_TOKEN, |(chunk, position)| chunk.norms[position])
    }

    pub(super) fn get(&self, row: u32) -> Option<Entry<'_>> {
        self.locate(row).map(|(chunk, position)| Entry {
            row,
            norm: chunk.norms[position],
            sequence: &chunk.sequences[chunk.byte_range(position)],
        })
    }

    /// Iterates over the entries in row order.
    pub(in crate::attributes) fn iter(&self) -> impl Iterator<Item = Entry<'_>> {
        (0..self.chunks.len())
            .filter(|index| self.chunks[*index].is_some())
            .flat_map(|index| index * CHUNK_ROWS..(index + 1) * CHUNK_ROWS)
            .filter_map(|row| self.get(row as u32))
    }

    /// Replaces each row with `new_row(row)`, or drops it if that is `None`.
    pub(super) fn map_rows(&mut self, new_row: impl Fn(u32) -> Option<u32>) {
        let mut mapped = Self::default();
        for entry in self.iter() {
            if let Some(row) = new_row(entry.row) {
                mapped.insert(row, entry.norm, entry.sequence);
            }
        }
        *self = mapped;
    }

    /// Estimates the allocated memory.
    pub(super) fn memory_bytes(&self) -> usize {
        let chunk_bytes: usize = self.chunks.iter().flatten().map(|chunk| chunk.memory_bytes()).sum();
        self.chunks.capacity() * size_of::<Box<Chunk>>() + chunk_bytes
    }

    #[inline]
    fn locate(&self, row: u32) -> Option<(&Chunk, usize)> {
        let chunk = self.chunks.get(row as usize / CHUNK_ROWS)?.as_deref()?;
        Some((chunk, chunk.position(row as usize % CHUNK_ROWS)?))
    }
}

/// The entries of [`CHUNK_ROWS`] consecutive rows. An *offset* counts rows, and a *position* counts entries.
#[derive(Clone, Default)]
struct Chunk {
    /// One bit for each row that has an entry.
    present: [u64; CHUNK_WORDS],
    /// For each word of `present`, the number of bits that are set in the earlier words.
    ranks: [u16; CHUNK_WORDS],
    norms: Vec<FieldNorm>,
    /// The index in `sequences` at which each entry's sequence begins.
    starts: Vec<u32>,
    sequences: Vec<u8>,
}

impl Chunk {
    #[inline]
    fn position(&self, offset: usize) -> Option<usize> {
        if self.norms.len() == CHUNK_ROWS {
            return Some(offset);
        }
        (self.present[offset / 64] & (1 << (offset % 64)) != 0).then(|| self.rank(offset))
    }

    /// Counts the entries before `offset`.
    #[inline]
    fn rank(&self, offset: usize) -> usize {
        let earlier_bits = self.present[offset / 64] & ((1 << (offset % 64)) - 1);
        usize::from(self.ranks[offset / 64]) + earlier_bits.count_ones() as usize
    }

    fn byte_range(&self, position: usize) -> Range<usize> {
        let start = |position: usize| {
            self.starts
                .get(position)
                .map_or(self.sequences.len(), |start| *start as usize)
        };
        start(position)..start(position + 1)
    }

    /// Adds an entry for a row that has none.
    fn insert(&mut self, offset: usize, norm: FieldNorm, sequence: &[u8]) {
        let position = self.rank(offset);
        let start = self.byte_range(position).start;
        self.sequences.splice(start..start, sequence.iter().copied());
        self.norms.insert(position, norm);
        self.starts.insert(position, start as u32);
        for later_start in &mut self.starts[position + 1..] {
            *later_start += sequence.len() as u32;
        }

        self.present[offset / 64] |= 1 << (offset % 64);
        for rank in &mut self.ranks[offset / 64 + 1..] {
            *rank += 1;
        }
    }

    fn remove(&mut self, offset: usize) {
        let Some(position) = self.position(offset) else { return };
        let bytes = self.byte_range(position);
        self.norms.remove(position);
        self.starts.remove(position);
        for later_start in &mut self.starts[position..] {
            *later_start -= bytes.len() as u32;
        }
        self.sequences.drain(bytes);

        self.present[offset / 64] &= !(1 << (offset % 64));
        for rank in &mut self.ranks[offset / 64 + 1..] {
            *rank -= 1;
        }
    }

    fn memory_bytes(&self) -> usize {
        let list_bytes = self.norms.capacity() + self.starts.capacity() * size_of::<u32>() + self.sequences.capacity();
        size_of::<Self>() + list_bytes + 4 * ALLOCATION_OVERHEAD_BYTES
    }
}
