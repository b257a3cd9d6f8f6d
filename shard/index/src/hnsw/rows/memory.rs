//! Arrays in which some elements are written while others are read. They start as zeroed pages, which use no memory
//! until they are written.

use std::cell::UnsafeCell;
use std::ops::Range;

use crate::huge_pages::request_huge_pages;

/// An array of fixed size. Each element is written at most once, before it is read.
pub(super) struct WriteOnce<T>(Box<[UnsafeCell<T>]>);

// SAFETY: callers of `write` and `read` guarantee that an element is not accessed while another thread writes it.
unsafe impl<T: Copy + Send + Sync> Sync for WriteOnce<T> {}

impl<T: Copy + Default> WriteOnce<T> {
    pub(super) fn new(len: usize) -> Self {
        let zeros = vec![T::default(); len].into_boxed_slice();
        request_huge_pages(&zeros);
        // SAFETY: `UnsafeCell<T>` has the memory layout of `T`.
        Self(unsafe { Box::from_raw(Box::into_raw(zeros) as *mut [UnsafeCell<T>]) })
    }

    /// # Safety
    /// No other thread may access the `values.len()` elements from `start` until this call has returned.
    pub(super) unsafe fn write(&self, start: usize, values: &[T]) {
        let cells = &self.0[start..start + values.len()];
        // SAFETY: `cells` and `values` have the same length, and the caller guarantees exclusive access to `cells`.
        unsafe { std::ptr::copy_nonoverlapping(values.as_ptr(), UnsafeCell::raw_get(cells.as_ptr()), values.len()) };
    }

    /// # Safety
    /// The elements in `range` must not be written during or after this call.
    #[inline]
    pub(super) unsafe fn read(&self, range: Range<usize>) -> &[T] {
        let cells = &self.0[range];
        // SAFETY: the cells are initialized, and the caller guarantees that they no longer change.
        unsafe { std::slice::from_raw_parts(cells.as_ptr().cast(), cells.len()) }
    }
}

pub(crate) fn as_signed(bytes: &[u8]) -> &[i8] {
    // SAFETY: `u8` and `i8` have the same layout, and every bit pattern is valid for both.
    unsafe { std::slice::from_raw_parts(bytes.as_ptr().cast(), bytes.len()) }
}

pub(crate) fn as_unsigned(bytes: &[i8]) -> &[u8] {
    // SAFETY: `u8` and `i8` have the same layout, and every bit pattern is valid for both.
    unsafe { std::slice::from_raw_parts(bytes.as_ptr().cast(), bytes.len()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn written_values_are_read_back() {
        let memory = WriteOnce::<u64>::new(10);
        // SAFETY: there is only one thread, and it writes before it reads.
        let read = unsafe {
            memory.write(3, &[7, 8]);
            memory.read(2..6)
        };
        assert_eq!(read, [0, 7, 8, 0]);
        assert_eq!(as_signed(&[255, 1]), [-1, 1]);
        assert_eq!(as_unsigned(&[-1, 1]), [255, 1]);
    }
}
