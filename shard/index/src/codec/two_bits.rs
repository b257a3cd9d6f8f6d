//! Sums over packed numbers from 0 to 3. They are exact, and so the same on every processor.
//!
//! A block of 32 bytes has 128 numbers: the first 32 in the lowest two bits of its bytes, and so on.

pub(super) const BLOCK: usize = 128;
const BYTES: usize = BLOCK / 4;

/// `numbers` are whole blocks.
pub(super) fn pack(numbers: &[u8]) -> Vec<i8> {
    let byte = |block: &[u8; BLOCK], at: usize| (0..4).fold(0, |byte, i| byte | block[i * BYTES + at] << (2 * i)) as i8;
    numbers
        .as_chunks()
        .0
        .iter()
        .flat_map(|block| std::array::from_fn::<_, BYTES, _>(|at| byte(block, at)))
        .collect()
}

#[inline]
fn unpacked(bytes: &[i8; BYTES]) -> [i8; BLOCK] {
    let quarters: [[i8; BYTES]; 4] = std::array::from_fn(|i| bytes.map(|byte| byte >> (2 * i) & 3));
    std::array::from_fn(|at| quarters.as_flattened()[at])
}

pub(super) fn unpack(code: &[i8]) -> Vec<i8> {
    Vec::from_iter(code.as_chunks().0.iter().map(unpacked)).into_flattened()
}

/// The inner product of a query and the numbers of a code.
#[inline]
pub(super) fn dot(query: &[i8], code: &[i8]) -> i32 {
    #[cfg(target_arch = "x86_64")]
    if is_x86_feature_detected!("avx2") {
        // SAFETY: the processor has AVX2, which is all that the function asks for.
        return unsafe { x86::dot(query, code) };
    }
    portable_dot(query, code)
}

/// The sum of the squared differences of the numbers of two codes.
#[inline]
pub(super) fn squared_distance(a: &[i8], b: &[i8]) -> i32 {
    #[cfg(target_arch = "x86_64")]
    if is_x86_feature_detected!("avx2") {
        // SAFETY: the processor has AVX2, which is all that the function asks for.
        return unsafe { x86::squared_distance(a, b) };
    }
    portable_distance(a, b)
}

/// Compilers vectorise these two for the target.
fn portable_dot(query: &[i8], code: &[i8]) -> i32 {
    let block = |(query, code): (&[i8; BLOCK], _)| -> i32 {
        query
            .iter()
            .zip(unpacked(code))
            .map(|(a, b)| i32::from(*a) * i32::from(b))
            .sum()
    };
    query.as_chunks().0.iter().zip(code.as_chunks().0).map(block).sum()
}

fn portable_distance(a: &[i8], b: &[i8]) -> i32 {
    let block = |(a, b)| -> i32 {
        unpacked(a)
            .iter()
            .zip(unpacked(b))
            .map(|(a, b)| i32::from(a - b).pow(2))
            .sum()
    };
    a.as_chunks().0.iter().zip(b.as_chunks().0).map(block).sum()
}

#[cfg(target_arch = "x86_64")]
mod x86 {
    use std::arch::x86_64::*;

    use super::super::int8::x86::add_up;
    use super::BYTES;

    #[inline]
    #[target_feature(enable = "avx2")]
    fn load(bytes: &[i8; BYTES]) -> __m256i {
        // SAFETY: the array has 32 bytes; loadu needs no alignment.
        unsafe { _mm256_loadu_si256(bytes.as_ptr().cast()) }
    }

    #[inline]
    #[target_feature(enable = "avx2")]
    fn quarters(bytes: &[i8; BYTES]) -> [__m256i; 4] {
        let all = load(bytes);
        let mask = _mm256_set1_epi8(3);
        let shifted = [
            all,
            _mm256_srli_epi16::<2>(all),
            _mm256_srli_epi16::<4>(all),
            _mm256_srli_epi16::<6>(all),
        ];
        std::array::from_fn(|i| _mm256_and_si256(shifted[i], mask))
    }

    #[target_feature(enable = "avx2")]
    pub(super) fn dot(query: &[i8], code: &[i8]) -> i32 {
        let mut sum = _mm256_setzero_si256();
        for (query, code) in query
            .as_chunks::<BYTES>()
            .0
            .as_chunks::<4>()
            .0
            .iter()
            .zip(code.as_chunks().0)
        {
            let numbers = quarters(code);
            let mut block = _mm256_setzero_si256();
            (0..4).for_each(|i| block = _mm256_add_epi16(block, _mm256_maddubs_epi16(numbers[i], load(&query[i]))));
            sum = _mm256_add_epi32(sum, _mm256_madd_epi16(block, _mm256_set1_epi16(1)));
        }
        add_up(sum)
    }

    /// Looks the squares up by the bits of two numbers: four of them in a byte come to 36 at most.
    #[target_feature(enable = "avx2")]
    pub(super) fn squared_distance(a: &[i8], b: &[i8]) -> i32 {
        let squares = _mm256_broadcastsi128_si256(_mm_setr_epi8(0, 1, 4, 9, 1, 0, 1, 4, 4, 1, 0, 1, 9, 4, 1, 0));
        let even = _mm256_set1_epi8(0x33);
        let nibble = _mm256_set1_epi8(0x0F);
        let mut sum = _mm256_setzero_si256();
        let look_up = |pairs| _mm256_shuffle_epi8(squares, _mm256_and_si256(pairs, nibble));
        let of = |pairs| _mm256_add_epi8(look_up(pairs), look_up(_mm256_srli_epi16::<4>(pairs)));
        for (a, b) in a
            .as_chunks()
            .0
            .iter()
            .map(|a| load(a))
            .zip(b.as_chunks().0.iter().map(|b| load(b)))
        {
            let first = _mm256_or_si256(
                _mm256_and_si256(a, even),
                _mm256_slli_epi16::<2>(_mm256_and_si256(b, even)),
            );
            let second = _mm256_or_si256(
                _mm256_srli_epi16::<2>(_mm256_andnot_si256(even, a)),
                _mm256_andnot_si256(even, b),
            );
            sum = _mm256_add_epi32(
                sum,
                _mm256_sad_epu8(_mm256_add_epi8(of(first), of(second)), _mm256_setzero_si256()),
            );
        }
        add_up(sum)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn sums_are_exact(all in prop::collection::vec((any::<i8>(), 0..4u8, 0..4u8), 3 * BLOCK)) {
            let (query, (a, b)): (Vec<i8>, (Vec<u8>, Vec<u8>)) = all.iter().map(|(q, a, b)| (*q, (*a, *b))).unzip();
            let product: i32 = all.iter().map(|(q, a, _)| i32::from(*q) * i32::from(*a)).sum();
            let squares: i32 = all.iter().map(|(_, a, b)| i32::from(a.abs_diff(*b)).pow(2)).sum();
            prop_assert!(unpack(&pack(&a)).iter().map(|number| *number as u8).eq(a.iter().copied()));
            let (a, b) = (pack(&a), pack(&b));
            prop_assert_eq!([dot(&query, &a), portable_dot(&query, &a)], [product; 2]);
            prop_assert_eq!([squared_distance(&a, &b), portable_distance(&a, &b)], [squares; 2]);
        }
    }
}
