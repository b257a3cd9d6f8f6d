//! Spreads the rows of a dataset over 100 buckets, so that a benchmark can select any percentage of them.

/// The attribute that holds each vector's [`bucket`]. Filtered searches use it to select a fraction of the vectors.
pub(crate) const BUCKET_ATTRIBUTE: &str = "bucket";

/// Assigns a row to one of 100 buckets, numbered 0 to 99, using Knuth's multiplicative hash.
pub(crate) fn bucket(row: usize) -> i64 {
    let hash = (row as u32).wrapping_mul(2_654_435_761);
    // Scale the hash from the range 0..2^32 down to 0..100.
    ((u64::from(hash) * 100) >> 32) as i64
}
