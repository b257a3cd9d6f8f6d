//! Counts the reads that were recently sent to a node.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// A read counts half after this time. It bounds how long a new node is preferred for having served nothing.
const HALF_LIFE: Duration = Duration::from_secs(5);
/// The weight of a new read. Counts are integers, so that they can be part of a sort key.
const READ_WEIGHT: u64 = 1_000;

/// An exponentially decaying count of reads, and when it was last updated.
#[derive(Debug, Default)]
pub(crate) struct RecentReads(Mutex<Option<(u64, Instant)>>);

impl RecentReads {
    /// Returns the count at `now`, in thousandths of a read.
    pub(crate) fn count(&self, now: Instant) -> u64 {
        decayed(*self.0.lock(), now)
    }

    /// Counts one read.
    pub(crate) fn add(&self, now: Instant) {
        let mut state = self.0.lock();
        *state = Some((decayed(*state, now) + READ_WEIGHT, now));
    }
}

fn decayed(state: Option<(u64, Instant)>, now: Instant) -> u64 {
    state.map_or(0, |(count, updated_at)| {
        let half_lives = now.saturating_duration_since(updated_at).div_duration_f64(HALF_LIFE);
        (count as f64 * (-half_lives).exp2()).round() as u64
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_reads_count_less() {
        let reads = RecentReads::default();
        let start = Instant::now();
        assert_eq!(reads.count(start), 0);
        reads.add(start);
        reads.add(start + HALF_LIFE);
        assert_eq!(reads.count(start + HALF_LIFE), READ_WEIGHT * 3 / 2);
        assert_eq!(reads.count(start + HALF_LIFE * 100), 0);
    }
}
