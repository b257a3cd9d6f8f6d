//! Computes the inner products of a query with many binary codes, using lookup tables in SIMD registers (FastScan;
//! André, Kermarrec and Le Scouarnec, 2015).
//!
//! A code has one bit per dimension, which stands for +1 or -1. For every four dimensions, a table holds the query's
//! inner product with all 16 bit patterns. One shuffle instruction looks up the patterns of 16 or 32 codes.
//!
//! The lookups need the codes in *blocks* of 32 that are transposed: the first byte of each code, then the second byte
//! of each code, and so on. Codes that are scanned in sequence are stored that way. Codes that are accessed at random
//! are stored contiguously instead, and are transposed on the fly.

use super::int8::prefetch;

/// The dimension of codes must be a multiple of this. One such *chunk* of a code fills a 128-bit register.
pub(crate) const CHUNK_DIMENSIONS: usize = 128;
const CHUNK_BYTES: usize = CHUNK_DIMENSIONS / 8;
/// The number of codes in a block.
pub(crate) const BLOCK_SIZE: usize = 32;
/// Table entries are at most twice this value, so that the sum of two entries fits into a byte.
const MAX_ZERO_POINT: usize = 63;

/// The tables for the low and the high four bits of one byte of a code.
type ByteTables = [[u8; 16]; 2];
/// One byte of each code in a block.
pub(crate) type Column = [u8; BLOCK_SIZE];
/// One chunk of each code in a block, before it is transposed.
type Chunks<'a> = [&'a [u8; CHUNK_BYTES]; BLOCK_SIZE];

/// The lookup tables of one query, quantized to 7 bits.
pub(crate) struct LookupTables {
    tables: Vec<ByteTables>,
    /// The inner product with a code is `step × (sum of its table entries) + offset`.
    step: f32,
    offset: f32,
}

impl LookupTables {
    /// Builds the tables for `query`, whose dimension must be a multiple of [`CHUNK_DIMENSIONS`].
    pub(crate) fn new(query: &[f32]) -> Self {
        assert!(query.len().is_multiple_of(CHUNK_DIMENSIONS));
        let (groups, _) = query.as_chunks::<4>();
        let max_product = groups
            .iter()
            .map(|group| group.iter().map(|value| value.abs()).sum())
            .fold(1e-20, f32::max);
        // The sum over all tables must fit into 16 bits, so more than 2,048 dimensions need coarser tables.
        let zero_point = MAX_ZERO_POINT.min(usize::from(u16::MAX) / (2 * groups.len())) as f32;
        let step = max_product / zero_point;

        let mut tables = vec![ByteTables::default(); query.len() / 8];
        for (table, group) in tables.as_flattened_mut().iter_mut().zip(groups) {
            let [a, b, c, d] = group.map(|value| value / step);
            let low_products = [-a - b, a - b, b - a, a + b];
            let high_products = [-c - d, c - d, d - c, c + d];
            for (pattern, entry) in table.iter_mut().enumerate() {
                *entry = (low_products[pattern % 4] + high_products[pattern / 4] + zero_point + 0.5) as u8;
            }
        }
        Self {
            tables,
            step,
            offset: -step * zero_point * groups.len() as f32,
        }
    }

    /// The standard deviation of the error that the quantization of the tables adds to an inner product.
    pub(crate) fn rounding_error(&self) -> f32 {
        // Each table adds an error that is uniform over one step, and therefore has the variance step² / 12.
        let table_count = 2 * self.tables.len();
        self.step * (table_count as f32 / 12.0).sqrt()
    }

    /// Returns the query's inner product with each code of a transposed block.
    ///
    /// A scan is limited by memory latency, so this also prefetches `upcoming`, the bytes that the caller needs next.
    #[inline]
    pub(crate) fn block_products(&self, block: &[Column], upcoming: &[u8]) -> [f32; BLOCK_SIZE] {
        assert_eq!(block.len(), self.tables.len());
        let mut products = [0.0; BLOCK_SIZE];
        for (product, sum) in products.iter_mut().zip(sum_entries(&self.tables, block, upcoming)) {
            *product = f32::from(sum) * self.step + self.offset;
        }
        products
    }

    /// Returns the query's inner product with the contiguous code at each of `positions`.
    ///
    /// `records` is an array of records of `record_len` bytes, each of which begins with a code.
    pub(crate) fn inner_products(&self, records: &[u8], record_len: usize, positions: &[u32]) -> Vec<f32> {
        let record = |position: u32| &records[position as usize * record_len..][..record_len];
        for position in positions {
            prefetch(record(*position));
        }

        let mut block = vec![Column::default(); self.tables.len()];
        let mut products = Vec::with_capacity(positions.len());
        for block_positions in positions.chunks(BLOCK_SIZE) {
            for (chunk_index, columns) in block.as_chunks_mut().0.iter_mut().enumerate() {
                let mut chunks: Chunks = [&[0; CHUNK_BYTES]; BLOCK_SIZE];
                for (chunk, position) in chunks.iter_mut().zip(block_positions) {
                    *chunk = &record(*position).as_chunks().0[chunk_index];
                }
                *columns = transpose(&chunks);
            }
            products.extend(&self.block_products(&block, block.as_flattened())[..block_positions.len()]);
        }
        products
    }
}

/// Sums the table entries that each code of `block` selects, and prefetches `upcoming`.
fn sum_entries(tables: &[ByteTables], block: &[Column], upcoming: &[u8]) -> [u16; BLOCK_SIZE] {
    #[cfg(target_arch = "x86_64")]
    if is_x86_feature_detected!("avx2") {
        // SAFETY: the processor supports AVX2.
        return unsafe { avx2::sum_entries(tables, block, upcoming) };
    }
    prefetch(upcoming);
    #[cfg(target_arch = "aarch64")]
    if std::arch::is_aarch64_feature_detected!("neon") {
        // SAFETY: the processor supports NEON.
        return unsafe { neon::sum_entries(tables, block) };
    }
    sum_entries_portable(tables, block)
}

fn sum_entries_portable(tables: &[ByteTables], block: &[Column]) -> [u16; BLOCK_SIZE] {
    let mut sums = [0; BLOCK_SIZE];
    for ([low_table, high_table], column) in tables.iter().zip(block) {
        for (sum, byte) in sums.iter_mut().zip(column) {
            *sum += u16::from(low_table[usize::from(byte & 15)] + high_table[usize::from(byte >> 4)]);
        }
    }
    sums
}

fn transpose(chunks: &Chunks) -> [Column; CHUNK_BYTES] {
    #[cfg(target_arch = "x86_64")]
    if is_x86_feature_detected!("avx2") {
        // SAFETY: the processor supports AVX2.
        return unsafe { avx2::transpose(chunks) };
    }
    #[cfg(target_arch = "aarch64")]
    if std::arch::is_aarch64_feature_detected!("neon") {
        // SAFETY: the processor supports NEON.
        return unsafe { neon::transpose(chunks) };
    }
    transpose_portable(chunks)
}

fn transpose_portable(chunks: &Chunks) -> [Column; CHUNK_BYTES] {
    std::array::from_fn(|byte_index| chunks.map(|chunk| chunk[byte_index]))
}

/// Interleaves the bytes of register `i` with those of register `i + 8`, for `i` from 0 to 7. Doing so four times
/// transposes a 16 × 16 matrix of bytes. `$low` and `$high` interleave the low and the high halves of two registers.
#[cfg(any(target_arch = "x86_64", target_arch = "aarch64"))]
macro_rules! interleave {
    ($registers:ident, $low:ident, $high:ident) => {{
        let mut interleaved = $registers;
        for index in 0..8 {
            interleaved[2 * index] = $low($registers[index], $registers[index + 8]);
            interleaved[2 * index + 1] = $high($registers[index], $registers[index + 8]);
        }
        interleaved
    }};
}

#[cfg(target_arch = "x86_64")]
mod avx2 {
    use std::arch::x86_64::*;

    use super::{BLOCK_SIZE, ByteTables, CHUNK_BYTES, Chunks, Column};

    /// The low 128 bits of each register serve codes 0 to 15, and the high bits the rest.
    #[target_feature(enable = "avx2")]
    pub(super) fn transpose(chunks: &Chunks) -> [Column; CHUNK_BYTES] {
        let mut bytes = [_mm256_setzero_si256(); 16];
        for (index, register) in bytes.iter_mut().enumerate() {
            let low = chunks[index].as_ptr();
            let high = chunks[index + 16].as_ptr();
            // SAFETY: each chunk has 16 bytes. The load needs no alignment.
            *register = unsafe { _mm256_loadu2_m128i(high.cast(), low.cast()) };
        }
        let bytes = interleave!(bytes, _mm256_unpacklo_epi8, _mm256_unpackhi_epi8);
        let bytes = interleave!(bytes, _mm256_unpacklo_epi8, _mm256_unpackhi_epi8);
        let bytes = interleave!(bytes, _mm256_unpacklo_epi8, _mm256_unpackhi_epi8);
        let bytes = interleave!(bytes, _mm256_unpacklo_epi8, _mm256_unpackhi_epi8);
        // SAFETY: both types are 512 bytes of integers.
        unsafe { std::mem::transmute(bytes) }
    }

    #[target_feature(enable = "avx2")]
    pub(super) fn sum_entries(tables: &[ByteTables], block: &[Column], upcoming: &[u8]) -> [u16; BLOCK_SIZE] {
        // The prefetches are spread over the loop, because issuing them all at once would stall the processor.
        let prefetch_stride = (upcoming.len() as u32).div_ceil(block.len() as u32) as usize;
        let mut prefetch_address = upcoming.as_ptr();

        // Each 16-bit lane holds the entries of an even code in its low byte, and of an odd code in its high byte.
        let mut lane_sums = _mm256_setzero_si256();
        let mut odd_sums = _mm256_setzero_si256();
        for ([low_table, high_table], column) in tables.iter().zip(block) {
            _mm_prefetch::<_MM_HINT_T0>(prefetch_address.cast());
            prefetch_address = prefetch_address.wrapping_add(prefetch_stride);

            // SAFETY: a column has 32 bytes. The load needs no alignment.
            let bytes = unsafe { _mm256_loadu_si256(column.as_ptr().cast()) };
            let low_entries = look_up(low_table, bytes);
            let high_entries = look_up(high_table, _mm256_srli_epi16::<4>(bytes));
            let entries = _mm256_add_epi8(low_entries, high_entries);
            lane_sums = _mm256_add_epi16(lane_sums, entries);
            odd_sums = _mm256_add_epi16(odd_sums, _mm256_srli_epi16::<8>(entries));
        }

        let even_sums = _mm256_sub_epi16(lane_sums, _mm256_slli_epi16::<8>(odd_sums));
        let low = _mm256_unpacklo_epi16(even_sums, odd_sums);
        let high = _mm256_unpackhi_epi16(even_sums, odd_sums);
        let sums_in_code_order = [
            _mm256_permute2x128_si256::<0x20>(low, high),
            _mm256_permute2x128_si256::<0x31>(low, high),
        ];
        // SAFETY: both types are 64 bytes of integers.
        unsafe { std::mem::transmute(sums_in_code_order) }
    }

    /// Looks up the low four bits of each byte in `table`.
    #[inline]
    #[target_feature(enable = "avx2")]
    fn look_up(table: &[u8; 16], bytes: __m256i) -> __m256i {
        // SAFETY: the table has 16 bytes. The load needs no alignment.
        let table = _mm256_broadcastsi128_si256(unsafe { _mm_loadu_si128(table.as_ptr().cast()) });
        _mm256_shuffle_epi8(table, _mm256_and_si256(bytes, _mm256_set1_epi8(15)))
    }
}

#[cfg(target_arch = "aarch64")]
mod neon {
    use std::arch::aarch64::*;

    use super::{BLOCK_SIZE, ByteTables, CHUNK_BYTES, Chunks, Column};

    /// Transposes 16 codes at a time.
    #[target_feature(enable = "neon")]
    pub(super) fn transpose(chunks: &Chunks) -> [Column; CHUNK_BYTES] {
        let mut columns = [[vdupq_n_u8(0); 2]; CHUNK_BYTES];
        for (half, chunks) in chunks.chunks_exact(16).enumerate() {
            let mut bytes = [vdupq_n_u8(0); 16];
            for (register, chunk) in bytes.iter_mut().zip(chunks) {
                *register = load(chunk);
            }
            let bytes = interleave!(bytes, vzip1q_u8, vzip2q_u8);
            let bytes = interleave!(bytes, vzip1q_u8, vzip2q_u8);
            let bytes = interleave!(bytes, vzip1q_u8, vzip2q_u8);
            let bytes = interleave!(bytes, vzip1q_u8, vzip2q_u8);
            for (column, register) in columns.iter_mut().zip(bytes) {
                column[half] = register;
            }
        }
        // SAFETY: both types are 512 bytes of integers.
        unsafe { std::mem::transmute(columns) }
    }

    #[target_feature(enable = "neon")]
    pub(super) fn sum_entries(tables: &[ByteTables], block: &[Column]) -> [u16; BLOCK_SIZE] {
        let mut sums = [[vdupq_n_u16(0); 2]; 2];
        for ([low_table, high_table], column) in tables.iter().zip(block) {
            for (half, [first_sums, last_sums]) in column.as_chunks().0.iter().zip(&mut sums) {
                let bytes = load(half);
                let low_entries = vqtbl1q_u8(load(low_table), vandq_u8(bytes, vdupq_n_u8(15)));
                let high_entries = vqtbl1q_u8(load(high_table), vshrq_n_u8::<4>(bytes));
                let entries = vaddq_u8(low_entries, high_entries);
                *first_sums = vaddw_u8(*first_sums, vget_low_u8(entries));
                *last_sums = vaddw_high_u8(*last_sums, entries);
            }
        }
        // SAFETY: both types are 64 bytes of integers.
        unsafe { std::mem::transmute(sums) }
    }

    #[inline]
    #[target_feature(enable = "neon")]
    fn load(bytes: &[u8; 16]) -> uint8x16_t {
        // SAFETY: the array has 16 bytes.
        unsafe { vld1q_u8(bytes.as_ptr()) }
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::SmallRng;
    use rand::{RngExt, SeedableRng};

    use super::*;

    #[test]
    fn simd_and_portable_sums_agree_with_the_exact_products() {
        let mut rng = SmallRng::seed_from_u64(1);
        for dimension in [128, 768, 2_176, 8_192] {
            let record_len = dimension / 8 + 3;
            let query: Vec<f32> = (0..dimension).map(|_| rng.random_range(-1.0..1.0)).collect();
            let records: Vec<u8> = (0..50 * record_len).map(|_| rng.random()).collect();
            let tables = LookupTables::new(&query);

            let block = &records.as_chunks().0[..dimension / 8];
            assert_eq!(
                sum_entries(&tables.tables, block, &records),
                sum_entries_portable(&tables.tables, block)
            );
            let chunks: Chunks = std::array::from_fn(|index| &records.as_chunks().0[index]);
            assert_eq!(transpose(&chunks), transpose_portable(&chunks));

            for count in [0, 1, 32, 77] {
                let positions: Vec<u32> = (0..count).map(|_| rng.random_range(0..50)).collect();
                let products = tables.inner_products(&records, record_len, &positions);
                assert_eq!(products.len(), count);
                for (position, product) in positions.iter().zip(products) {
                    let code = &records[*position as usize * record_len..];
                    let sign = |index: usize| {
                        if code[index / 8] >> (index % 8) & 1 == 1 {
                            1.0
                        } else {
                            -1.0
                        }
                    };
                    let exact: f32 = (0..dimension).map(|index| sign(index) * query[index]).sum();
                    assert!((product - exact).abs() < 5.0 * tables.rounding_error());
                }
            }
        }
    }

    #[test]
    fn the_largest_sum_does_not_overflow() {
        for dimension in [2_048, 2_176, 8_192] {
            let tables = LookupTables::new(&vec![1.0; dimension]);
            let products = tables.inner_products(&vec![0xff; dimension / 8], dimension / 8, &[0, 0]);
            assert!(products.iter().all(|product| (product - dimension as f32).abs() < 0.1));
        }
    }
}
