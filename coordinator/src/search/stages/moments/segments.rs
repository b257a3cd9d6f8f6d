//! Splits frames into moments by seeded region growing along the time axis.
//!
//! The best remaining frame is the seed of a new segment, which grows in both directions over the frames that score
//! nearly as well. The threshold is relative to the seed, because no fixed one suits all queries: every frame of a
//! fixed camera may count as a match for one query, and none for another.

use omma_proto::v1::Moment;

use super::frame::Frame;

/// The frames of one moment.
#[derive(Debug)]
pub(super) struct Segment<'a> {
    pub(super) best: Frame<'a>,
    /// All frames in chronological order, including the best.
    pub(super) frames: Vec<Frame<'a>>,
}

impl Segment<'_> {
    pub(super) fn to_moment(&self) -> Moment {
        Moment {
            video: self.best.video.to_owned(),
            start_second: self.frames.first().unwrap_or(&self.best).second,
            end_second: self.frames.last().unwrap_or(&self.best).end_second,
            best_second: self.best.second,
            frame_count: self.frames.len() as u32,
            live: self.best.is_live,
        }
    }
}

/// Assigns each frame to exactly one segment, and returns the segments in the order of their best frames. A segment
/// begins and ends with frames that score at most `tolerance` below its best frame.
pub(super) fn split(mut frames: Vec<Frame<'_>>, tolerance: f32) -> Vec<Segment<'_>> {
    frames.sort_by(|a, b| a.video.cmp(b.video).then(a.second.total_cmp(&b.second)));
    let mut seeds: Vec<usize> = (0..frames.len()).collect();
    seeds.sort_by_key(|position| frames[*position].rank);

    let mut unassigned: Vec<Option<Frame<'_>>> = frames.into_iter().map(Some).collect();
    let mut segments = Vec::new();
    for seed in seeds {
        let Some(best) = unassigned[seed] else { continue };
        let first = seed - grow(best, unassigned[..seed].iter().rev().copied(), tolerance);
        let last = seed + grow(best, unassigned[seed + 1..].iter().copied(), tolerance);
        let frames = unassigned[first..=last].iter_mut().filter_map(Option::take).collect();
        segments.push(Segment { best, frames });
    }
    segments
}

/// Returns how many of the frames on one `side` of `seed` join its segment. `side` begins next to the seed, and has
/// `None` for each frame that belongs to another segment.
fn grow<'a>(seed: Frame<'a>, side: impl Iterator<Item = Option<Frame<'a>>>, tolerance: f32) -> usize {
    let mut edge = seed;
    let mut count = 0;
    for (index, frame) in side.enumerate() {
        let Some(frame) = frame.filter(|frame| frame.is_neighbor_of(&edge)) else {
            break;
        };
        if frame.score >= seed.score - tolerance {
            edge = frame;
            count = index + 1;
        }
    }
    count
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const TOLERANCE: f32 = 2.0;

    /// Returns the ranked frames of a video that has one frame every `interval` seconds.
    fn video(scores: &[u8], interval: f64) -> Vec<Frame<'static>> {
        let to_frame = |(index, score): (usize, &u8)| Frame {
            rank: usize::from(u8::MAX - score) * scores.len() + index,
            score: f32::from(*score),
            second: index as f64 * interval,
            end_second: (index + 1) as f64 * interval,
            number: Some(index as i64),
            ..Frame::default()
        };
        scores.iter().enumerate().map(to_frame).collect()
    }

    fn spans(frames: Vec<Frame<'_>>) -> Vec<(f64, f64)> {
        let segments = split(frames, TOLERANCE);
        let moments = segments.iter().map(Segment::to_moment);
        moments.map(|moment| (moment.start_second, moment.end_second)).collect()
    }

    #[test]
    fn a_moment_bridges_a_brief_interruption_but_not_a_long_one() {
        let scores = [8, 9, 1, 1, 7];
        assert_eq!(spans(video(&scores, 1.0)), [(0.0, 5.0)]);
        assert_eq!(spans(video(&scores, 2.0)), [(0.0, 4.0), (8.0, 10.0), (4.0, 8.0)]);
    }

    #[test]
    fn a_moment_does_not_follow_a_slow_decline() {
        assert_eq!(spans(video(&[9, 8, 7, 6, 5, 4], 5.0)), [(0.0, 15.0), (15.0, 30.0)]);
    }

    #[test]
    fn frames_without_an_end_are_merged_across_a_still_scene_but_not_across_a_missing_frame() {
        let mut frames = video(&[9, 9, 9, 9], 60.0);
        frames.remove(2);
        for frame in &mut frames {
            frame.end_second = frame.second;
        }
        assert_eq!(spans(frames), [(0.0, 60.0), (180.0, 180.0)]);
    }

    proptest! {
        #[test]
        fn segments_partition_each_video(scores in prop::collection::vec(0..10_u8, 0..60), interval in 0.1..4.0_f64) {
            let mut frames = video(&scores, interval);
            for frame in frames.iter_mut().skip(scores.len() / 2) {
                frame.video = "other";
            }

            let mut segments = split(frames.clone(), TOLERANCE);
            prop_assert!(segments.is_sorted_by_key(|segment| segment.best.rank));
            for Segment { best, frames } in &segments {
                prop_assert!(frames.iter().all(|frame| frame.video == best.video && frame.rank >= best.rank));
            }

            segments.sort_by_key(|segment| segment.best.number);
            let concatenated: Vec<_> = segments.into_iter().flat_map(|segment| segment.frames).collect();
            prop_assert_eq!(concatenated, frames);
        }
    }
}
