//! Progress bars, which are drawn on standard error if it is a terminal.

use indicatif::{ProgressBar, ProgressStyle};

/// Creates a progress bar for `total` items.
pub(crate) fn bar(total: u64, label: &'static str) -> ProgressBar {
    bar_with_template(total, "{prefix} [{bar:32}] {pos}/{len} ({per_sec}, {eta} left) {msg}").with_prefix(label)
}

/// Creates a progress bar for `total` bytes.
pub(crate) fn byte_bar(total: u64) -> ProgressBar {
    bar_with_template(
        total,
        "[{bar:32}] {decimal_bytes}/{decimal_total_bytes} ({decimal_bytes_per_sec}, {eta} left) {msg}",
    )
}

/// Creates a progress bar from an indicatif template.
pub(crate) fn bar_with_template(total: u64, template: &str) -> ProgressBar {
    let bar = ProgressBar::new(total);
    if let Ok(style) = ProgressStyle::with_template(template) {
        bar.set_style(style.progress_chars("=> "));
    }
    bar
}
