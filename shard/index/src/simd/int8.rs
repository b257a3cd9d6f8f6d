//! Inner products with `i8` vectors, and prefetching. The products are exact, so they are the same on every processor.

/// Quantization treats a smaller vector as zero, because the squares of its components could underflow.
pub(crate) const MIN_MAGNITUDE: f32 = 1e-15;

/// A query that is quantized to 16 bits, such that [`dot_i16_i8`] cannot overflow with any `i8` vector.
pub(crate) struct QuantizedQuery {
    pub(crate) values: Vec<i16>,
    /// Component `i` of the query is approximately `values[i] * scale`.
    pub(crate) scale: f32,
}

impl QuantizedQuery {
    /// Quantizes `query`. If its norm is tiny or not finite, the result is zero.
    pub(crate) fn new(query: &[f32]) -> Self {
        /// Slightly less than `i32::MAX / 128`, to leave room for rounding.
        const MAX_L1_NORM: f32 = 16_000_000.0;

        let norm = crate::dot(query, query).sqrt();
        if norm < MIN_MAGNITUDE || !norm.is_finite() {
            return Self {
                values: vec![0; query.len()],
                scale: 0.0,
            };
        }

        // This bound follows from the Cauchy-Schwarz inequality.
        let l1_norm_bound = norm * (query.len() as f32).sqrt();
        let factor = (f32::from(i16::MAX) / max_magnitude(query)).min(MAX_L1_NORM / l1_norm_bound);
        let quantize = |value: &f32| round_to_i32(value * factor).clamp(-32_767, 32_767) as i16;
        Self {
            values: query.iter().map(quantize).collect(),
            scale: factor.recip(),
        }
    }
}

/// The largest absolute value in `vector`.
pub(crate) fn max_magnitude(vector: &[f32]) -> f32 {
    vector.iter().map(|value| value.abs()).fold(0.0, f32::max)
}

/// Rounds to the nearest integer. `f32::round` would call the C library for each value.
#[inline]
pub(crate) fn round_to_i32(value: f32) -> i32 {
    (value + 0.5f32.copysign(value)) as i32
}

/// Returns the inner product of `query` and `row`, up to the shorter length. Every partial sum must fit into an `i32`,
/// which [`QuantizedQuery`] guarantees.
#[inline]
pub(crate) fn dot_i16_i8(query: &[i16], row: &[i8]) -> i32 {
    let len = query.len().min(row.len());
    let query = &query[..len];
    let row = &row[..len];
    #[cfg(target_arch = "x86_64")]
    {
        if is_x86_feature_detected!("avx512bw") {
            // SAFETY: the processor supports AVX-512 BW.
            return unsafe { x86::dot_i16_i8_avx512(query, row) };
        }
        if is_x86_feature_detected!("avx2") {
            // SAFETY: the processor supports AVX2.
            return unsafe { x86::dot_i16_i8_avx2(query, row) };
        }
    }
    dot_i16_i8_portable(query, row)
}

/// Returns the inner product of `a` and `b`, up to the shorter length.
#[inline]
pub(crate) fn dot_i8(a: &[i8], b: &[i8]) -> i32 {
    let len = a.len().min(b.len());
    let a = &a[..len];
    let b = &b[..len];
    #[cfg(target_arch = "x86_64")]
    {
        if is_x86_feature_detected!("avx512vnni") {
            // SAFETY: the processor supports AVX-512 VNNI.
            return unsafe { x86::dot_i8_vnni(a, b) };
        }
        if is_x86_feature_detected!("avx512bw") {
            // SAFETY: the processor supports AVX-512 BW.
            return unsafe { x86::dot_i8_avx512(a, b) };
        }
        if is_x86_feature_detected!("avx2") {
            // SAFETY: the processor supports AVX2.
            return unsafe { x86::dot_i8_avx2(a, b) };
        }
    }
    dot_i8_portable(a, b)
}

fn dot_i16_i8_portable(query: &[i16], row: &[i8]) -> i32 {
    query.iter().zip(row).map(|(&a, &b)| i32::from(a) * i32::from(b)).sum()
}

fn dot_i8_portable(a: &[i8], b: &[i8]) -> i32 {
    a.iter().zip(b).map(|(&a, &b)| i32::from(a) * i32::from(b)).sum()
}

/// The number of scattered items to [`prefetch`] before the first of them is read, so that their cache misses overlap.
pub(crate) const PREFETCH_BATCH: usize = 64;

/// Starts loading `data` into the CPU cache. Does nothing on processors other than x86-64.
#[inline]
pub(crate) fn prefetch<T>(data: &[T]) {
    #[cfg(target_arch = "x86_64")]
    {
        use std::arch::x86_64::{_MM_HINT_T0, _mm_prefetch};
        const CACHE_LINE: usize = 64;

        let start = data.as_ptr().cast::<i8>();
        let last_offset = size_of_val(data).saturating_sub(1);
        // SAFETY: a prefetch never faults, whatever the address. SSE is part of x86-64.
        let prefetch_at = |offset| unsafe { _mm_prefetch::<_MM_HINT_T0>(start.wrapping_add(offset)) };
        for line in 0..last_offset / CACHE_LINE + 1 {
            prefetch_at(line * CACHE_LINE);
        }
        // The data is not aligned, so its last byte may be in one more cache line.
        prefetch_at(last_offset);
    }
    #[cfg(not(target_arch = "x86_64"))]
    let _ = data;
}

#[cfg(target_arch = "x86_64")]
mod x86 {
    use std::arch::x86_64::*;

    /// Runs the body with pointers to each pair of blocks of two equally long slices, and rebinds the slices to their
    /// remainders.
    macro_rules! for_each_block {
        ($a:ident, $b:ident, $block:literal, |$x:ident, $y:ident| $body:expr) => {
            let blocks_len = $a.len() / $block * $block;
            let (blocks_a, $a) = $a.split_at(blocks_len);
            let (blocks_b, $b) = $b.split_at(blocks_len);
            for ($x, $y) in blocks_a.chunks_exact($block).zip(blocks_b.chunks_exact($block)) {
                let ($x, $y) = ($x.as_ptr(), $y.as_ptr());
                $body;
            }
        };
    }

    #[target_feature(enable = "avx512f,avx512bw")]
    pub(super) fn dot_i16_i8_avx512(query: &[i16], row: &[i8]) -> i32 {
        let mut sum = _mm512_setzero_si512();
        for_each_block!(query, row, 32, |q, r| {
            // SAFETY: both blocks have 32 elements; loadu needs no alignment.
            let (x, y) = unsafe { (_mm512_loadu_si512(q.cast()), _mm256_loadu_si256(r.cast())) };
            sum = _mm512_add_epi32(sum, _mm512_madd_epi16(x, _mm512_cvtepi8_epi16(y)));
        });
        _mm512_reduce_add_epi32(sum) + super::dot_i16_i8_portable(query, row)
    }

    #[target_feature(enable = "avx2")]
    pub(super) fn dot_i16_i8_avx2(query: &[i16], row: &[i8]) -> i32 {
        let mut sum = _mm256_setzero_si256();
        for_each_block!(query, row, 16, |q, r| {
            // SAFETY: both blocks have 16 elements; loadu needs no alignment.
            let (x, y) = unsafe { (_mm256_loadu_si256(q.cast()), _mm_loadu_si128(r.cast())) };
            sum = _mm256_add_epi32(sum, _mm256_madd_epi16(x, _mm256_cvtepi8_epi16(y)));
        });
        horizontal_sum(sum) + super::dot_i16_i8_portable(query, row)
    }

    /// The instruction multiplies unsigned by signed bytes, so this computes (a + 128) · b − 128 · b.
    #[target_feature(enable = "avx512f,avx512vnni")]
    pub(super) fn dot_i8_vnni(a: &[i8], b: &[i8]) -> i32 {
        let mut sum = _mm512_setzero_si512();
        let mut excess = _mm512_setzero_si512();
        let offset = _mm512_set1_epi8(i8::MIN);
        for_each_block!(a, b, 64, |x, y| {
            // SAFETY: both blocks have 64 elements; loadu needs no alignment.
            let (x, y) = unsafe { (_mm512_loadu_si512(x.cast()), _mm512_loadu_si512(y.cast())) };
            sum = _mm512_dpbusd_epi32(sum, _mm512_xor_si512(x, offset), y);
            excess = _mm512_dpbusd_epi32(excess, offset, y);
        });
        _mm512_reduce_add_epi32(_mm512_sub_epi32(sum, excess)) + super::dot_i8_portable(a, b)
    }

    #[target_feature(enable = "avx512f,avx512bw")]
    pub(super) fn dot_i8_avx512(a: &[i8], b: &[i8]) -> i32 {
        let mut sum = _mm512_setzero_si512();
        for_each_block!(a, b, 32, |x, y| {
            // SAFETY: both blocks have 32 elements; loadu needs no alignment.
            let (x, y) = unsafe { (_mm256_loadu_si256(x.cast()), _mm256_loadu_si256(y.cast())) };
            sum = _mm512_add_epi32(sum, _mm512_madd_epi16(_mm512_cvtepi8_epi16(x), _mm512_cvtepi8_epi16(y)));
        });
        _mm512_reduce_add_epi32(sum) + super::dot_i8_portable(a, b)
    }

    #[target_feature(enable = "avx2")]
    pub(super) fn dot_i8_avx2(a: &[i8], b: &[i8]) -> i32 {
        let mut sum = _mm256_setzero_si256();
        for_each_block!(a, b, 16, |x, y| {
            // SAFETY: both blocks have 16 elements; loadu needs no alignment.
            let (x, y) = unsafe { (_mm_loadu_si128(x.cast()), _mm_loadu_si128(y.cast())) };
            sum = _mm256_add_epi32(sum, _mm256_madd_epi16(_mm256_cvtepi8_epi16(x), _mm256_cvtepi8_epi16(y)));
        });
        horizontal_sum(sum) + super::dot_i8_portable(a, b)
    }

    #[target_feature(enable = "avx2")]
    fn horizontal_sum(sum: __m256i) -> i32 {
        let sum = _mm_add_epi32(_mm256_castsi256_si128(sum), _mm256_extracti128_si256::<1>(sum));
        let sum = _mm_add_epi32(sum, _mm_shuffle_epi32::<0b01_00_11_10>(sum));
        let sum = _mm_add_epi32(sum, _mm_shuffle_epi32::<0b10_11_00_01>(sum));
        _mm_cvtsi128_si32(sum)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Returns the name, `query · b` and `a · b` for each implementation that this processor supports.
    fn run_implementations(query: &[i16], a: &[i8], b: &[i8]) -> Vec<(&'static str, i32, i32)> {
        #[cfg_attr(not(target_arch = "x86_64"), allow(unused_mut))]
        let mut results = vec![
            ("dispatched", dot_i16_i8(query, b), dot_i8(a, b)),
            ("portable", dot_i16_i8_portable(query, b), dot_i8_portable(a, b)),
        ];
        #[cfg(target_arch = "x86_64")]
        {
            if is_x86_feature_detected!("avx2") {
                // SAFETY: the processor supports AVX2.
                results.push(("avx2", unsafe { x86::dot_i16_i8_avx2(query, b) }, unsafe {
                    x86::dot_i8_avx2(a, b)
                }));
            }
            if is_x86_feature_detected!("avx512bw") {
                // SAFETY: the processor supports AVX-512 BW.
                results.push(("avx512", unsafe { x86::dot_i16_i8_avx512(query, b) }, unsafe {
                    x86::dot_i8_avx512(a, b)
                }));
            }
            if is_x86_feature_detected!("avx512vnni") {
                // SAFETY: the processor supports AVX-512 VNNI.
                results.push(("vnni", dot_i16_i8_portable(query, b), unsafe { x86::dot_i8_vnni(a, b) }));
            }
        }
        results
    }

    proptest! {
        #[test]
        fn products_are_exact(
            values in prop::collection::vec((any::<i16>(), any::<i8>(), any::<i8>()), 0..400),
            use_extremes: bool,
        ) {
            let extreme = |x: i8| if x < 0 { i8::MIN } else { i8::MAX };
            let adjust = |x: i8| if use_extremes { extreme(x) } else { x };
            let query: Vec<i16> = values.iter().map(|value| value.0).collect();
            let (a, b): (Vec<i8>, Vec<i8>) = values.iter().map(|value| (adjust(value.1), adjust(value.2))).unzip();
            let expected_i16: i32 = query.iter().zip(&b).map(|(&a, &b)| i32::from(a) * i32::from(b)).sum();
            let expected_i8: i32 = a.iter().zip(&b).map(|(&a, &b)| i32::from(a) * i32::from(b)).sum();
            for (name, actual_i16, actual_i8) in run_implementations(&query, &a, &b) {
                prop_assert_eq!((actual_i16, actual_i8), (expected_i16, expected_i8), "{}", name);
            }
        }
    }

    #[test]
    fn quantized_queries_do_not_overflow() {
        for value in [0.0, 1e-42, 1e-30, 1e-20, 1e-16, 1.0, 1e30, f32::NAN] {
            let query = QuantizedQuery::new(&[value; 4096]);
            let product = dot_i16_i8(&query.values, &[i8::MIN; 4096]);
            assert_eq!(i64::from(product), i64::from(query.values[0]) * -128 * 4096, "{value}");
            assert!(query.scale.is_finite(), "{value}");
        }
    }
}
