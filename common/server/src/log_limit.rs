//! Rate limits for log lines that clients can trigger. Without a limit, a client could fill the disk with logs.

use std::sync::{Mutex, PoisonError};
use std::time::Instant;

/// The refill rate of the token bucket, which is also its capacity.
const LINES_PER_SECOND: f64 = 20.0;

/// A token bucket for the log lines about one kind of event. It also counts the skipped lines. It is usually declared
/// as a `static` next to the code that logs.
#[derive(Debug)]
pub struct LogLimit(Mutex<State>);

#[derive(Debug)]
struct State {
    /// The number of tokens in the bucket as of `updated_at`. Writing a line takes one token.
    tokens: f64,
    updated_at: Option<Instant>,
    /// The number of lines that were skipped since the last line was written.
    skipped: u64,
}

/// Permission to write a line.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LogPermit {
    /// The number of lines that were skipped since the last line was written, to be logged as the field `skipped`. It
    /// is `None` instead of 0, so that `tracing` omits the field.
    pub skipped: Option<u64>,
}

impl Default for LogLimit {
    fn default() -> Self {
        Self::new()
    }
}

impl LogLimit {
    /// Creates a limit with a full bucket.
    pub const fn new() -> Self {
        Self(Mutex::new(State {
            tokens: LINES_PER_SECOND,
            updated_at: None,
            skipped: 0,
        }))
    }

    /// Returns a permit to write one line, or `None` if the line must be skipped.
    pub fn try_acquire(&self) -> Option<LogPermit> {
        self.try_acquire_at(Instant::now())
    }

    fn try_acquire_at(&self, now: Instant) -> Option<LogPermit> {
        let mut state = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let elapsed_seconds = state.updated_at.map_or(0.0, |updated_at| {
            now.saturating_duration_since(updated_at).as_secs_f64()
        });
        state.tokens = (state.tokens + elapsed_seconds * LINES_PER_SECOND).min(LINES_PER_SECOND);
        state.updated_at = Some(now);

        if state.tokens < 1.0 {
            state.skipped += 1;
            return None;
        }

        state.tokens -= 1.0;
        let skipped = std::mem::take(&mut state.skipped);
        Some(LogPermit {
            skipped: (skipped > 0).then_some(skipped),
        })
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn excess_lines_are_skipped_and_counted() {
        let limit = LogLimit::new();
        let start = Instant::now();
        let lines = |now| {
            (0..1000)
                .filter_map(|_| limit.try_acquire_at(now))
                .map(|line| line.skipped)
                .collect::<Vec<_>>()
        };
        assert_eq!(lines(start), [None; 20]);
        let later = lines(start + Duration::from_millis(510));
        assert_eq!((later.len(), later[0]), (10, Some(980)));
        assert!(later[1..].iter().all(Option::is_none));
        assert_eq!(lines(start + Duration::from_secs(3600)).len(), 20);
    }
}
