//! Tunes the allocator of a child process.

#![allow(unsafe_code)]

/// Makes the allocator retain up to 16 MiB of freed memory. Otherwise, glibc unmaps the buffers of each image, and the
/// process that compares thumbnails spends half of its time on page faults.
pub(crate) fn keep_free_memory() {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    for parameter in [libc::M_MMAP_THRESHOLD, libc::M_TRIM_THRESHOLD] {
        // SAFETY: `mallopt` takes the allocator's lock, and only sets a threshold.
        unsafe { libc::mallopt(parameter, 16 << 20) };
    }
}
