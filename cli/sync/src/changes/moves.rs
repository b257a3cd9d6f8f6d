//! Finds the files of a watched folder whose pictures may be in new files that cannot be read yet. Pure.
//!
//! Sync programs go on changing the time of a file that they have moved. Until it is read, only its size and the moment
//! at which it came connect it with its old name.

use std::collections::{HashMap, HashSet};

use crate::sources::stamp::Stamp;

/// Files by id.
type Files = HashMap<String, Stamp>;

#[derive(Debug, Default)]
pub(crate) struct Moves {
    /// Number of the last list.
    list: u64,
    /// Files that have changed in every list since they got their size, with the number of that list.
    arrived: HashMap<String, u64>,
    /// Indexed files that are changed or gone, with the number of the first list that showed it.
    left: HashMap<String, u64>,
}

impl Moves {
    /// Compares the list `now` with the one `before`. Returns the ids of those `indexed` files that must wait.
    pub(crate) fn follow(&mut self, indexed: &Files, before: &Files, now: &Files) -> HashSet<String> {
        self.list += 1;
        self.arrived
            .retain(|id, _| now.get(id).is_some_and(|stamp| before.get(id) != Some(stamp)));
        let resized = now
            .iter()
            .filter(|(id, stamp)| before.get(*id).is_none_or(|old| old.bytes != stamp.bytes));
        self.arrived.extend(resized.map(|(id, _)| (id.clone(), self.list)));
        let left = indexed.iter().filter(|(id, stamp)| now.get(*id) != Some(stamp));
        self.left = left
            .map(|(id, _)| (id.clone(), self.left.get(id).copied().unwrap_or(self.list)))
            .collect();

        let arrivals: HashSet<_> = self
            .arrived
            .iter()
            .filter_map(|(id, list)| Some((now.get(id)?.bytes, *list)))
            .collect();
        // A list may have both names of a file that is being renamed, or neither.
        let waits =
            |stamp: &Stamp, list: u64| (list - 1..=list + 1).any(|list| arrivals.contains(&(stamp.bytes, list)));
        let waiting = self
            .left
            .iter()
            .filter(|(id, list)| indexed.get(*id).is_some_and(|stamp| waits(stamp, **list)));
        waiting.map(|(id, _)| id.clone()).collect()
    }
}
