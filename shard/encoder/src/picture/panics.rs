//! Catches panics in code that decodes pictures. Each becomes an error, and the log lines about them are limited.

use std::panic::{AssertUnwindSafe, PanicHookInfo, catch_unwind};

use omma_common::log_limit::{LogLimit, LogPermit};

use omma_common::panics::with_panic_handler;

/// Most bytes of a panic's message in the log.
const MAX_MESSAGE_BYTES: usize = 256;

/// Runs `work`; `None` if it panics. What `work` was changing may then be in any state.
pub(crate) fn catch_panic<T>(work: impl FnOnce() -> T) -> Option<T> {
    log_panics(|| catch_unwind(AssertUnwindSafe(work)).ok())
}

/// Runs `work`, which catches its panics itself, and logs them.
pub(crate) fn log_panics<T>(work: impl FnOnce() -> T) -> T {
    with_panic_handler(log_panic, work)
}

/// Logs a panic in place of the default output, at a limited rate: a client can send such a picture without end.
fn log_panic(panic: &PanicHookInfo<'_>) -> bool {
    static PANICS: LogLimit = LogLimit::new();
    if let Some(LogPermit { skipped }) = PANICS.try_acquire() {
        let at = panic.location().map(ToString::to_string);
        let why = panic.payload_as_str().map(truncated);
        tracing::warn!(at, why, skipped, "a picture made its decoder panic; it is refused");
    }
    // The fuzzer must stop at panics in our own code.
    !cfg!(fuzzing)
}

/// Shortens a panic's message, which may quote the picture.
fn truncated(text: &str) -> &str {
    &text[..text.floor_char_boundary(MAX_MESSAGE_BYTES)]
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use tracing_subscriber::layer::{Context, Layer, SubscriberExt};

    use super::*;

    /// Counts log events.
    struct Count(Arc<AtomicUsize>);

    impl<S: tracing::Subscriber> Layer<S> for Count {
        fn on_event(&self, _: &tracing::Event<'_>, _: Context<'_, S>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[test]
    fn a_long_message_is_cut_between_characters() {
        assert_eq!(truncated("short"), "short");
        let long = format!("x{}", "\u{e9}".repeat(300));
        assert_eq!(truncated(&long), &long[..255]);
    }

    #[test]
    fn the_log_lines_about_panics_are_limited() {
        let lines = Arc::new(AtomicUsize::new(0));
        let subscriber = tracing_subscriber::registry().with(Count(lines.clone()));
        let begun = std::time::Instant::now();
        tracing::subscriber::with_default(subscriber, || {
            for _ in 0..500 {
                assert_eq!(catch_panic(|| panic!("no picture")), None::<()>);
            }
        });
        let most = 21 + (20.0 * begun.elapsed().as_secs_f64()) as usize;
        let lines = lines.load(Ordering::Relaxed);
        assert!((1..=most).contains(&lines), "{lines} lines");
        assert_eq!(catch_panic(|| 7), Some(7));
    }
}
