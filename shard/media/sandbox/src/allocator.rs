//! Keeps a child process on the system's allocator.

#![allow(unsafe_code)]

use std::alloc::{GlobalAlloc, Layout, System};
use std::sync::LazyLock;

use crate::protocol::WORKER_ENV_VAR;

/// A global allocator that is `A` in the parent, and the system's in a child process.
///
/// A child's memory limit applies to its address space. Allocators for servers reserve gigabytes of that in advance,
/// which a decoder could then fill without reaching the limit.
pub struct ParentOnly<A>(pub A);

impl<A: GlobalAlloc> ParentOnly<A> {
    #[inline]
    fn chosen(&self) -> &dyn GlobalAlloc {
        static IS_CHILD: LazyLock<bool> = LazyLock::new(|| {
            // `std::env` would allocate.
            let mut name = [0; WORKER_ENV_VAR.len() + 1];
            name[..WORKER_ENV_VAR.len()].copy_from_slice(WORKER_ENV_VAR.as_bytes());
            // SAFETY: `name` ends with a null byte. At the first allocation, no other thread can have been started.
            !unsafe { libc::getenv(name.as_ptr().cast()) }.is_null()
        });
        if *IS_CHILD { &System } else { &self.0 }
    }
}

// SAFETY: all calls in a process go to the same allocator, with unchanged arguments.
unsafe impl<A: GlobalAlloc> GlobalAlloc for ParentOnly<A> {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        unsafe { self.chosen().alloc(layout) }
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        unsafe { self.chosen().alloc_zeroed(layout) }
    }

    #[inline]
    unsafe fn realloc(&self, pointer: *mut u8, layout: Layout, new_size: usize) -> *mut u8 {
        unsafe { self.chosen().realloc(pointer, layout, new_size) }
    }

    #[inline]
    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        unsafe { self.chosen().dealloc(pointer, layout) }
    }
}
