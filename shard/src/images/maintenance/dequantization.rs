//! Limits how soon a quantized index may be dequantized.
//!
//! An index is quantized to compact codes when it is large or memory is low. After that condition ends, it can load its
//! full embeddings again.

use std::time::{Duration, Instant};

const MIN_BACKOFF: Duration = Duration::from_secs(5);
const MAX_BACKOFF: Duration = Duration::from_secs(600);

/// After any index of a replica is quantized, no index of that replica is dequantized until this wait is over.
///
/// The wait doubles when quantization recurs, so that fluctuating memory use does not convert indexes back and forth.
#[derive(Default)]
pub(super) struct Backoff {
    /// When the most recent wait ends, or `None` if there has been none.
    end: Option<Instant>,
    /// The length of the most recent wait.
    duration: Duration,
}

impl Backoff {
    /// Starts a wait at `now`.
    ///
    /// A wait that is still running restarts with the same length. If the previous wait ended less than [`MAX_BACKOFF`]
    /// ago, the length doubles. Otherwise the length is reset to [`MIN_BACKOFF`].
    pub(super) fn begin(&mut self, now: Instant) {
        self.duration = match self.end {
            Some(end) if now < end => self.duration,
            Some(end) if now < end + MAX_BACKOFF => MAX_BACKOFF.min(2 * self.duration),
            _ => MIN_BACKOFF,
        };
        self.end = Some(now + self.duration);
    }

    pub(super) fn is_over(&self, now: Instant) -> bool {
        self.end.is_none_or(|end| end <= now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_backoff_grows_only_while_quantization_recurs() {
        let mut backoff = Backoff::default();
        let start = Instant::now();
        let at_second = |seconds| start + Duration::from_secs(seconds);
        assert!(backoff.is_over(start));
        for (begin, end) in [(0, 5), (1, 6), (10, 20), (30, 50), (5_000, 5_005)] {
            backoff.begin(at_second(begin));
            assert!(
                !backoff.is_over(at_second(end - 1)) && backoff.is_over(at_second(end)),
                "from {begin}"
            );
        }
    }
}
