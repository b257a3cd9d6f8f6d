//! Groups the matching frames of a video into appearances, so that a reader gets one event for each.
//!
//! An appearance is a session window (Akidau et al., "The Dataflow Model", 2015) over the video's own time. Consecutive
//! frames always share a window, because a still scene yields no frames, however long an object stays in it.
//!
//! The frames of a video are spread over all shard groups, so the windows can only be built where their events are
//! merged. They are kept in the reader's cursor, and so survive restarts of the reader and of the coordinator.
//! Forgetting a window can repeat an alert, but never loses one.

use std::collections::HashSet;
use std::time::Duration;

use omma_proto_internal::v1::FrameRange;

/// The maximum number of appearances in a cursor.
pub(crate) const MAX_APPEARANCES: usize = 64;
/// The maximum number of appearances in a cursor that are not the latest one of their video. They absorb frames that
/// arrive out of order.
const MAX_SUPERSEDED: usize = 8;
/// The maximum number of simultaneous objects that have their own appearances.
const MAX_OBJECTS: u32 = 4;

/// Adds a matching frame to `appearances`, and returns whether it begins a new one.
pub(crate) fn add_frame(appearances: &mut Vec<FrameRange>, frame: FrameRange, max_gap: Duration) -> bool {
    // Keep separate windows for "at least one object", "at least two objects" and so on, as if they were different
    // videos. Otherwise a parked car would hide all passing ones.
    let mut is_new = false;
    for index in 0..frame.object_count.clamp(1, MAX_OBJECTS) {
        let video_hash = frame.video_hash.wrapping_add(index.into());
        is_new |= extend_or_begin(appearances, FrameRange { video_hash, ..frame }, max_gap);
    }
    is_new
}

/// Merges a frame with the windows that it touches. Returns whether there were none.
fn extend_or_begin(appearances: &mut Vec<FrameRange>, frame: FrameRange, max_gap: Duration) -> bool {
    let mut merged = frame;
    let mut is_new = true;
    for known in appearances.extract_if(.., |known| are_connected(known, &frame, max_gap)) {
        merged = union(merged, known);
        is_new = false;
    }

    appearances.push(merged);
    evict_oldest(appearances);
    is_new
}

fn are_connected(a: &FrameRange, b: &FrameRange, max_gap: Duration) -> bool {
    let (earlier, later) = if a.start_millis <= b.start_millis {
        (a, b)
    } else {
        (b, a)
    };
    let gap = Duration::from_millis(later.start_millis.saturating_sub(earlier.end_millis));
    let are_consecutive = earlier.last_number != 0 && later.first_number.checked_sub(earlier.last_number) == Some(1);
    a.video_hash == b.video_hash && (are_consecutive || gap <= max_gap)
}

/// Joins two ranges. Their times decide which comes first, because a sender may restart its numbering.
fn union(a: FrameRange, b: FrameRange) -> FrameRange {
    let first = if a.start_millis <= b.start_millis { a } else { b };
    let last = if a.end_millis >= b.end_millis { a } else { b };
    FrameRange {
        last_number: last.last_number,
        end_millis: last.end_millis,
        ..first
    }
}

/// Evicts the appearances beyond [`MAX_APPEARANCES`] and [`MAX_SUPERSEDED`]. The second limit keeps a busy camera from
/// evicting the appearance of a quiet one.
fn evict_oldest(appearances: &mut Vec<FrameRange>) {
    let mut videos = HashSet::new();
    let mut superseded_count = 0;
    let mut kept = Vec::new();
    for appearance in appearances.iter().rev() {
        let is_latest = videos.insert(appearance.video_hash);
        superseded_count += usize::from(!is_latest);
        if is_latest || superseded_count <= MAX_SUPERSEDED {
            kept.push(*appearance);
        }
    }

    kept.truncate(MAX_APPEARANCES);
    kept.reverse();
    *appearances = kept;
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Takes the video, number and second of each matching frame. Returns the seconds of those that cause an alert.
    fn alerts(frames: impl IntoIterator<Item = [u64; 3]>) -> Vec<u64> {
        let mut appearances = Vec::new();
        let mut seconds = Vec::new();
        for [video_hash, number, second] in frames {
            let frame = FrameRange {
                video_hash,
                first_number: number,
                last_number: number,
                start_millis: second * 1000,
                end_millis: second * 1000,
                object_count: 0,
            };
            if add_frame(&mut appearances, frame, Duration::from_secs(5)) {
                seconds.push(second);
            }
            assert!(appearances.len() <= MAX_APPEARANCES);
        }
        seconds
    }

    #[test]
    fn a_parked_car_does_not_hide_passing_ones() {
        let mut appearances = Vec::new();
        let are_new = [(1, 1), (2, 2), (3, 2), (4, 1), (5, 2)].map(|(number, object_count)| {
            let frame = FrameRange {
                video_hash: 1,
                first_number: number,
                last_number: number,
                start_millis: number,
                end_millis: number,
                object_count,
            };
            add_frame(&mut appearances, frame, Duration::ZERO)
        });
        assert_eq!(are_new, [true, true, false, false, true]);
    }

    #[test]
    fn standing_still_and_missed_detections_do_not_end_an_appearance() {
        assert_eq!(alerts([[1, 1, 0], [1, 2, 600], [1, 6, 605], [1, 8, 611]]), [0, 611]);
    }

    #[test]
    fn late_and_repeated_frames_join_their_appearance() {
        assert_eq!(
            alerts([[1, 2, 20], [1, 9, 90], [1, 1, 0], [1, 3, 40], [1, 9, 90]]),
            [20, 90]
        );
    }

    #[test]
    fn numbers_may_be_absent_or_restart() {
        assert_eq!(alerts([[1, 0, 0], [1, 0, 4], [1, 0, 20]]), [0, 20]);
        assert_eq!(alerts([[1, 2, 0], [1, 1, 60]]), [0, 60]);
        assert_eq!(alerts([[1, 7, 0], [1, 1, 3], [1, 2, 60]]), [0]);
    }

    #[test]
    fn a_busy_camera_does_not_evict_a_quiet_one() {
        let between_two_frames = |frame: fn(u64) -> [u64; 3]| {
            alerts(
                [[0, 1, 0]]
                    .into_iter()
                    .chain((1..=200).map(frame))
                    .chain([[0, 2, 9999]]),
            )
            .len()
        };
        assert_eq!(between_two_frames(|n| [1, 2 * n, 10 * n]), 201);
        assert_eq!(between_two_frames(|n| [n, 1, 0]), 202, "too many other videos");
    }
}
