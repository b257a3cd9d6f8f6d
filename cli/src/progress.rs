//! Progress bars, which are drawn on standard error if it is a terminal.

use std::sync::LazyLock;
use std::time::Duration;

use indicatif::{MultiProgress, ProgressBar, ProgressStyle};
use omma_desktop_routes::{Activities, ActivityKind};

/// How often a bar's position is copied to the web UI.
const MIRROR_INTERVAL: Duration = Duration::from_millis(250);

/// All bars of the process. They are drawn together, so that concurrent tasks do not overwrite each other's bars.
static BARS: LazyLock<MultiProgress> = LazyLock::new(MultiProgress::new);

/// Hides all bars while `print` writes to the terminal. `print` must not use a bar, or call this function again.
pub(crate) fn suspend<T>(print: impl FnOnce() -> T) -> T {
    BARS.suspend(print)
}

/// Creates a progress bar for `total` items.
pub(crate) fn bar(total: u64, label: &'static str) -> ProgressBar {
    bar_with_template(total, "{prefix} [{bar:32}] {pos}/{len} ({per_sec:1}, {eta} left) {msg}").with_prefix(label)
}

/// Creates a progress bar for `total` bytes.
pub(crate) fn byte_bar(total: u64) -> ProgressBar {
    bar_with_template(
        total,
        "{prefix}[{bar:32}] {decimal_bytes}/{decimal_total_bytes} ({decimal_bytes_per_sec}, {eta} left) {msg}",
    )
}

/// Creates a progress bar from an indicatif template.
pub(crate) fn bar_with_template(total: u64, template: &str) -> ProgressBar {
    let bar = BARS.add(ProgressBar::new(total));
    if let Ok(style) = ProgressStyle::with_template(template) {
        bar.set_style(style.progress_chars("=> "));
    }
    bar
}

/// Shows progress bars in the web UI of the coordinator in this process. The default value shows them nowhere.
#[derive(Debug, Clone, Default)]
pub(crate) struct WebProgress {
    activities: Activities,
    collection: String,
}

impl WebProgress {
    pub(crate) fn new(activities: &Activities, collection: &str) -> Self {
        Self {
            activities: activities.clone(),
            collection: collection.to_owned(),
        }
    }

    /// Shows the position of `bar` in the web UI, until the bar is finished or dropped.
    pub(crate) fn mirror(&self, kind: ActivityKind, bar: &ProgressBar) {
        let Self { activities, collection } = self.clone();
        let weak_bar = bar.downgrade();
        let read_progress = move || {
            let bar = weak_bar.upgrade().filter(|bar| !bar.is_finished())?;
            Some((bar.position(), bar.length().unwrap_or(0)))
        };
        tokio::spawn(async move {
            while let Some(progress) = read_progress() {
                activities.set(&collection, kind, Some(progress));
                tokio::time::sleep(MIRROR_INTERVAL).await;
            }
            activities.set(&collection, kind, None);
        });
    }
}
