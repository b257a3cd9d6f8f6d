//! Computes the inner products of a query with many binary codes, using lookup tables in SIMD registers (FastScan;
//! André, Kermarrec and Le Scouarnec, 2015).
//!
//! A code has one bit per dimension, which stands for +1 or -1. For every four dimensions, a table holds the query's
//! inner product with all 16 bit patterns. One shuffle instruction looks up the patterns of 16 or 32 codes.
//!
//! The original algorithm stores blocks of codes in transposed form. Here each code is contiguous, and is transposed
//! in registers. That takes more instructions, but lets a filtered search read only the codes that pass its filter.

use super::int8::prefetch;

/// The dimension of codes must be a multiple of this. One such *chunk* of a code fills a 128-bit register.
pub(crate) const CHUNK_DIMENSIONS: usize = 128;
const CHUNK_BYTES: usize = CHUNK_DIMENSIONS / 8;
/// The number of codes that are processed together.
const BATCH_SIZE: usize = 32;
/// Table entries are at most twice this value, so that the sum of two entries fits into a byte.
const MAX_ZERO_POINT: usize = 63;

/// For each byte of a chunk, the tables for its low and its high four bits.
type ChunkTables = [[[u8; 16]; 2]; CHUNK_BYTES];
/// The codes of one batch. Each has at least [`CHUNK_BYTES`] bytes per element of the accompanying tables.
type Batch<'a> = [&'a [u8]; BATCH_SIZE];

/// The lookup tables of one query, quantized to 7 bits.
pub(crate) struct LookupTables {
    chunks: Vec<ChunkTables>,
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

        let mut chunks = vec![ChunkTables::default(); query.len() / CHUNK_DIMENSIONS];
        for (table, group) in chunks.as_flattened_mut().as_flattened_mut().iter_mut().zip(groups) {
            let [a, b, c, d] = group.map(|value| value / step);
            let low_products = [-a - b, a - b, b - a, a + b];
            let high_products = [-c - d, c - d, d - c, c + d];
            for (pattern, entry) in table.iter_mut().enumerate() {
                *entry = (low_products[pattern % 4] + high_products[pattern / 4] + zero_point + 0.5) as u8;
            }
        }
        Self {
            chunks,
            step,
            offset: -step * zero_point * groups.len() as f32,
        }
    }

    /// The standard deviation of the error that the quantization of the tables adds to an inner product.
    pub(crate) fn rounding_error(&self) -> f32 {
        // Each table adds an error that is uniform over one step, and therefore has the variance step² / 12.
        let table_count = self.chunks.len() * CHUNK_BYTES * 2;
        self.step * (table_count as f32 / 12.0).sqrt()
    }

    /// Returns the query's inner product with the code at each of `positions`.
    ///
    /// `records` is an array of records of `record_len` bytes, each of which begins with a code.
    pub(crate) fn inner_products(&self, records: &[u8], record_len: usize, positions: &[u32]) -> Vec<f32> {
        assert!(record_len >= self.chunks.len() * CHUNK_BYTES);
        let record = |position: u32| &records[position as usize * record_len..][..record_len];

        let mut products = Vec::with_capacity(positions.len() + BATCH_SIZE);
        for start in (0..positions.len()).step_by(BATCH_SIZE) {
            for position in positions.iter().skip(start + BATCH_SIZE).take(BATCH_SIZE) {
                prefetch(record(*position));
            }
            // An incomplete batch is padded with copies of its first code.
            let mut batch: Batch = [record(positions[start]); BATCH_SIZE];
            for (code, position) in batch.iter_mut().zip(&positions[start..]) {
                *code = record(*position);
            }
            // SAFETY: each code has `record_len` bytes, which the assertion above has checked.
            let sums = unsafe { sum_entries(&self.chunks, &batch) };
            products.extend(sums.iter().map(|sum| f32::from(*sum) * self.step + self.offset));
        }
        products.truncate(positions.len());
        products
    }
}

/// Sums the table entries that each code selects.
///
/// # Safety
/// Each code must have at least `tables.len() × CHUNK_BYTES` bytes.
unsafe fn sum_entries(tables: &[ChunkTables], codes: &Batch) -> [u16; BATCH_SIZE] {
    #[cfg(target_arch = "x86_64")]
    if is_x86_feature_detected!("avx2") {
        // SAFETY: the processor supports AVX2, and the caller guarantees the length of the codes.
        return unsafe { avx2::sum_entries(tables, codes) };
    }
    #[cfg(target_arch = "aarch64")]
    if std::arch::is_aarch64_feature_detected!("neon") {
        // SAFETY: the processor supports NEON, and the caller guarantees the length of the codes.
        return unsafe { neon::sum_entries(tables, codes) };
    }
    sum_entries_portable(tables, codes)
}

fn sum_entries_portable(tables: &[ChunkTables], codes: &Batch) -> [u16; BATCH_SIZE] {
    codes.map(|code| {
        let mut sum = 0;
        for ([low_table, high_table], byte) in tables.as_flattened().iter().zip(code) {
            sum += u16::from(low_table[usize::from(byte & 15)] + high_table[usize::from(byte >> 4)]);
        }
        sum
    })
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

    use super::{BATCH_SIZE, Batch, CHUNK_BYTES, ChunkTables};

    /// See [`super::sum_entries`]. The low 128 bits of each register serve codes 0 to 15, and the high bits the rest.
    #[target_feature(enable = "avx2")]
    pub(super) unsafe fn sum_entries(tables: &[ChunkTables], codes: &Batch) -> [u16; BATCH_SIZE] {
        // Each 16-bit lane holds the entries of an even code in its low byte, and of an odd code in its high byte.
        let mut lane_sums = _mm256_setzero_si256();
        let mut odd_sums = _mm256_setzero_si256();
        for (chunk, tables) in tables.iter().enumerate() {
            let mut bytes = [_mm256_setzero_si256(); 16];
            for (index, register) in bytes.iter_mut().enumerate() {
                // SAFETY: the caller guarantees that each code has this chunk. The load needs no alignment.
                *register = unsafe {
                    let low = codes[index].as_ptr().add(chunk * CHUNK_BYTES);
                    let high = codes[index + 16].as_ptr().add(chunk * CHUNK_BYTES);
                    _mm256_loadu2_m128i(high.cast(), low.cast())
                };
            }
            let bytes = interleave!(bytes, _mm256_unpacklo_epi8, _mm256_unpackhi_epi8);
            let bytes = interleave!(bytes, _mm256_unpacklo_epi8, _mm256_unpackhi_epi8);
            let bytes = interleave!(bytes, _mm256_unpacklo_epi8, _mm256_unpackhi_epi8);
            let bytes = interleave!(bytes, _mm256_unpacklo_epi8, _mm256_unpackhi_epi8);

            for (bytes, [low_table, high_table]) in bytes.iter().zip(tables) {
                let low_entries = look_up(low_table, *bytes);
                let high_entries = look_up(high_table, _mm256_srli_epi16::<4>(*bytes));
                let entries = _mm256_add_epi8(low_entries, high_entries);
                lane_sums = _mm256_add_epi16(lane_sums, entries);
                odd_sums = _mm256_add_epi16(odd_sums, _mm256_srli_epi16::<8>(entries));
            }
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

    use super::{BATCH_SIZE, Batch, CHUNK_BYTES, ChunkTables};

    /// See [`super::sum_entries`]. Processes 16 codes at a time.
    #[target_feature(enable = "neon")]
    pub(super) unsafe fn sum_entries(tables: &[ChunkTables], codes: &Batch) -> [u16; BATCH_SIZE] {
        let mut sums = [[vdupq_n_u16(0); 2]; 2];
        for (codes, [first_sums, last_sums]) in codes.chunks_exact(16).zip(&mut sums) {
            for (chunk, tables) in tables.iter().enumerate() {
                let mut bytes = [vdupq_n_u8(0); 16];
                for (register, code) in bytes.iter_mut().zip(codes) {
                    // SAFETY: the caller guarantees that each code has this chunk.
                    *register = unsafe { vld1q_u8(code.as_ptr().add(chunk * CHUNK_BYTES)) };
                }
                let bytes = interleave!(bytes, vzip1q_u8, vzip2q_u8);
                let bytes = interleave!(bytes, vzip1q_u8, vzip2q_u8);
                let bytes = interleave!(bytes, vzip1q_u8, vzip2q_u8);
                let bytes = interleave!(bytes, vzip1q_u8, vzip2q_u8);

                for (bytes, [low_table, high_table]) in bytes.iter().zip(tables) {
                    let low_entries = look_up(low_table, vandq_u8(*bytes, vdupq_n_u8(15)));
                    let high_entries = look_up(high_table, vshrq_n_u8::<4>(*bytes));
                    let entries = vaddq_u8(low_entries, high_entries);
                    *first_sums = vaddw_u8(*first_sums, vget_low_u8(entries));
                    *last_sums = vaddw_high_u8(*last_sums, entries);
                }
            }
        }
        // SAFETY: both types are 64 bytes of integers.
        unsafe { std::mem::transmute(sums) }
    }

    #[inline]
    #[target_feature(enable = "neon")]
    fn look_up(table: &[u8; 16], indices: uint8x16_t) -> uint8x16_t {
        // SAFETY: the table has 16 bytes.
        vqtbl1q_u8(unsafe { vld1q_u8(table.as_ptr()) }, indices)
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

            let batch: Batch = std::array::from_fn(|index| &records[index * record_len..]);
            // SAFETY: each code is followed by at least 18 more records.
            let sums = unsafe { sum_entries(&tables.chunks, &batch) };
            assert_eq!(sums, sum_entries_portable(&tables.chunks, &batch));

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
