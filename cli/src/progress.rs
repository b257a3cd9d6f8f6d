//! Progress bars, which are drawn on standard error if it is a terminal.

use indicatif::{ProgressBar, ProgressStyle};

/// Creates a progress bar for `total` items.
pub(crate) fn bar(total: u64, label: &'static str) -> ProgressBar {
    styled(total, "{prefix} [{bar:32}] {pos}/{len} ({per_sec}, {eta} left) {msg}").with_prefix(label)
}

/// Creates a progress bar for `total` bytes.
// RENAME: byte_bar
pub(crate) fn bytes(total: u64) -> ProgressBar {
    styled(
        total,
        "[{bar:32}] {decimal_bytes}/{decimal_total_bytes} ({decimal_bytes_per_sec}, {eta} left) {msg}",
    )
}

/// Creates a progress bar from an indicatif template.
// RENAME: bar_with_template
pub(crate) fn styled(total: u64, template: &str) -> ProgressBar {
    let bar = ProgressBar::new(total);
    if let Ok(style) = ProgressStyle::with_template(template) {
        bar.set_style(style.progress_chars("=> "));
    }
    bar
}
