//! Detects files in a watched folder that may have been renamed to a file that is still changing.
//!
//! Sync software keeps updating the modification time of a file after moving it. Until the new file can be read, only
//! its size and the time of its appearance link it to the old name.

use std::collections::{HashMap, HashSet};

use crate::sources::stamp::Stamp;

/// Files by ID.
type Files = HashMap<String, Stamp>;

#[derive(Debug, Default)]
pub(crate) struct MoveTracker {
    /// The sequence number of the latest listing.
    sequence: u64,
    /// Files that are still changing, with the sequence number of the listing in which they reached their size.
    arrived: HashMap<String, u64>,
    /// Indexed files that changed or disappeared, with the sequence number of the first listing that showed it.
    departed: HashMap<String, u64>,
}

impl MoveTracker {
    /// Compares the `current` listing with the `previous` one, and returns the IDs of the `indexed` files whose update
    /// or deletion must be postponed.
    pub(crate) fn update(&mut self, indexed: &Files, previous: &Files, current: &Files) -> HashSet<String> {
        self.sequence += 1;
        self.arrived
            .retain(|id, _| current.get(id).is_some_and(|stamp| previous.get(id) != Some(stamp)));
        let resized = current
            .iter()
            .filter(|(id, stamp)| previous.get(*id).is_none_or(|old| old.bytes != stamp.bytes));
        self.arrived.extend(resized.map(|(id, _)| (id.clone(), self.sequence)));

        let departed = indexed.iter().filter(|(id, stamp)| current.get(*id) != Some(stamp));
        self.departed = departed
            .map(|(id, _)| (id.clone(), self.departed.get(id).copied().unwrap_or(self.sequence)))
            .collect();

        let arrivals: HashSet<_> = self
            .arrived
            .iter()
            .filter_map(|(id, sequence)| Some((current.get(id)?.bytes, *sequence)))
            .collect();
        // A listing may contain both names of a file that is being renamed, or neither.
        let must_wait = |stamp: &Stamp, sequence: u64| {
            (sequence - 1..=sequence + 1).any(|sequence| arrivals.contains(&(stamp.bytes, sequence)))
        };
        let waiting = self
            .departed
            .iter()
            .filter(|(id, sequence)| indexed.get(*id).is_some_and(|stamp| must_wait(stamp, **sequence)));
        waiting.map(|(id, _)| id.clone()).collect()
    }
}
