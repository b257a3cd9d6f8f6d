//! Detects renames in a watched folder that are still in progress.
//!
//! File sync software may keep updating the modification time of a file after moving it, and a file is not read while
//! it changes. Until it can be read, a rename can only be guessed: one file disappears, and another file of the same
//! size appears at about the same time.

use std::collections::{HashMap, HashSet};

use crate::sources::file_stat::FileStat;

/// The size and modification time of each file, by ID.
type FileStats = HashMap<String, FileStat>;

/// Compares successive listings of a folder to guess which files are being renamed.
#[derive(Debug, Default)]
pub(crate) struct MoveTracker {
    /// The sequence number of the latest listing.
    sequence: u64,
    /// Possible destinations of a rename: files that are still changing. The value is the sequence number of the first
    /// listing that showed the file's current size.
    destinations: HashMap<String, u64>,
    /// Possible sources of a rename: indexed files that have changed or disappeared. The value is the sequence number
    /// of the first listing that showed the change.
    sources: HashMap<String, u64>,
}

impl MoveTracker {
    /// Compares the `current` listing with the `previous` one, and returns the IDs of the `indexed_files` that seem to
    /// be in the middle of a rename. The update or deletion of their images must be postponed.
    pub(crate) fn update(
        &mut self,
        indexed_files: &FileStats,
        previous: &FileStats,
        current: &FileStats,
    ) -> HashSet<String> {
        self.sequence += 1;
        // Forget the destinations that have stopped changing, and add the files that are new or have a new size.
        self.destinations
            .retain(|id, _| current.get(id).is_some_and(|stat| previous.get(id) != Some(stat)));
        let new_or_resized_files = current
            .iter()
            .filter(|(id, stat)| previous.get(*id).is_none_or(|old| old.bytes != stat.bytes));
        self.destinations
            .extend(new_or_resized_files.map(|(id, _)| (id.clone(), self.sequence)));

        let sources = indexed_files.iter().filter(|(id, stat)| current.get(*id) != Some(stat));
        self.sources = sources
            .map(|(id, _)| (id.clone(), self.sources.get(id).copied().unwrap_or(self.sequence)))
            .collect();

        let destination_sizes: HashSet<_> = self
            .destinations
            .iter()
            .filter_map(|(id, sequence)| Some((current.get(id)?.bytes, *sequence)))
            .collect();
        // A source must wait if a destination of the same size appeared at the same time. A listing may contain both
        // names of a file that is being renamed, or neither, so the two events may be one listing apart.
        let must_wait = |stat: &FileStat, sequence: u64| {
            (sequence - 1..=sequence + 1).any(|sequence| destination_sizes.contains(&(stat.bytes, sequence)))
        };
        let waiting_sources = self
            .sources
            .iter()
            .filter(|(id, sequence)| indexed_files.get(*id).is_some_and(|stat| must_wait(stat, **sequence)));
        waiting_sources.map(|(id, _)| id.clone()).collect()
    }
}
