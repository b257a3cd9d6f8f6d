//! A global allocator with which tests measure memory usage.

#![allow(unsafe_code)]

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;

thread_local! {
    /// The bytes that this thread has allocated, less those that it has freed.
    pub(crate) static ALLOCATED: Cell<isize> = const { Cell::new(0) };
    /// The bytes that this thread has ever allocated.
    pub(crate) static TOTAL_ALLOCATED: Cell<usize> = const { Cell::new(0) };
}

/// Counts what each thread has allocated, with the header and the rounding of glibc's allocator.
struct CountingAllocator;

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;

fn count(size: usize, sign: isize) {
    ALLOCATED.set(ALLOCATED.get() + sign * (size + 8).next_multiple_of(16).max(32) as isize);
}

// SAFETY: all calls are passed on unchanged, and counting allocates nothing.
unsafe impl GlobalAlloc for CountingAllocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count(layout.size(), 1);
        TOTAL_ALLOCATED.set(TOTAL_ALLOCATED.get() + layout.size());
        // SAFETY: the caller upholds the same contract that `System` requires.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        count(layout.size(), -1);
        // SAFETY: the caller upholds the same contract that `System` requires.
        unsafe { System.dealloc(pointer, layout) }
    }
}
