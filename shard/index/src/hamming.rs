//! Counts the bits in which codes differ.

/// The Hamming distance of `code` from each of the `others`. Their lengths are equal, and multiples of 8.
#[inline]
pub(super) fn distances<const N: usize>(code: &[i8], others: [&[i8]; N]) -> [u32; N] {
    #[cfg(target_arch = "x86_64")]
    if is_x86_feature_detected!("popcnt") {
        // SAFETY: the processor has POPCNT, which is all that the function asks for.
        return unsafe { with_popcnt(code, others) };
    }
    count(code, others)
}

#[cfg(target_arch = "x86_64")]
#[target_feature(enable = "popcnt")]
fn with_popcnt<const N: usize>(code: &[i8], others: [&[i8]; N]) -> [u32; N] {
    count(code, others)
}

#[inline(always)]
fn count<const N: usize>(code: &[i8], others: [&[i8]; N]) -> [u32; N] {
    let (words, mut sums) = (super::memory::unsigned(code).as_chunks().0, [0u32; N]);
    for (sum, other) in sums.iter_mut().zip(others) {
        for (a, b) in words.iter().zip(super::memory::unsigned(other).as_chunks().0) {
            *sum = sum.wrapping_add((u64::from_ne_bytes(*a) ^ u64::from_ne_bytes(*b)).count_ones());
        }
    }
    sums
}
