//! Limits the warnings of libraries. The transport warns of each invalid frame, and any client can send those.

use tracing::{Level, Metadata};

use crate::log_limit::LogLimit;

/// Number of separate limits. If there are more libraries, some share one.
const LIBRARIES: usize = 64;

/// Whether to log an event: all events of Omma, and a limited number of warnings and errors per second of each library.
/// Lower levels are only enabled on request, and have no limit.
pub(super) fn is_written(about: &Metadata<'_>) -> bool {
    static THEIRS: [LogLimit; LIBRARIES] = [const { LogLimit::new() }; LIBRARIES];
    let ours = about.target().starts_with("omma") || about.target() == "audit";
    ours || *about.level() > Level::WARN || THEIRS[limit_of(about.target())].try_acquire().is_some()
}

/// Index of the library's limit, from its name at the beginning of the target.
fn limit_of(target: &str) -> usize {
    let library = target.split("::").next().unwrap_or_default();
    xxhash_rust::xxh3::xxh3_64(library.as_bytes()) as usize % LIBRARIES
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use tracing_subscriber::fmt::writer::MakeWriterExt;

    use super::*;

    #[test]
    fn only_warnings_of_libraries_are_limited() {
        static WRITTEN: AtomicUsize = AtomicUsize::new(0);
        let write = || {
            WRITTEN.fetch_add(1, Ordering::Relaxed);
            std::io::sink()
        };
        let subscriber = tracing_subscriber::fmt()
            .with_writer(write.with_filter(is_written))
            .finish();
        let lines = || WRITTEN.swap(0, Ordering::Relaxed);
        tracing::subscriber::with_default(subscriber, || {
            (0..1000).for_each(|n| tracing::warn!(target: "h2::proto::ping_pong", n, "never sent"));
            let flood = lines();
            assert!((20..30).contains(&flood), "{flood}");
            (0..100).for_each(|n| tracing::warn!(target: "omma_shard::group", n, "ours"));
            (0..100).for_each(|n| tracing::info!(target: "openraft", n, "asked for"));
            assert_eq!(lines(), 200);
            tracing::error!(target: "openraft::core", "another's flood does not hide it");
            assert_eq!(lines(), 1);
        });
    }
}
