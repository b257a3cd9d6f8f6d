//! Changes of the log, and how a frame stores them. Short record headers are apart from the entries, so that a start reads
//! only the headers. Pure.

use bytes::Buf;
use omma_common::ids::GroupId;

/// One change of one group's log. Changes that are written together take effect in order, all or none.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Change {
    /// Sets an entry. `value` is never empty.
    Entry { group: GroupId, index: u64, value: Vec<u8> },
    /// Sets the group's metadata of this `kind`, or removes it if `value` is empty.
    GroupMetadata { group: GroupId, kind: u8, value: Vec<u8> },
    /// Removes the entries from `from` on.
    Truncate { group: GroupId, from: u64 },
    /// Removes the entries before `to`.
    Purge { group: GroupId, to: u64 },
}

impl Change {
    /// Approximate size in bytes.
    pub(crate) fn bytes(&self) -> usize {
        RECORD_HEADER_BYTES
            + match self {
                Self::Entry { value, .. } | Self::GroupMetadata { value, .. } => value.len(),
                Self::Truncate { .. } | Self::Purge { .. } => 0,
            }
    }
}

/// A change as a start reads it. The `length` bytes of an entry are among the frame's entries. Segments before the
/// `Oldest` are no longer needed.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum RecordHeader<'a> {
    Entry { group: GroupId, index: u64, length: u32 },
    GroupMetadata { group: GroupId, kind: u8, value: &'a [u8] },
    Truncate { group: GroupId, from: u64 },
    Purge { group: GroupId, to: u64 },
    Oldest { segment: u32 },
}

/// Type of change (1 byte), group (4), index or another number (8), length of the value (4); little endian. The value of
/// metadata follows.
const RECORD_HEADER_BYTES: usize = 17;

// The types of changes.
const ENTRY: u8 = 1;
const GROUP_METADATA: u8 = 2;
const TRUNCATE: u8 = 3;
const PURGE: u8 = 4;
const OLDEST: u8 = 5;

/// The contents of a frame.
#[derive(Debug, Default)]
pub(super) struct FrameContents {
    pub(super) record_headers: Vec<u8>,
    /// The entries, one after the other.
    pub(super) entries: Vec<u8>,
}

impl FrameContents {
    pub(super) fn add(&mut self, change: &Change) {
        match change {
            Change::Entry { group, index, value } => {
                self.record_header(ENTRY, *group, *index, value.len());
                self.entries.extend_from_slice(value);
            }
            Change::GroupMetadata { group, kind, value } => self.group_metadata(*group, *kind, value),
            Change::Truncate { group, from } => self.record_header(TRUNCATE, *group, *from, 0),
            Change::Purge { group, to } => self.record_header(PURGE, *group, *to, 0),
        }
    }

    pub(super) fn group_metadata(&mut self, group: GroupId, kind: u8, value: &[u8]) {
        self.record_header(GROUP_METADATA, group, kind.into(), value.len());
        self.record_headers.extend_from_slice(value);
    }

    pub(super) fn oldest(&mut self, segment: u32) {
        self.record_header(OLDEST, 0, segment.into(), 0);
    }

    fn record_header(&mut self, tag: u8, group: GroupId, number: u64, length: usize) {
        self.record_headers.push(tag);
        self.record_headers.extend(group.to_le_bytes());
        self.record_headers.extend(number.to_le_bytes());
        self.record_headers.extend((length as u32).to_le_bytes());
    }
}

/// Reads the record headers of a frame. An invalid one is `None`, and the last item.
pub(super) fn record_headers(mut bytes: &[u8]) -> impl Iterator<Item = Option<RecordHeader<'_>>> {
    std::iter::from_fn(move || (!bytes.is_empty()).then(|| take(&mut bytes)))
}

/// Takes the first record header. Nothing is left after an invalid one.
fn take<'a>(bytes: &mut &'a [u8]) -> Option<RecordHeader<'a>> {
    let (mut header, mut rest) = std::mem::take(bytes).split_at_checked(RECORD_HEADER_BYTES)?;
    let (tag, group) = (header.get_u8(), header.get_u32_le());
    let (number, length) = (header.get_u64_le(), header.get_u32_le());
    let record_header = match tag {
        ENTRY => RecordHeader::Entry {
            group,
            index: number,
            length,
        },
        GROUP_METADATA => {
            let (value, after) = rest.split_at_checked(length as usize)?;
            rest = after;
            RecordHeader::GroupMetadata {
                group,
                kind: number.try_into().ok()?,
                value,
            }
        }
        TRUNCATE => RecordHeader::Truncate { group, from: number },
        PURGE => RecordHeader::Purge { group, to: number },
        OLDEST => RecordHeader::Oldest {
            segment: number.try_into().ok()?,
        },
        _ => return None,
    };
    *bytes = rest;
    Some(record_header)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn record_headers_describe_the_changes() {
        let mut contents = FrameContents::default();
        contents.add(&Change::Entry {
            group: 1,
            index: 9,
            value: b"entry".to_vec(),
        });
        contents.add(&Change::GroupMetadata {
            group: 2,
            kind: 3,
            value: b"note".to_vec(),
        });
        contents.add(&Change::GroupMetadata {
            group: 2,
            kind: 4,
            value: Vec::new(),
        });
        contents.add(&Change::Truncate {
            group: 3,
            from: 1 << 40,
        });
        contents.add(&Change::Purge { group: 4, to: 7 });
        contents.oldest(5);
        let read: Vec<_> = record_headers(&contents.record_headers).map(Option::unwrap).collect();
        let expected = [
            RecordHeader::Entry {
                group: 1,
                index: 9,
                length: 5,
            },
            RecordHeader::GroupMetadata {
                group: 2,
                kind: 3,
                value: b"note",
            },
            RecordHeader::GroupMetadata {
                group: 2,
                kind: 4,
                value: b"",
            },
            RecordHeader::Truncate {
                group: 3,
                from: 1 << 40,
            },
            RecordHeader::Purge { group: 4, to: 7 },
            RecordHeader::Oldest { segment: 5 },
        ];
        assert_eq!(read, expected);
        assert_eq!(contents.entries, b"entry");
        assert!(
            record_headers(&contents.record_headers[..40]).last().unwrap().is_none(),
            "truncated metadata"
        );
    }

    proptest! {
        #[test]
        fn reading_random_bytes_ends(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
            prop_assert!(record_headers(&bytes).count() <= bytes.len() / RECORD_HEADER_BYTES + 1);
        }
    }
}
