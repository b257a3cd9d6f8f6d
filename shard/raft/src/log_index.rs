//! The position of an entry in a Raft log.

use std::fmt;

/// The position of an entry in the log of one Raft group. Indexes of different groups are unrelated.
///
/// A group's first entry has index 0, and holds no command. The default therefore also means "before any command".
/// Protobuf messages and stored keys hold the bare number.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LogIndex(pub u64);

impl LogIndex {
    /// The index before any command.
    pub const ZERO: Self = Self(0);
    /// An upper bound for ranges of indexes.
    pub const MAX: Self = Self(u64::MAX);

    /// Returns the index of the following entry. [`Self::MAX`] is its own successor.
    #[inline]
    #[must_use]
    pub fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }

    /// Returns by how many entries this index is ahead of `other`, or 0 if it is not ahead.
    ///
    /// ```
    /// use omma_raft::LogIndex;
    ///
    /// assert_eq!(LogIndex(12).entries_after(LogIndex(9)), 3);
    /// assert_eq!(LogIndex(9).entries_after(LogIndex(12)), 0);
    /// ```
    #[inline]
    pub fn entries_after(self, other: Self) -> u64 {
        self.0.saturating_sub(other.0)
    }
}

impl fmt::Display for LogIndex {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
