//! Copies the positions of progress bars to the web UI.

use std::time::Duration;

use indicatif::ProgressBar;
use omma_desktop_routes::{Activities, ActivityKind};

/// How often a bar's position is copied to the web UI.
const MIRROR_INTERVAL: Duration = Duration::from_millis(250);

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
