//! The memory layout of RaBitQ codes.
//!
//! A *bit plane* stores, for each vector of a segment, one bit per dimension and a few `f32` factors. Consecutive
//! vectors form a *block*, and a vector's index within its block is its *lane*. A block holds the first byte of each
//! lane, then the second byte of each lane, and so on, followed by the factors in the same interleaved order.

use std::io;
use std::ops::Range;

use roaring::RoaringBitmap;

use super::transform::padded_dimension;
use crate::IndexError;
use crate::binary::{Reader, Writer, corrupt};
use crate::huge_pages::request_huge_pages;
use crate::simd::fast_scan::{BLOCK_SIZE, LookupTables};

/// A plane for sequential scans, whose blocks are in the form that the SIMD instructions need.
pub(super) type BlockPlane<const FACTORS: usize> = BitPlane<BLOCK_SIZE, FACTORS>;
/// A plane for random access, in which each vector is contiguous.
pub(super) type RowPlane<const FACTORS: usize> = BitPlane<1, FACTORS>;

/// A set of lanes in one block of a [`BlockPlane`], with one bit per lane.
pub(super) type LaneMask = u32;

/// Iterates over the blocks of a [`BlockPlane`] that overlap `positions`, each with its lanes within `positions`.
pub(super) fn blocks(positions: Range<u32>) -> impl Iterator<Item = (usize, LaneMask)> {
    let start = positions.start as usize;
    let end = positions.end as usize;
    (start / BLOCK_SIZE..end.div_ceil(BLOCK_SIZE)).map(move |block| {
        let lanes_before_start = start.saturating_sub(block * BLOCK_SIZE);
        let lanes_after_end = ((block + 1) * BLOCK_SIZE).saturating_sub(end);
        let lanes = (LaneMask::MAX << lanes_before_start) & (LaneMask::MAX >> lanes_after_end);
        (block, lanes)
    })
}

/// A bit plane with `LANES` vectors per block, and `FACTORS` factors per vector.
pub(super) struct BitPlane<const LANES: usize, const FACTORS: usize> {
    bytes: Vec<u8>,
    /// The size of one vector's bits, in bytes.
    code_len: usize,
}

impl<const LANES: usize, const FACTORS: usize> BitPlane<LANES, FACTORS> {
    const FACTOR_BYTES: usize = FACTORS * size_of::<f32>();

    pub(super) fn zeroed(dimension: usize, count: usize) -> Self {
        let mut bytes = vec![0; count.next_multiple_of(LANES) * Self::bytes_per_vector(dimension)];
        request_huge_pages(&bytes);
        // The kernel counts a page as used only once it is written. `black_box` keeps the compiler from removing this.
        std::hint::black_box(&mut bytes).fill(0);
        Self {
            bytes,
            code_len: padded_dimension(dimension) / 8,
        }
    }

    pub(super) fn bytes_per_vector(dimension: usize) -> usize {
        padded_dimension(dimension) / 8 + Self::FACTOR_BYTES
    }

    #[inline(always)]
    fn block_len(&self) -> usize {
        LANES * (self.code_len + Self::FACTOR_BYTES)
    }

    /// Stores a vector. A bit is set if its value in `signs` is positive.
    pub(super) fn set(&mut self, position: u32, signs: &[f32], factors: [f32; FACTORS]) {
        let lane = position as usize % LANES;
        let block_start = position as usize / LANES * self.block_len();
        let (bits, factor_bytes) = self.bytes[block_start..].split_at_mut(LANES * self.code_len);
        for (column, signs) in bits.as_chunks_mut::<LANES>().0.iter_mut().zip(signs.as_chunks::<8>().0) {
            column[lane] = (0..8).fold(0, |byte, bit| byte | u8::from(signs[bit] > 0.0) << bit);
        }
        for (index, factor) in factors.iter().enumerate() {
            factor_bytes.as_chunks_mut().0[index * LANES + lane] = factor.to_le_bytes();
        }
    }

    /// The bits of `block`. Element `i` has byte `i` of each lane.
    #[inline(always)]
    fn columns(&self, block: usize) -> &[[u8; LANES]] {
        &self.bytes[block * self.block_len()..].as_chunks().0[..self.code_len]
    }

    /// Returns 1 if the bit for the dimension `index` is set, and -1 otherwise.
    pub(super) fn sign(&self, position: u32, index: usize) -> f32 {
        let byte = self.columns(position as usize / LANES)[index / 8][position as usize % LANES];
        if byte >> (index % 8) & 1 == 1 { 1.0 } else { -1.0 }
    }

    #[inline(always)]
    pub(super) fn block_factors(&self, block: usize) -> BlockFactors<'_, LANES, FACTORS> {
        let start = block * self.block_len() + LANES * self.code_len;
        BlockFactors(&self.bytes[start..].as_chunks().0[..LANES * FACTORS])
    }

    #[inline(always)]
    pub(super) fn factors(&self, position: u32) -> [f32; FACTORS] {
        let position = position as usize;
        self.block_factors(position / LANES).get(position % LANES)
    }

    /// Serializes the plane, with zeros for the bits and factors of `redacted_positions`.
    pub(super) fn write(&self, writer: &mut Writer, redacted_positions: &RoaringBitmap) -> io::Result<()> {
        if redacted_positions.is_empty() {
            return writer.write_bytes(&self.bytes);
        }

        writer.write_u64(self.bytes.len() as u64)?;
        let zero_signs = vec![0.0; 8 * self.code_len];
        let mut copy = Self {
            bytes: vec![0; self.block_len()],
            code_len: self.code_len,
        };
        for (first_position, block) in (0..).step_by(LANES).zip(self.bytes.chunks_exact(self.block_len())) {
            copy.bytes.copy_from_slice(block);
            for position in redacted_positions.range(first_position..first_position + LANES as u32) {
                copy.set(position - first_position, &zero_signs, [0.0; FACTORS]);
            }
            writer.write_raw(&copy.bytes)?;
        }
        Ok(())
    }

    pub(super) fn read(reader: &mut Reader, dimension: usize, count: usize) -> Result<Self, IndexError> {
        let mut plane = Self::zeroed(dimension, count);
        if reader.read_u64()? != plane.bytes.len() as u64 {
            return Err(corrupt("the number of codes differs from the number of keys"));
        }
        reader.read_raw(&mut plane.bytes)?;
        Ok(plane)
    }
}

impl<const FACTORS: usize> BlockPlane<FACTORS> {
    /// The inner product of a query with each vector of `block`, whose bits stand for 1 and -1. Also prefetches
    /// `next_block`.
    #[inline]
    pub(super) fn inner_products(&self, query: &LookupTables, block: usize, next_block: usize) -> [f32; BLOCK_SIZE] {
        let upcoming = &self.bytes[next_block * self.block_len()..][..self.block_len()];
        query.block_products(self.columns(block), upcoming)
    }
}

impl<const FACTORS: usize> RowPlane<FACTORS> {
    /// The inner product of a query with the vector at each of `positions`, whose bits stand for 1 and -1.
    pub(super) fn inner_products(&self, query: &LookupTables, positions: &[u32]) -> Vec<f32> {
        query.inner_products(&self.bytes, self.block_len(), positions)
    }
}

/// The factors of one block, as little-endian `f32` values.
pub(super) struct BlockFactors<'a, const LANES: usize, const FACTORS: usize>(&'a [[u8; 4]]);

impl<const LANES: usize, const FACTORS: usize> BlockFactors<'_, LANES, FACTORS> {
    #[inline(always)]
    pub(super) fn get(&self, lane: usize) -> [f32; FACTORS] {
        std::array::from_fn(|index| f32::from_le_bytes(self.0[index * LANES + lane]))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lanes_of_the_blocks_cover_exactly_the_range() {
        for start in 0..70 {
            for end in start..140 {
                let positions = blocks(start..end).flat_map(|(block, mask)| {
                    let lanes = (0..BLOCK_SIZE).filter(move |lane| mask >> lane & 1 == 1);
                    lanes.map(move |lane| (block * BLOCK_SIZE + lane) as u32)
                });
                assert!(positions.eq(start..end), "{start}..{end}");
            }
        }
    }
}
