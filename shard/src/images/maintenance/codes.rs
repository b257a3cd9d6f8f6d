//! When an index may get its embeddings back, if it only has codes because memory was short for a while, or because it once was large.

use std::time::{Duration, Instant};

const MIN_PAUSE: Duration = Duration::from_secs(5);
const MAX_PAUSE: Duration = Duration::from_secs(600);

/// The wait after a changeover to codes. It doubles if they keep coming, so that memory which comes and goes does not have
/// indexes converted all the time.
#[derive(Default)]
pub(super) struct Pause(Option<(Instant, Duration)>);

impl Pause {
    pub(super) fn begin(&mut self, now: Instant) {
        let length = match self.0 {
            Some((end, length)) if now < end => length,
            Some((end, length)) if now < end + MAX_PAUSE => MAX_PAUSE.min(2 * length),
            _ => MIN_PAUSE,
        };
        self.0 = Some((now + length, length));
    }

    pub(super) fn is_over(&self, now: Instant) -> bool {
        self.0.is_none_or(|(end, _)| end <= now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pause_grows_only_while_changeovers_keep_coming() {
        let (mut pause, start) = (Pause::default(), Instant::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        assert!(pause.is_over(start));
        for (begin, end) in [(0, 5), (1, 6), (10, 20), (30, 50), (5_000, 5_005)] {
            pause.begin(at(begin));
            assert!(!pause.is_over(at(end - 1)) && pause.is_over(at(end)), "from {begin}");
        }
    }
}
