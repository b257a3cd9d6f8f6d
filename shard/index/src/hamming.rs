//! Counts the bits in which codes differ.

/// Runs `work` with the processor's instruction for counting bits, which x86-64 as such lacks. That only reaches what is inlined into
/// `work`, so call this around a whole loop of [`distances`].
#[inline(always)]
pub(super) fn with_popcount<R>(work: impl FnOnce() -> R) -> R {
    #[cfg(target_arch = "x86_64")]
    if is_x86_feature_detected!("popcnt") {
        #[target_feature(enable = "popcnt")]
        fn run<R>(work: impl FnOnce() -> R) -> R {
            work()
        }
        // SAFETY: the processor has POPCNT, which is all that the function asks for.
        return unsafe { run(work) };
    }
    work()
}

/// The Hamming distance of `code` from each of N others, whose words are interleaved. All have the same length.
#[inline(always)]
pub(super) fn distances<const N: usize>(code: &[i8], others: impl Iterator<Item = [u64; N]>) -> [u32; N] {
    let mut sums = [0u32; N];
    for (word, others) in words(code).zip(others) {
        for (sum, other) in sums.iter_mut().zip(others) {
            *sum = sum.wrapping_add((word ^ other).count_ones());
        }
    }
    sums
}

/// The words of a code, whose length is a multiple of 8.
#[inline(always)]
pub(super) fn words(code: &[i8]) -> impl Iterator<Item = u64> {
    super::memory::unsigned(code).as_chunks().0.iter().map(|word| u64::from_ne_bytes(*word))
}
