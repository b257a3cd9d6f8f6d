//! Rate-limits the warnings of libraries. The HTTP/2 library warns about every invalid frame, and any client can send
//! invalid frames.

use tracing::{Level, Metadata};

use crate::log_limit::LogLimit;

/// Number of rate limiters. Libraries are hashed to them, so two libraries may share one.
const LIMITER_COUNT: usize = 64;

/// Returns whether to log an event. Omma's events always pass. Warnings and errors of libraries are rate-limited per
/// library. Info, debug and trace events of libraries are not limited, because an operator has to enable them
/// explicitly.
pub(super) fn should_log(metadata: &Metadata<'_>) -> bool {
    static LIMITERS: [LogLimit; LIMITER_COUNT] = [const { LogLimit::new() }; LIMITER_COUNT];
    // `audit` is the target of Omma's audit log.
    let is_omma = metadata.target().starts_with("omma") || metadata.target() == "audit";
    let is_warning_or_error = [Level::WARN, Level::ERROR].contains(metadata.level());
    if is_omma || !is_warning_or_error {
        return true;
    }
    LIMITERS[limiter_index(metadata.target())].try_acquire().is_some()
}

/// Returns the index of the rate limiter for the crate that `target` belongs to.
fn limiter_index(target: &str) -> usize {
    let library = target.split("::").next().unwrap_or_default();
    xxhash_rust::xxh3::xxh3_64(library.as_bytes()) as usize % LIMITER_COUNT
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use tracing_subscriber::fmt::writer::MakeWriterExt;

    use super::*;

    #[test]
    fn only_warnings_of_libraries_are_limited() {
        static LINE_COUNT: AtomicUsize = AtomicUsize::new(0);
        let write = || {
            LINE_COUNT.fetch_add(1, Ordering::Relaxed);
            std::io::sink()
        };
        let subscriber = tracing_subscriber::fmt()
            .with_writer(write.with_filter(should_log))
            .finish();
        let take_line_count = || LINE_COUNT.swap(0, Ordering::Relaxed);
        tracing::subscriber::with_default(subscriber, || {
            for n in 0..1000 {
                tracing::warn!(target: "h2::proto::ping_pong", n, "never sent");
            }
            let flood_lines = take_line_count();
            assert!((20..30).contains(&flood_lines), "{flood_lines}");

            for n in 0..100 {
                tracing::warn!(target: "omma_raft::group", n, "from Omma");
            }
            for n in 0..100 {
                tracing::info!(target: "openraft", n, "enabled explicitly");
            }
            assert_eq!(take_line_count(), 200);

            tracing::error!(target: "openraft::core", "not suppressed by another library's warnings");
            assert_eq!(take_line_count(), 1);
        });
    }
}
