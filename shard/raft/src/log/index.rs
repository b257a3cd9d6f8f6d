//! The in-memory index of the write-ahead log (WAL): each Raft group's metadata, such as its vote, and the location of
//! each live entry. This module performs no I/O.
//!
//! The writer applies every frame to the index, and recovery rebuilds the same index by replaying the remaining
//! segments. Recovery does not need the deleted segments: they had no live entries, and their truncations and purges
//! only removed entries of the same or earlier segments.
//!
//! A *frame* is one atomic write to the WAL. An entry is *live* until it is truncated or purged.

use std::collections::{BTreeMap, VecDeque};

use omma_common::ids::GroupId;

use super::change::{FrameContents, RecordHeader, decode_record_headers};
use super::frame::Frame;

/// The position of an entry's payload on disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct EntryLocation {
    /// Number of the segment.
    pub(super) segment: u32,
    /// Byte offset in the segment.
    pub(super) offset: u32,
    /// Length in bytes.
    pub(super) length: u32,
}

/// Placeholder for an entry that recovery has not reached yet. Compaction copies old entries to the end of the WAL, so
/// an entry can be stored after entries with higher indexes.
const PLACEHOLDER: EntryLocation = EntryLocation {
    segment: 0,
    offset: 0,
    length: 0,
};

/// Maximum number of entries in one group's log, including placeholders. No valid log comes close. Without the limit, a
/// corrupt log index could cause an unbounded allocation of placeholders.
const MAX_ENTRIES: u64 = 1 << 26;

/// The index of one group's log.
#[derive(Debug, Default)]
struct GroupIndex {
    metadata_by_kind: BTreeMap<u8, Vec<u8>>,
    /// Log index of the entry at `locations[0]`.
    first_index: u64,
    locations: VecDeque<EntryLocation>,
}

impl GroupIndex {
    /// Returns the log index after the last entry.
    fn end_index(&self) -> u64 {
        self.first_index + self.locations.len() as u64
    }

    /// Converts a log index to a position in `locations`, or returns `None` if it is out of range.
    fn position(&self, index: u64) -> Option<usize> {
        let position = index.checked_sub(self.first_index)?;
        (position < self.locations.len() as u64).then_some(position as usize)
    }

    /// Sets the location of the entry at `index`, and fills any gap to the existing entries with placeholders.
    ///
    /// Returns the previous location, which is [`PLACEHOLDER`] for a new entry. Returns `None` if the log would exceed
    /// [`MAX_ENTRIES`].
    fn set_location(&mut self, index: u64, location: EntryLocation) -> Option<EntryLocation> {
        if self.locations.is_empty() {
            self.first_index = index;
        }

        let new_first = self.first_index.min(index);
        let new_end = self.end_index().max(index.checked_add(1)?);
        if new_end - new_first > MAX_ENTRIES {
            return None;
        }

        while index < self.first_index {
            self.locations.push_front(PLACEHOLDER);
            self.first_index -= 1;
        }
        while index >= self.end_index() {
            self.locations.push_back(PLACEHOLDER);
        }

        let position = self.position(index)?;
        let stored_location = self.locations.get_mut(position)?;
        Some(std::mem::replace(stored_location, location))
    }

    /// Removes the entries with `index >= from`, and returns their locations.
    fn truncate(&mut self, from: u64) -> VecDeque<EntryLocation> {
        let kept_count = from.saturating_sub(self.first_index).min(self.locations.len() as u64);
        self.locations.split_off(kept_count as usize)
    }

    /// Removes the entries with `index < to`, and returns their locations.
    fn purge(&mut self, to: u64) -> VecDeque<EntryLocation> {
        let purged_count = to.saturating_sub(self.first_index).min(self.locations.len() as u64);
        let kept = self.locations.split_off(purged_count as usize);
        self.first_index += purged_count;
        std::mem::replace(&mut self.locations, kept)
    }
}

/// The index of all groups' logs.
#[derive(Debug, Default)]
pub(crate) struct WalIndex {
    groups: BTreeMap<GroupId, GroupIndex>,
    /// Total size of the live entries in each segment. Segments without live entries are absent.
    live_bytes_by_segment: BTreeMap<u32, u64>,
    /// The number of the oldest segment that is still needed, according to the latest [`RecordHeader::OldestSegment`].
    pub(super) oldest_segment: u32,
}

impl WalIndex {
    /// Applies the changes in `frame`, which is stored in `segment`.
    ///
    /// Returns `None` if a change is invalid. The changes before it remain applied.
    #[must_use]
    pub(super) fn apply(&mut self, segment: u32, frame: &Frame<'_>) -> Option<()> {
        let mut entry_offset = frame.entries.start;
        for record_header in decode_record_headers(frame.record_headers) {
            match record_header? {
                RecordHeader::Entry { group, index, length } => {
                    let location = EntryLocation {
                        segment,
                        offset: entry_offset.try_into().ok()?,
                        length,
                    };
                    entry_offset += length as usize;
                    if length == 0 || entry_offset > frame.entries.end {
                        return None;
                    }

                    let previous = self.group_mut(group).set_location(index, location)?;
                    *self.live_bytes_by_segment.entry(segment).or_default() += u64::from(length);
                    self.subtract_live_bytes(previous);
                }
                RecordHeader::GroupMetadata { group, kind, value } => {
                    let metadata_by_kind = &mut self.group_mut(group).metadata_by_kind;
                    if value.is_empty() {
                        metadata_by_kind.remove(&kind);
                    } else {
                        metadata_by_kind.insert(kind, value.to_vec());
                    }
                }
                RecordHeader::Truncate { group, from } => {
                    let removed = self.group_mut(group).truncate(from);
                    for location in removed {
                        self.subtract_live_bytes(location);
                    }
                }
                RecordHeader::Purge { group, to } => {
                    let removed = self.group_mut(group).purge(to);
                    for location in removed {
                        self.subtract_live_bytes(location);
                    }
                }
                RecordHeader::OldestSegment { segment } => self.oldest_segment = segment,
            }
        }
        Some(())
    }

    /// Returns the index of `group`, creating an empty one if necessary.
    fn group_mut(&mut self, group: GroupId) -> &mut GroupIndex {
        self.groups.entry(group).or_default()
    }

    /// Stops counting the entry at `location` as live.
    fn subtract_live_bytes(&mut self, location: EntryLocation) {
        if let Some(live_bytes) = self.live_bytes_by_segment.get_mut(&location.segment) {
            *live_bytes -= u64::from(location.length);
            if *live_bytes == 0 {
                self.live_bytes_by_segment.remove(&location.segment);
            }
        }
    }

    /// Returns the group's metadata of the given `kind`, if it is set.
    pub(crate) fn group_metadata(&self, group: GroupId, kind: u8) -> Option<&[u8]> {
        self.groups.get(&group)?.metadata_by_kind.get(&kind).map(Vec::as_slice)
    }

    /// Returns the location of an entry, if it is live.
    pub(super) fn location(&self, group: GroupId, index: u64) -> Option<EntryLocation> {
        let group = self.groups.get(&group)?;
        let location = *group.locations.get(group.position(index)?)?;
        (location != PLACEHOLDER).then_some(location)
    }

    /// Returns the group's log indexes as a half-open range `(first, end)`, or `None` if it has no entries.
    pub(crate) fn entry_range(&self, group: GroupId) -> Option<(u64, u64)> {
        let group = self.groups.get(&group)?;
        if group.locations.is_empty() {
            return None;
        }
        Some((group.first_index, group.end_index()))
    }

    /// Returns the first log index to keep in order to shrink the group's log to half of `max_bytes`, or `None` if the
    /// log does not exceed `max_bytes`.
    pub(crate) fn first_index_to_keep(&self, group: GroupId, max_bytes: u64) -> Option<u64> {
        let group = self.groups.get(&group)?;
        let total_bytes: u64 = group.locations.iter().map(|location| u64::from(location.length)).sum();
        if total_bytes <= max_bytes {
            return None;
        }

        let mut first_kept = group.end_index();
        let mut kept_bytes = 0;
        for location in group.locations.iter().rev() {
            kept_bytes += u64::from(location.length);
            if kept_bytes > max_bytes / 2 {
                break;
            }
            first_kept -= 1;
        }
        Some(first_kept)
    }

    /// Returns the number of the oldest segment that has live entries.
    pub(super) fn oldest_live_segment(&self) -> Option<u32> {
        self.live_bytes_by_segment.keys().next().copied()
    }

    /// Returns the total size of the live entries in `segment`.
    pub(super) fn live_bytes_in(&self, segment: u32) -> u64 {
        self.live_bytes_by_segment.get(&segment).copied().unwrap_or(0)
    }

    /// Returns the total size of all live entries.
    pub(super) fn live_bytes(&self) -> u64 {
        self.live_bytes_by_segment.values().sum()
    }

    /// Returns the group and log index of each live entry in `segment`.
    pub(super) fn live_entries_in(&self, segment: u32) -> VecDeque<(GroupId, u64)> {
        let mut entries = VecDeque::new();
        for (group_id, group) in &self.groups {
            for (location, index) in group.locations.iter().zip(group.first_index..) {
                if location.segment == segment && *location != PLACEHOLDER {
                    entries.push_back((*group_id, index));
                }
            }
        }
        entries
    }

    /// Encodes the metadata of all groups and the oldest-segment marker. Every segment starts with this frame, so that
    /// older segments are needed only for their entries.
    pub(super) fn metadata_snapshot(&self) -> FrameContents {
        let mut contents = FrameContents::default();
        contents.push_oldest_segment(self.oldest_segment);
        for (group_id, group) in &self.groups {
            for (kind, value) in &group.metadata_by_kind {
                contents.push_group_metadata(*group_id, *kind, value);
            }
        }
        contents
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::change::Change;

    /// Applies `changes` as one frame of `segment`, with the entries at offset 100. Returns whether the frame was
    /// accepted.
    fn apply(index: &mut WalIndex, segment: u32, changes: &[Change]) -> bool {
        let mut contents = FrameContents::default();
        for change in changes {
            contents.push(change);
        }

        let frame = Frame {
            record_headers: &contents.record_headers,
            entries: 100..100 + contents.entries.len(),
            entries_intact: true,
        };
        index.apply(segment, &frame).is_some()
    }

    /// Returns a change that stores an entry of 10 bytes.
    fn entry(group: GroupId, index: u64) -> Change {
        Change::Entry {
            group,
            index,
            value: vec![7; 10],
        }
    }

    #[test]
    fn removed_and_relocated_entries_release_their_segment() {
        let mut index = WalIndex::default();
        assert!(apply(&mut index, 1, &[entry(1, 5), entry(1, 6), entry(2, 0)]));
        assert!(apply(&mut index, 2, &[entry(1, 7), entry(1, 8)]));
        assert_eq!(index.entry_range(1), Some((5, 9)));
        assert_eq!(index.live_bytes(), 50);
        assert_eq!(index.oldest_live_segment(), Some(1));
        let expected_location = EntryLocation {
            segment: 1,
            offset: 120,
            length: 10,
        };
        assert_eq!(index.location(2, 0), Some(expected_location));

        let remove_both_ends = [
            Change::Purge { group: 1, to: 7 },
            Change::Truncate { group: 1, from: 8 },
        ];
        assert!(apply(&mut index, 2, &remove_both_ends));
        assert_eq!(index.entry_range(1), Some((7, 8)));
        assert_eq!(index.live_entries_in(1), [(2, 0)]);

        // Compaction copies the last live entry of segment 1 to a later segment.
        assert!(apply(&mut index, 3, &[entry(2, 0)]));
        assert_eq!(index.oldest_live_segment(), Some(2));
        assert_eq!(index.live_bytes(), 20);

        let remove_all = [
            Change::Truncate { group: 1, from: 0 },
            Change::Purge { group: 2, to: 99 },
        ];
        assert!(apply(&mut index, 3, &remove_all));
        assert_eq!(index.entry_range(1), None);
        assert_eq!(index.entry_range(2), None);
        assert_eq!(index.oldest_live_segment(), None);
    }

    #[test]
    fn entries_can_be_applied_out_of_order() {
        let mut index = WalIndex::default();
        assert!(apply(&mut index, 4, &[entry(1, 12)]));
        assert!(apply(&mut index, 5, &[entry(1, 10)]));
        assert_eq!(index.entry_range(1), Some((10, 13)));
        assert_eq!(index.location(1, 11), None);

        assert!(apply(&mut index, 5, &[entry(1, 11)]));
        assert_eq!(index.location(1, 11).unwrap().segment, 5);
    }

    #[test]
    fn log_over_its_size_limit_is_trimmed_to_half_the_limit() {
        let mut index = WalIndex::default();
        let entries: Vec<Change> = (5..15).map(|log_index| entry(1, log_index)).collect();
        assert!(apply(&mut index, 1, &entries));

        assert_eq!(index.first_index_to_keep(1, 100), None);
        assert_eq!(index.first_index_to_keep(1, 99), Some(11));
        assert_eq!(index.first_index_to_keep(1, 0), Some(15));
        assert_eq!(index.first_index_to_keep(2, 0), None);
    }

    #[test]
    fn invalid_frames_are_rejected() {
        let mut index = WalIndex::default();
        assert!(apply(&mut index, 1, &[entry(1, 5)]));

        assert!(!apply(&mut index, 1, &[entry(1, u64::MAX)]));
        assert!(!apply(&mut index, 1, &[entry(1, 5 + MAX_ENTRIES)]));

        let empty_entry = Change::Entry {
            group: 1,
            index: 6,
            value: Vec::new(),
        };
        assert!(!apply(&mut index, 1, &[empty_entry]));
    }
}
