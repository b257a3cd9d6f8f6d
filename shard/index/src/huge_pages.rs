//! Transparent huge pages for the large arrays of an index.

/// Asks the kernel to back `memory` with huge pages. Searches jump between distant vectors, so with 4 KiB pages most
/// reads would miss the TLB.
#[allow(unsafe_code)]
pub(crate) fn request_huge_pages<T>(memory: &[T]) {
    #[cfg(target_os = "linux")]
    {
        use rustix::mm::{Advice, madvise};
        const HUGE_PAGE: usize = 2 << 20;
        let range = memory.as_ptr_range();
        let padding = range.start.addr().next_multiple_of(HUGE_PAGE) - range.start.addr();
        let bytes = size_of_val(memory).saturating_sub(padding) / HUGE_PAGE * HUGE_PAGE;
        if bytes > 0 {
            let first_page = range.start.wrapping_byte_add(padding).cast_mut().cast();
            // SAFETY: the pages lie within `memory`, and this advice does not change their content.
            if let Err(error) = unsafe { madvise(first_page, bytes, Advice::LinuxHugepage) } {
                tracing::debug!(%error, "huge pages are not available");
            }
        }
    }
    #[cfg(not(target_os = "linux"))]
    let _ = memory;
}
