//! Limits log lines about events that clients can cause. With a line per event, they could fill the disk.

use std::sync::{Mutex, PoisonError};
use std::time::Instant;

/// Lines of one kind: this many at once, and this many per second.
const LINES: f64 = 20.0;

/// Limits the lines about one kind of event, and counts those that were skipped. Usually a static next to the code that
/// logs.
#[derive(Debug)]
pub struct LogLimit(Mutex<State>);

#[derive(Debug)]
struct State {
    /// Lines that may be written at the time `at`.
    left: f64,
    at: Option<Instant>,
    skipped: u64,
}

/// Permission to write a line.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LogPermit {
    /// Number of skipped lines of this kind since the last one; `None` if there were none. Log it as the field `skipped`.
    pub skipped: Option<u64>,
}

impl Default for LogLimit {
    fn default() -> Self {
        Self::new()
    }
}

impl LogLimit {
    /// A limit for a kind of event that was not logged yet.
    pub const fn new() -> Self {
        Self(Mutex::new(State {
            left: LINES,
            at: None,
            skipped: 0,
        }))
    }

    /// Asks for a line about an event; `None` if it must be skipped.
    pub fn try_acquire(&self) -> Option<LogPermit> {
        self.try_acquire_at(Instant::now())
    }

    fn try_acquire_at(&self, now: Instant) -> Option<LogPermit> {
        let mut state = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let past = state
            .at
            .map_or(0.0, |at| now.saturating_duration_since(at).as_secs_f64());
        state.left = (state.left + past * LINES).min(LINES);
        state.at = Some(now);
        if state.left < 1.0 {
            state.skipped += 1;
            return None;
        }
        state.left -= 1.0;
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
    fn a_flood_becomes_a_few_lines_with_counts() {
        let (limit, begin) = (LogLimit::new(), Instant::now());
        let lines = |now| {
            (0..1000)
                .filter_map(|_| limit.try_acquire_at(now))
                .map(|line| line.skipped)
                .collect::<Vec<_>>()
        };
        assert_eq!(lines(begin), [None; 20]);
        let later = lines(begin + Duration::from_millis(510));
        assert_eq!((later.len(), later[0]), (10, Some(980)));
        assert!(later[1..].iter().all(Option::is_none));
        assert_eq!(lines(begin + Duration::from_secs(3600)).len(), 20);
    }
}
