//! A sync state entry for a file whose image was pruned, and its text format.
//!
//! The server remembers a pruned image under its ID. This entry leads to that ID if the file returns under another
//! name.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use omma_common::limits::MISSING_IMAGE_RETENTION;

use crate::indexed_file::IndexedFile;

const TAG: &str = "pruned ";

/// A file that has disappeared, and whose image has left the collection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct PrunedFile {
    pub(crate) file: IndexedFile,
    /// When the image was pruned, in seconds since the Unix epoch.
    pruned_at_seconds: u64,
}

impl PrunedFile {
    pub(super) fn new(file: IndexedFile, now: SystemTime) -> Self {
        Self {
            file,
            pruned_at_seconds: since_epoch(now).as_secs(),
        }
    }

    /// Returns whether the server may still remember the image.
    pub(super) fn may_return(&self, now: SystemTime) -> bool {
        since_epoch(now).as_secs().saturating_sub(self.pruned_at_seconds) <= MISSING_IMAGE_RETENTION.as_secs()
    }

    /// Formats the entry as `pruned TIME`, followed by the line of an [`IndexedFile`].
    pub(super) fn serialize(&self, id: &str) -> String {
        format!("{TAG}{} {}", self.pruned_at_seconds, self.file.serialize(id))
    }

    /// Parses a line into an ID and its entry. Returns `None` for other kinds of lines.
    pub(super) fn parse(line: &str) -> Option<(String, Self)> {
        let (time, rest) = line.strip_prefix(TAG)?.split_once(' ')?;
        let pruned_at_seconds = time.parse().ok()?;
        let (id, file) = IndexedFile::parse(rest)?;
        Some((
            id,
            Self {
                file,
                pruned_at_seconds,
            },
        ))
    }
}

fn since_epoch(time: SystemTime) -> Duration {
    time.duration_since(UNIX_EPOCH).unwrap_or_default()
}
