//! Captures the log messages of a rendering library, which reports skipped content in no other way.
//!
//! This requires that the process has no other logger. That holds in the sandbox, which takes over before `main`.

use std::cell::RefCell;
use std::collections::BTreeSet;

use log::{Level, LevelFilter, Log, Metadata, Record};

const MAX_MESSAGES: usize = 4096;

thread_local! {
    static MESSAGES: RefCell<Option<BTreeSet<String>>> = const { RefCell::new(None) };
}

/// Runs `work`, and returns its result and the distinct warnings and errors that it logged on this thread.
pub(super) fn capture<T>(work: impl FnOnce() -> T) -> (T, BTreeSet<String>) {
    if log::set_logger(&Collector).is_ok() {
        log::set_max_level(LevelFilter::Warn);
    }
    MESSAGES.set(Some(BTreeSet::new()));
    let result = work();
    (result, MESSAGES.take().unwrap_or_default())
}

struct Collector;

impl Log for Collector {
    fn enabled(&self, metadata: &Metadata) -> bool {
        metadata.level() <= Level::Warn
    }

    fn log(&self, record: &Record) {
        MESSAGES.with_borrow_mut(|messages| {
            if let Some(messages) = messages
                && messages.len() < MAX_MESSAGES
            {
                messages.insert(record.args().to_string());
            }
        });
    }

    fn flush(&self) {}
}
