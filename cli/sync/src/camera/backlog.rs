//! The bounded queue of frames between a camera and the server.
//!
//! Dropping the oldest or the newest frames would lose whole events. A full backlog instead drops the frame that adds
//! the least to its neighbors, as the Visvalingam-Whyatt algorithm drops the points of a line. Long, slow movements
//! are thinned out first, while brief events and the empty scenes between them remain.

use std::collections::VecDeque;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::observer::FrameCounts;
use crate::sources::videos::decoder::Frame;

pub(super) struct LiveFrame {
    pub(super) frame: Frame,
    /// The time since the Unix epoch, in whole tenths of a second.
    pub(super) time: Duration,
    /// Identifies the connection. Between the frames of different connections, the scene was not observed.
    pub(super) connection: u64,
}

struct Entry {
    live: LiveFrame,
    /// The fraction of the area that differs from the previous entry.
    change: f64,
}

#[derive(Default)]
struct State {
    entries: VecDeque<Entry>,
    counts: FrameCounts,
    received_count: u64,
}

pub(super) struct Backlog {
    capacity: usize,
    state: Mutex<State>,
    pushed: Notify,
}

impl Backlog {
    pub(super) fn new(capacity: usize) -> Self {
        Self {
            capacity,
            state: Mutex::default(),
            pushed: Notify::new(),
        }
    }

    pub(super) fn push(&self, live: LiveFrame) {
        let mut state = self.state.lock();
        let change = state
            .entries
            .back()
            .map_or(1.0, |last| change_between(&last.live, &live));
        state.entries.push_back(Entry { live, change });
        state.received_count += 1;
        if state.entries.len() > self.capacity {
            drop_most_redundant(&mut state.entries);
            state.counts.dropped += 1;
        }
        self.pushed.notify_one();
    }

    /// Waits for a frame, and removes the oldest one.
    pub(super) async fn pop(&self) -> LiveFrame {
        loop {
            if let Some(entry) = self.state.lock().entries.pop_front() {
                return entry.live;
            }
            self.pushed.notified().await;
        }
    }

    pub(super) fn record_stored(&self) {
        self.state.lock().counts.stored += 1;
    }

    pub(super) fn counts(&self) -> FrameCounts {
        self.state.lock().counts
    }

    /// Returns the final counts, in which every frame that was not stored is dropped.
    pub(super) fn finish(self) -> FrameCounts {
        let state = self.state.into_inner();
        FrameCounts {
            dropped: state.received_count - state.counts.stored,
            ..state.counts
        }
    }
}

fn change_between(a: &LiveFrame, b: &LiveFrame) -> f64 {
    a.frame.signature.changed_fraction(&b.frame.signature)
}

/// Removes the least important entry other than the first and the last. An entry is important if it differs much from
/// its predecessor, and if removing it would leave a long gap.
fn drop_most_redundant(entries: &mut VecDeque<Entry>) {
    let importance = |index: usize| {
        let previous_time = entries[index - 1].live.time;
        let next_time = entries[index + 1].live.time;
        let resulting_gap = next_time.saturating_sub(previous_time);
        // The square root turns an area into a length, so that large objects do not crowd out small ones.
        entries[index].change.sqrt() * resulting_gap.as_secs_f64()
    };
    if let Some(index) = (1..entries.len() - 1).min_by(|a, b| importance(*a).total_cmp(&importance(*b))) {
        entries.remove(index);
        entries[index].change = change_between(&entries[index - 1].live, &entries[index].live);
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;
    use crate::sources::videos::signature::FrameSignature;

    /// Pushes one frame per second for a minute, and returns the seconds of the 12 that remain.
    fn thin_out(white_percent: fn(u64) -> u64) -> Vec<u64> {
        let backlog = Backlog::new(12);
        for second in 0..60 {
            let time = Duration::from_secs(second);
            let frame = Frame {
                position: time,
                signature: FrameSignature::partly_white(white_percent(second) as usize),
                jpeg: Default::default(),
            };
            backlog.push(LiveFrame {
                frame,
                time,
                connection: 0,
            });
        }
        assert_eq!(backlog.counts().dropped, 48);
        std::iter::from_fn(|| backlog.pop().now_or_never())
            .map(|live| live.time.as_secs())
            .collect()
    }

    #[test]
    fn steady_motion_is_thinned_out_evenly() {
        let seconds = thin_out(|second| second);
        assert_eq!((seconds.len(), seconds[0], seconds[11]), (12, 0, 59));
        assert!(seconds.windows(2).all(|pair| pair[1] - pair[0] <= 10), "{seconds:?}");
    }

    #[test]
    fn a_brief_event_outlasts_small_movements() {
        let seconds = thin_out(|second| if second == 23 { 20 } else { second % 2 });
        assert!(seconds.contains(&23) && seconds.contains(&24), "{seconds:?}");
    }
}
