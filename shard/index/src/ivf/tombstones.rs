//! The set of removed vectors of an IVF segment.

use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

/// A set of row numbers that searches can test without a lock.
pub(super) struct Tombstones {
    bitmap: Vec<AtomicU64>,
    /// The rows in the order of their removal. A merge uses it to find the removals that happened while it ran.
    log: Mutex<Vec<u32>>,
}

impl Tombstones {
    pub(super) fn new(row_count: usize) -> Self {
        Self {
            bitmap: (0..row_count.div_ceil(64)).map(|_| AtomicU64::new(0)).collect(),
            log: Mutex::default(),
        }
    }

    pub(super) fn contains(&self, row: usize) -> bool {
        self.bitmap[row / 64].load(Ordering::Acquire) & (1 << (row % 64)) != 0
    }

    pub(super) fn insert(&self, row: usize) {
        let bit = 1 << (row % 64);
        if self.bitmap[row / 64].fetch_or(bit, Ordering::AcqRel) & bit == 0 {
            self.log.lock().push(row as u32);
        }
    }

    pub(super) fn len(&self) -> usize {
        self.log.lock().len()
    }

    /// The rows that were inserted after the set had `earlier_len` elements.
    pub(super) fn inserted_since(&self, earlier_len: usize) -> Vec<u32> {
        self.log.lock()[earlier_len..].to_vec()
    }

    pub(super) fn memory_bytes(&self) -> usize {
        size_of_val(self.bitmap.as_slice()) + self.len() * size_of::<u32>()
    }
}
