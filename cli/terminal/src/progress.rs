//! Progress bars, which are drawn on standard error if it is a terminal.

use std::sync::LazyLock;

use indicatif::{MultiProgress, ProgressBar, ProgressStyle};

/// All bars of the process. They are drawn together, so that concurrent tasks do not overwrite each other's bars.
static BARS: LazyLock<MultiProgress> = LazyLock::new(MultiProgress::new);

/// Hides all bars while `print` writes to the terminal. `print` must not use a bar, or call this function again.
pub(crate) fn suspend<T>(print: impl FnOnce() -> T) -> T {
    BARS.suspend(print)
}

/// Creates a progress bar for `total` items.
pub fn bar(total: u64, label: &'static str) -> ProgressBar {
    bar_with_template(total, "{prefix} [{bar:32}] {pos}/{len} ({per_sec:1}, {eta} left) {msg}").with_prefix(label)
}

/// Creates a progress bar for `total` bytes.
pub fn byte_bar(total: u64) -> ProgressBar {
    bar_with_template(
        total,
        "{prefix}[{bar:32}] {decimal_bytes}/{decimal_total_bytes} ({decimal_bytes_per_sec}, {eta} left) {msg}",
    )
}

/// Creates a progress bar from an indicatif template.
pub fn bar_with_template(total: u64, template: &str) -> ProgressBar {
    let bar = BARS.add(ProgressBar::new(total));
    if let Ok(style) = ProgressStyle::with_template(template) {
        bar.set_style(style.progress_chars("=> "));
    }
    bar
}
