//! The live contents of the log: all metadata, and the location of each entry. Pure.
//!
//! A start reads the remaining frames in order and gets the same index. It does not need the deleted segments: they had no
//! live entries, and the entries that they removed were in the same or in earlier segments.

use std::collections::{BTreeMap, VecDeque};

use omma_common::ids::GroupId;

use super::change::{FrameContents, RecordHeader, record_headers};
use super::frame::Frame;

/// Where an entry is stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct EntryLocation {
    pub(super) segment: u32,
    pub(super) offset: u32,
    pub(super) length: u32,
}

/// Placeholder for an entry that a start has yet to read: it was written again, to a later segment than the entries after
/// it.
const MISSING: EntryLocation = EntryLocation {
    segment: 0,
    offset: 0,
    length: 0,
};
/// No valid log has this many entries. A frame that claims more is refused, to save memory.
const MAX_ENTRIES: u64 = 1 << 26;

/// One group's log.
#[derive(Debug, Default)]
struct Group {
    metadata_by_kind: BTreeMap<u8, Vec<u8>>,
    /// Index of the first entry.
    first: u64,
    locations: VecDeque<EntryLocation>,
}

impl Group {
    fn end(&self) -> u64 {
        self.first + self.locations.len() as u64
    }

    fn nth(&self, index: u64) -> Option<usize> {
        index
            .checked_sub(self.first)
            .filter(|nth| *nth < self.locations.len() as u64)
            .map(|nth| nth as usize)
    }

    /// Returns the entry's earlier location. `None` if the entry is too far from the others.
    fn set(&mut self, index: u64, location: EntryLocation) -> Option<EntryLocation> {
        if self.locations.is_empty() {
            self.first = index;
        }
        let length = self.end().max(index.checked_add(1)?) - self.first.min(index);
        if length > MAX_ENTRIES {
            return None;
        }
        while index < self.first {
            self.locations.push_front(MISSING);
            self.first -= 1;
        }
        while index >= self.end() {
            self.locations.push_back(MISSING);
        }
        let nth = self.nth(index)?;
        self.locations
            .get_mut(nth)
            .map(|known| std::mem::replace(known, location))
    }

    fn truncate(&mut self, from: u64) -> VecDeque<EntryLocation> {
        let keep = from.saturating_sub(self.first).min(self.locations.len() as u64);
        self.locations.split_off(keep as usize)
    }

    fn purge(&mut self, to: u64) -> VecDeque<EntryLocation> {
        let gone = to.saturating_sub(self.first).min(self.locations.len() as u64);
        let kept = self.locations.split_off(gone as usize);
        self.first += gone;
        std::mem::replace(&mut self.locations, kept)
    }
}

/// The logs of all groups.
#[derive(Debug, Default)]
pub(crate) struct Index {
    groups: BTreeMap<GroupId, Group>,
    /// Bytes of live entries in each segment that has some.
    live: BTreeMap<u32, u64>,
    /// Segments before this one are no longer needed, as the log itself says.
    pub(super) oldest: u32,
}

impl Index {
    /// Applies the changes in `frame` of `segment`. `None` if one is invalid; those before it stay applied.
    #[must_use]
    pub(super) fn apply(&mut self, segment: u32, frame: &Frame<'_>) -> Option<()> {
        let mut offset = frame.entries.start;
        for record_header in record_headers(frame.record_headers) {
            let gone = match record_header? {
                RecordHeader::Entry { group, index, length } => {
                    let location = EntryLocation {
                        segment,
                        offset: offset.try_into().ok()?,
                        length,
                    };
                    offset += length as usize;
                    if length == 0 || offset > frame.entries.end {
                        return None;
                    }
                    let before = self.groups.entry(group).or_default().set(index, location)?;
                    *self.live.entry(segment).or_default() += u64::from(length);
                    self.forget(before);
                    continue;
                }
                RecordHeader::GroupMetadata { group, kind, value } => {
                    let metadata_by_kind = &mut self.groups.entry(group).or_default().metadata_by_kind;
                    match value {
                        [] => metadata_by_kind.remove(&kind),
                        value => metadata_by_kind.insert(kind, value.to_vec()),
                    };
                    continue;
                }
                RecordHeader::Truncate { group, from } => self.groups.entry(group).or_default().truncate(from),
                RecordHeader::Purge { group, to } => self.groups.entry(group).or_default().purge(to),
                RecordHeader::Oldest { segment } => {
                    self.oldest = segment;
                    continue;
                }
            };
            gone.into_iter().for_each(|location| self.forget(location));
        }
        Some(())
    }

    fn forget(&mut self, location: EntryLocation) {
        if let Some(live) = self.live.get_mut(&location.segment) {
            *live -= u64::from(location.length);
            if *live == 0 {
                self.live.remove(&location.segment);
            }
        }
    }

    /// The metadata of `group` of this `kind`.
    pub(crate) fn group_metadata(&self, group: GroupId, kind: u8) -> Option<&[u8]> {
        self.groups.get(&group)?.metadata_by_kind.get(&kind).map(Vec::as_slice)
    }

    pub(super) fn location(&self, group: GroupId, index: u64) -> Option<EntryLocation> {
        let group = self.groups.get(&group)?;
        group
            .locations
            .get(group.nth(index)?)
            .copied()
            .filter(|location| *location != MISSING)
    }

    /// Indexes of the first entry and after the last one, if there are entries.
    pub(crate) fn range(&self, group: GroupId) -> Option<(u64, u64)> {
        self.groups
            .get(&group)
            .filter(|group| !group.locations.is_empty())
            .map(|group| (group.first, group.end()))
    }

    /// If the entries of `group` take more than `most` bytes: the index from which on they take half of that.
    pub(crate) fn trim_index(&self, group: GroupId, most: u64) -> Option<u64> {
        let group = self.groups.get(&group)?;
        if group
            .locations
            .iter()
            .map(|location| u64::from(location.length))
            .sum::<u64>()
            <= most
        {
            return None;
        }
        let mut bytes = 0;
        let newest = group.locations.iter().rev().take_while(|location| {
            bytes += u64::from(location.length);
            bytes <= most / 2
        });
        Some(group.end() - newest.count() as u64)
    }

    /// The first segment with live entries.
    pub(super) fn first_needed(&self) -> Option<u32> {
        self.live.keys().next().copied()
    }

    /// Bytes of the live entries of one segment.
    pub(super) fn live_bytes_of(&self, segment: u32) -> u64 {
        self.live.get(&segment).copied().unwrap_or(0)
    }

    /// Bytes of all live entries.
    pub(super) fn live_bytes(&self) -> u64 {
        self.live.values().sum()
    }

    /// The live entries of a segment.
    pub(super) fn entries_of(&self, segment: u32) -> VecDeque<(GroupId, u64)> {
        let entries = |(id, group): (&GroupId, &Group)| {
            let (id, first) = (*id, group.first);
            let there = group
                .locations
                .iter()
                .zip(first..)
                .filter(|(location, _)| location.segment == segment && **location != MISSING);
            there.map(|(_, index)| (id, index)).collect::<Vec<_>>()
        };
        self.groups.iter().flat_map(entries).collect()
    }

    /// The first frame of a new segment, so that older segments are needed only for their entries.
    pub(super) fn metadata_snapshot(&self) -> FrameContents {
        let mut contents = FrameContents::default();
        contents.oldest(self.oldest);
        for (id, group) in &self.groups {
            group
                .metadata_by_kind
                .iter()
                .for_each(|(kind, value)| contents.group_metadata(*id, *kind, value));
        }
        contents
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::change::Change;

    /// Applies `changes` as a frame of `segment`.
    fn apply(index: &mut Index, segment: u32, changes: &[Change]) -> bool {
        let mut contents = FrameContents::default();
        changes.iter().for_each(|change| contents.add(change));
        let entries = 100..100 + contents.entries.len();
        index
            .apply(
                segment,
                &Frame {
                    record_headers: &contents.record_headers,
                    entries,
                    intact: true,
                },
            )
            .is_some()
    }

    fn entry(group: GroupId, index: u64) -> Change {
        Change::Entry {
            group,
            index,
            value: vec![7; 10],
        }
    }

    #[test]
    fn removed_entries_need_no_segment() {
        let mut index = Index::default();
        assert!(apply(&mut index, 1, &[entry(1, 5), entry(1, 6), entry(2, 0)]));
        assert!(apply(&mut index, 2, &[entry(1, 7), entry(1, 8)]));
        assert_eq!(
            (index.range(1), index.live_bytes(), index.first_needed()),
            (Some((5, 9)), 50, Some(1))
        );
        assert_eq!(
            index.location(2, 0),
            Some(EntryLocation {
                segment: 1,
                offset: 120,
                length: 10
            })
        );
        assert!(apply(
            &mut index,
            2,
            &[
                Change::Purge { group: 1, to: 7 },
                Change::Truncate { group: 1, from: 8 }
            ]
        ));
        assert_eq!((index.range(1), index.entries_of(1)), (Some((7, 8)), [(2, 0)].into()));
        // Written again in a later segment.
        assert!(apply(&mut index, 3, &[entry(2, 0)]));
        assert_eq!((index.first_needed(), index.live_bytes()), (Some(2), 20));
        assert!(apply(
            &mut index,
            3,
            &[
                Change::Truncate { group: 1, from: 0 },
                Change::Purge { group: 2, to: 99 }
            ]
        ));
        assert_eq!(
            (index.range(1), index.range(2), index.first_needed()),
            (None, None, None)
        );
    }

    #[test]
    fn entries_may_be_stored_in_any_order() {
        let mut index = Index::default();
        assert!(apply(&mut index, 4, &[entry(1, 12)]));
        assert!(apply(&mut index, 5, &[entry(1, 10)]));
        assert_eq!((index.range(1), index.location(1, 11)), (Some((10, 13)), None));
        assert!(apply(&mut index, 5, &[entry(1, 11)]));
        assert_eq!(index.location(1, 11).unwrap().segment, 5);
    }

    #[test]
    fn a_group_is_trimmed_once_it_exceeds_its_limit() {
        let mut index = Index::default();
        assert!(apply(
            &mut index,
            1,
            &(5..15).map(|at| entry(1, at)).collect::<Vec<_>>()
        ));
        assert_eq!(
            (
                index.trim_index(1, 100),
                index.trim_index(1, 99),
                index.trim_index(1, 0)
            ),
            (None, Some(11), Some(15))
        );
        assert_eq!(index.trim_index(2, 0), None);
    }

    #[test]
    fn invalid_frames_are_refused() {
        let mut index = Index::default();
        assert!(apply(&mut index, 1, &[entry(1, 5)]));
        assert!(!apply(&mut index, 1, &[entry(1, u64::MAX)]));
        assert!(!apply(&mut index, 1, &[entry(1, 5 + MAX_ENTRIES)]));
        assert!(!apply(
            &mut index,
            1,
            &[Change::Entry {
                group: 1,
                index: 6,
                value: Vec::new()
            }]
        ));
    }
}
