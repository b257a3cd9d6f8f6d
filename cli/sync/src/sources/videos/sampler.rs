//! Decides which frames to keep: those that differ from the last kept frame, up to a maximum rate.

use std::collections::HashSet;
use std::time::Duration;

use clap::Args;

use super::signature::FrameSignature;

/// The number of frames per second that are compared.
pub(super) const ANALYSIS_RATE: u32 = 5;
/// After a still period, the rate may be exceeded by this many frames. The first frame of a brief event often shows
/// only the edge of an object.
const BURST_FRAMES: u32 = 2;
const DEFAULT_FRAME_RATE: f64 = 1.0;
const MIN_FRAME_RATE: f64 = 0.001;
const DEFAULT_MIN_CHANGE: f64 = 0.05;

/// How frames are selected from videos and camera streams.
#[derive(Debug, Clone, Copy, Args)]
pub struct Sampling {
    /// The maximum average number of frames per second to index while a video's scene changes, up to 5.
    #[arg(long, value_name = "RATE", default_value_t = DEFAULT_FRAME_RATE,
        value_parser = |text: &str| parse_in_range(text, MIN_FRAME_RATE, ANALYSIS_RATE.into()))]
    frame_rate: f64,
    /// Index a video frame if this percentage of its area differs from the last indexed frame. Raise it to ignore an
    /// on-screen clock. With 0, still scenes are also indexed at --frame-rate.
    #[arg(long, value_name = "PERCENT", default_value_t = DEFAULT_MIN_CHANGE,
        value_parser = |text: &str| parse_in_range(text, 0.0, 100.0))]
    min_change: f64,
}

impl Default for Sampling {
    fn default() -> Self {
        Self {
            frame_rate: DEFAULT_FRAME_RATE,
            min_change: DEFAULT_MIN_CHANGE,
        }
    }
}

fn parse_in_range(text: &str, min: f64, max: f64) -> Result<f64, String> {
    let number = text.parse().ok().filter(|number| (min..=max).contains(number));
    number.ok_or_else(|| format!("must be a number from {min} to {max}"))
}

/// Selects the frames of one video. It limits their rate with the generic cell rate algorithm (GCRA).
#[derive(Debug)]
pub(super) struct Sampler {
    interval: Duration,
    min_changed_fraction: f64,
    /// GCRA's theoretical arrival time: when the next frame would be due if there were no bursts.
    next_due: Duration,
    last_kept: Option<(Duration, FrameSignature)>,
    /// If set, frames at other positions are never kept.
    allowed_positions: Option<HashSet<Duration>>,
}

impl Sampler {
    pub(super) fn new(sampling: Sampling) -> Self {
        Self {
            interval: Duration::from_secs_f64(1.0 / sampling.frame_rate),
            min_changed_fraction: sampling.min_change / 100.0,
            next_due: Duration::ZERO,
            last_kept: None,
            allowed_positions: None,
        }
    }

    /// Creates a sampler that keeps exactly the frames at `positions`.
    pub(super) fn from_positions(positions: &[Duration]) -> Self {
        let every_frame = Sampling {
            frame_rate: ANALYSIS_RATE.into(),
            min_change: 0.0,
        };
        Self {
            allowed_positions: Some(positions.iter().copied().collect()),
            ..Self::new(every_frame)
        }
    }

    pub(super) fn last_position(&self) -> Option<Duration> {
        self.last_kept.as_ref().map(|(position, _)| *position)
    }

    /// Returns whether a frame at `position` may be kept. The frames of a burst are spread over an interval.
    pub(super) fn allows(&self, position: Duration) -> bool {
        if self
            .allowed_positions
            .as_ref()
            .is_some_and(|allowed| !allowed.contains(&position))
        {
            return false;
        }

        let min_spacing = self.interval / (BURST_FRAMES + 1);
        position + self.interval * BURST_FRAMES >= self.next_due
            && self.last_position().is_none_or(|last| position >= last + min_spacing)
    }

    pub(super) fn has_changed(&self, signature: &FrameSignature) -> bool {
        self.last_kept
            .as_ref()
            .is_none_or(|(_, last)| last.changed_fraction(signature) >= self.min_changed_fraction)
    }

    pub(super) fn keep(&mut self, position: Duration, signature: FrameSignature) {
        self.next_due = self.next_due.max(position) + self.interval;
        self.last_kept = Some((position, signature));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn constant_motion_is_sampled_at_the_frame_rate_without_gaps() {
        for frame_rate in [0.1, 0.5, 1.0, 2.5, 5.0] {
            let mut sampler = Sampler::new(Sampling {
                frame_rate,
                ..Sampling::default()
            });
            let mut count = 0.0;
            for index in 0..100 * ANALYSIS_RATE {
                let position = Duration::from_secs(index.into()) / ANALYSIS_RATE;
                assert!(position <= sampler.last_position().unwrap_or_default() + sampler.interval);
                if sampler.allows(position) {
                    sampler.keep(position, FrameSignature::partly_white(0));
                    count += 1.0;
                }
            }
            assert!(
                count <= 100.0 * frame_rate + f64::from(BURST_FRAMES),
                "{count} at {frame_rate}"
            );
        }
    }
}
