//! Adds and compares one small integer for each row, using only bitmap operations.
//!
//! See Rinfret, O'Neil and O'Neil, "Bit-Sliced Index Arithmetic", SIGMOD 2001.

use roaring::RoaringBitmap;

/// A `u32` for each row, initially 0. Bitmap `i` holds the rows whose value has bit `i` set.
#[derive(Default)]
pub(super) struct BitSlices([RoaringBitmap; u32::BITS as usize]);

impl BitSlices {
    /// Assigns `value` to `rows`, whose values must still be 0.
    pub(super) fn insert(&mut self, rows: &RoaringBitmap, value: u32) {
        for (bit, slice) in self.0.iter_mut().enumerate() {
            if value & (1 << bit) != 0 {
                *slice |= rows;
            }
        }
    }

    /// Adds the values in `other` row by row, with a ripple-carry adder.
    pub(super) fn add(&mut self, other: Self) {
        let mut carry = RoaringBitmap::new();
        for (slice, addend) in self.0.iter_mut().zip(other.0) {
            let mut next_carry = &*slice & &addend;
            *slice ^= addend;
            next_carry |= &*slice & &carry;
            *slice ^= carry;
            carry = next_carry;
        }
    }

    /// Returns the rows whose values exceed `limit`.
    pub(super) fn greater_than(&self, limit: u32) -> RoaringBitmap {
        // The rows that exceed the limit in the low bits that have been compared so far.
        let mut greater = RoaringBitmap::new();
        for (bit, slice) in self.0.iter().enumerate() {
            if limit & (1 << bit) != 0 {
                greater &= slice;
            } else {
                greater |= slice;
            }
        }
        greater
    }
}
