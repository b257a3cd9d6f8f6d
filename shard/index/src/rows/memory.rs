//! Arrays whose elements are written once while others are read. They start as zeroed pages, which take no memory until they are used.

use std::cell::UnsafeCell;
use std::ops::Range;

/// An array of fixed size. Each element is written at most once, before it is read.
pub(super) struct WriteOnce<T>(Box<[UnsafeCell<T>]>);

// SAFETY: whoever calls `write` and `read` promises that no value is written while it is read, or by two at once.
unsafe impl<T: Copy + Send + Sync> Sync for WriteOnce<T> {}

impl<T: Copy + Default> WriteOnce<T> {
    pub(super) fn new(len: usize) -> Self {
        let zeros = vec![T::default(); len].into_boxed_slice();
        ask_for_huge_pages(&zeros);
        // SAFETY: `UnsafeCell<T>` has the memory layout of `T`.
        Self(unsafe { Box::from_raw(Box::into_raw(zeros) as *mut [UnsafeCell<T>]) })
    }

    /// # Safety
    /// Nobody else writes `values.len()` values from `at` on, and nobody reads them until this has returned.
    pub(super) unsafe fn write(&self, at: usize, values: &[T]) {
        let cells = &self.0[at..at + values.len()];
        // SAFETY: the cells are as many as the values, in bounds, and by the caller's promise this call's alone.
        unsafe { std::ptr::copy_nonoverlapping(values.as_ptr(), UnsafeCell::raw_get(cells.as_ptr()), values.len()) };
    }

    /// # Safety
    /// The range was written before, or never will be.
    #[inline]
    pub(super) unsafe fn read(&self, range: Range<usize>) -> &[T] {
        let cells = &self.0[range];
        // SAFETY: the cells are in bounds, initialised, and by the caller's promise written by nobody any more.
        unsafe { std::slice::from_raw_parts(cells.as_ptr().cast(), cells.len()) }
    }
}

/// The same bytes with a sign.
pub(crate) fn signed(bytes: &[u8]) -> &[i8] {
    // SAFETY: both have one byte, of which every value is allowed.
    unsafe { std::slice::from_raw_parts(bytes.as_ptr().cast(), bytes.len()) }
}

/// The same bytes without a sign.
pub(crate) fn unsigned(bytes: &[i8]) -> &[u8] {
    // SAFETY: both have one byte, of which every value is allowed.
    unsafe { std::slice::from_raw_parts(bytes.as_ptr().cast(), bytes.len()) }
}

/// Searches read rows in random order: with pages of 4 KiB nearly every read would miss the TLB.
fn ask_for_huge_pages<T>(memory: &[T]) {
    #[cfg(target_os = "linux")]
    {
        use rustix::mm::{Advice, madvise};
        const HUGE_PAGE: usize = 2 << 20;
        let range = memory.as_ptr_range();
        let skipped = range.start.addr().next_multiple_of(HUGE_PAGE) - range.start.addr();
        let bytes = size_of_val(memory).saturating_sub(skipped) / HUGE_PAGE * HUGE_PAGE;
        if bytes > 0 {
            let first = range.start.wrapping_byte_add(skipped).cast_mut().cast();
            // SAFETY: a hint: whatever is in these pages, which are all within `memory`, stays there.
            let asked = unsafe { madvise(first, bytes, Advice::LinuxHugepage) };
            asked.unwrap_or_else(|why| tracing::debug!(%why, "no huge pages"));
        }
    }
    #[cfg(not(target_os = "linux"))]
    let _ = memory;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn written_values_are_read_back() {
        let memory = WriteOnce::<u64>::new(10);
        // SAFETY: one thread.
        let read = unsafe {
            memory.write(3, &[7, 8]);
            memory.read(2..6)
        };
        assert_eq!(read, [0, 7, 8, 0]);
        assert_eq!((signed(&[255, 1]), unsigned(&[-1, 1])), (&[-1, 1][..], &[255, 1][..]));
    }
}
