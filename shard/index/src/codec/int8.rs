//! Inner products with vectors of bytes, and prefetching. The products are exact, and so the same on every processor.

/// Inner product of a query's 16-bit numbers and a row of bytes, up to the shorter length. No partial sum may exceed 32 bits.
#[inline]
pub(super) fn dot_wide(query: &[i16], row: &[i8]) -> i32 {
    let n = query.len().min(row.len());
    let query = &query[..n];
    let row = &row[..n];
    #[cfg(target_arch = "x86_64")]
    {
        if is_x86_feature_detected!("avx512bw") {
            // SAFETY: the processor has AVX-512 BW, which is all that the function asks for.
            return unsafe { x86::wide_avx512(query, row) };
        }
        if is_x86_feature_detected!("avx2") {
            // SAFETY: the processor has AVX2, which is all that the function asks for.
            return unsafe { x86::wide_avx2(query, row) };
        }
    }
    wide(query, row)
}

/// Inner product of two rows of bytes, up to the shorter length.
#[inline]
pub(super) fn dot(a: &[i8], b: &[i8]) -> i32 {
    let n = a.len().min(b.len());
    let a = &a[..n];
    let b = &b[..n];
    #[cfg(target_arch = "x86_64")]
    {
        if is_x86_feature_detected!("avx512vnni") {
            // SAFETY: the processor has AVX-512 VNNI, which is all that the function asks for.
            return unsafe { x86::narrow_vnni(a, b) };
        }
        if is_x86_feature_detected!("avx512bw") {
            // SAFETY: the processor has AVX-512 BW, which is all that the function asks for.
            return unsafe { x86::narrow_avx512(a, b) };
        }
        if is_x86_feature_detected!("avx2") {
            // SAFETY: the processor has AVX2, which is all that the function asks for.
            return unsafe { x86::narrow_avx2(a, b) };
        }
    }
    narrow(a, b)
}

/// Compilers vectorise this for the target.
fn wide(query: &[i16], row: &[i8]) -> i32 {
    query.iter().zip(row).map(|(&a, &b)| i32::from(a) * i32::from(b)).sum()
}

fn narrow(a: &[i8], b: &[i8]) -> i32 {
    a.iter().zip(b).map(|(&a, &b)| i32::from(a) * i32::from(b)).sum()
}

/// Prefetches the memory of `row`.
#[inline]
pub(crate) fn prefetch<T>(row: &[T]) {
    #[cfg(target_arch = "x86_64")]
    {
        use std::arch::x86_64::{_MM_HINT_T0, _mm_prefetch};
        const CACHE_LINE: usize = 64;
        let first = row.as_ptr().cast::<i8>();
        let last = size_of_val(row).saturating_sub(1);
        // SAFETY: a hint; it reads nothing, whatever the address. SSE is part of x86-64.
        let ask = |at| unsafe { _mm_prefetch::<_MM_HINT_T0>(first.wrapping_add(at)) };
        (0..last / CACHE_LINE + 1).for_each(|line| ask(line * CACHE_LINE));
        // Rows are not aligned: the last byte may lie one line further.
        ask(last);
    }
    #[cfg(not(target_arch = "x86_64"))]
    let _ = row;
}

#[cfg(target_arch = "x86_64")]
pub(super) mod x86 {
    use std::arch::x86_64::*;

    /// Evaluates an expression with pointers to each pair of blocks of two slices. Afterwards the slices are the remainders.
    macro_rules! blocks {
        ($a:ident, $b:ident, $block:literal, |$x:ident, $y:ident| $each:expr) => {
            let whole = $a.len() / $block * $block;
            let (blocks_a, $a) = $a.split_at(whole);
            let (blocks_b, $b) = $b.split_at(whole);
            for ($x, $y) in blocks_a.chunks_exact($block).zip(blocks_b.chunks_exact($block)) {
                let ($x, $y) = ($x.as_ptr(), $y.as_ptr());
                $each;
            }
        };
    }

    #[target_feature(enable = "avx512f,avx512bw")]
    pub(super) fn wide_avx512(query: &[i16], row: &[i8]) -> i32 {
        let mut sum = _mm512_setzero_si512();
        blocks!(query, row, 32, |q, r| {
            // SAFETY: both blocks have 32 numbers; loadu needs no alignment.
            let (x, y) = unsafe { (_mm512_loadu_si512(q.cast()), _mm256_loadu_si256(r.cast())) };
            sum = _mm512_add_epi32(sum, _mm512_madd_epi16(x, _mm512_cvtepi8_epi16(y)));
        });
        _mm512_reduce_add_epi32(sum) + super::wide(query, row)
    }

    #[target_feature(enable = "avx2")]
    pub(super) fn wide_avx2(query: &[i16], row: &[i8]) -> i32 {
        let mut sum = _mm256_setzero_si256();
        blocks!(query, row, 16, |q, r| {
            // SAFETY: both blocks have 16 numbers; loadu needs no alignment.
            let (x, y) = unsafe { (_mm256_loadu_si256(q.cast()), _mm_loadu_si128(r.cast())) };
            sum = _mm256_add_epi32(sum, _mm256_madd_epi16(x, _mm256_cvtepi8_epi16(y)));
        });
        add_up(sum) + super::wide(query, row)
    }

    /// The instruction multiplies unsigned by signed bytes, so this computes (a + 128) · b − 128 · b.
    #[target_feature(enable = "avx512f,avx512vnni")]
    pub(super) fn narrow_vnni(a: &[i8], b: &[i8]) -> i32 {
        let mut sum = _mm512_setzero_si512();
        let mut excess = _mm512_setzero_si512();
        let offset = _mm512_set1_epi8(i8::MIN);
        blocks!(a, b, 64, |x, y| {
            // SAFETY: both blocks have 64 numbers; loadu needs no alignment.
            let (x, y) = unsafe { (_mm512_loadu_si512(x.cast()), _mm512_loadu_si512(y.cast())) };
            sum = _mm512_dpbusd_epi32(sum, _mm512_xor_si512(x, offset), y);
            excess = _mm512_dpbusd_epi32(excess, offset, y);
        });
        _mm512_reduce_add_epi32(_mm512_sub_epi32(sum, excess)) + super::narrow(a, b)
    }

    #[target_feature(enable = "avx512f,avx512bw")]
    pub(super) fn narrow_avx512(a: &[i8], b: &[i8]) -> i32 {
        let mut sum = _mm512_setzero_si512();
        blocks!(a, b, 32, |x, y| {
            // SAFETY: both blocks have 32 numbers; loadu needs no alignment.
            let (x, y) = unsafe { (_mm256_loadu_si256(x.cast()), _mm256_loadu_si256(y.cast())) };
            sum = _mm512_add_epi32(sum, _mm512_madd_epi16(_mm512_cvtepi8_epi16(x), _mm512_cvtepi8_epi16(y)));
        });
        _mm512_reduce_add_epi32(sum) + super::narrow(a, b)
    }

    #[target_feature(enable = "avx2")]
    pub(super) fn narrow_avx2(a: &[i8], b: &[i8]) -> i32 {
        let mut sum = _mm256_setzero_si256();
        blocks!(a, b, 16, |x, y| {
            // SAFETY: both blocks have 16 numbers; loadu needs no alignment.
            let (x, y) = unsafe { (_mm_loadu_si128(x.cast()), _mm_loadu_si128(y.cast())) };
            sum = _mm256_add_epi32(sum, _mm256_madd_epi16(_mm256_cvtepi8_epi16(x), _mm256_cvtepi8_epi16(y)));
        });
        add_up(sum) + super::narrow(a, b)
    }

    #[target_feature(enable = "avx2")]
    pub(in crate::codec) fn add_up(sum: __m256i) -> i32 {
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

    /// Every implementation that this processor can run.
    fn all(query: &[i16], a: &[i8], b: &[i8]) -> Vec<(&'static str, i32, i32)> {
        let mut all = vec![
            ("dispatched", dot_wide(query, b), dot(a, b)),
            ("portable", wide(query, b), narrow(a, b)),
        ];
        #[cfg(target_arch = "x86_64")]
        {
            if is_x86_feature_detected!("avx2") {
                // SAFETY: the processor has AVX2.
                all.push(("avx2", unsafe { x86::wide_avx2(query, b) }, unsafe {
                    x86::narrow_avx2(a, b)
                }));
            }
            if is_x86_feature_detected!("avx512bw") {
                // SAFETY: the processor has AVX-512 BW.
                all.push(("avx512", unsafe { x86::wide_avx512(query, b) }, unsafe {
                    x86::narrow_avx512(a, b)
                }));
            }
            if is_x86_feature_detected!("avx512vnni") {
                // SAFETY: the processor has AVX-512 VNNI.
                all.push(("vnni", wide(query, b), unsafe { x86::narrow_vnni(a, b) }));
            }
        }
        all
    }

    proptest! {
        /// At every length around every block size, and at the ends of the range.
        #[test]
        fn products_are_exact(rows in prop::collection::vec((any::<i16>(), any::<i8>(), any::<i8>()), 0..400), ends: bool) {
            let end = |x: i8| if ends { if x < 0 { i8::MIN } else { i8::MAX } } else { x };
            let query: Vec<i16> = rows.iter().map(|row| row.0).collect();
            let (a, b): (Vec<i8>, Vec<i8>) = rows.iter().map(|row| (end(row.1), end(row.2))).unzip();
            let exact_wide: i32 = query.iter().zip(&b).map(|(&a, &b)| i32::from(a) * i32::from(b)).sum();
            let exact: i32 = a.iter().zip(&b).map(|(&a, &b)| i32::from(a) * i32::from(b)).sum();
            for (name, wide, narrow) in all(&query, &a, &b) {
                prop_assert_eq!((wide, narrow), (exact_wide, exact), "{}", name);
            }
        }
    }
}
