//! Changes to a Raft group's log, and their encoding in a *frame*, which is one atomic write to the write-ahead log.
//! This module performs no I/O.
//!
//! Each change has a short record header. A frame stores all record headers first and the payloads of its entries after
//! them, so recovery can rebuild the index without parsing any payload.

use bytes::Buf;
use omma_common::ids::GroupId;

/// One change to one group's log. Changes that are written together are applied atomically, in order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Change {
    /// Stores the entry at `index`, replacing any existing one. `value` must not be empty.
    Entry { group: GroupId, index: u64, value: Vec<u8> },
    /// Sets the group's metadata of the given `kind`, such as its Raft vote, or removes it if `value` is empty.
    GroupMetadata { group: GroupId, kind: u8, value: Vec<u8> },
    /// Removes the entries with `index >= from`.
    Truncate { group: GroupId, from: u64 },
    /// Removes the entries with `index < to`.
    Purge { group: GroupId, to: u64 },
}

impl Change {
    /// Returns the number of bytes that the change adds to a frame.
    pub(crate) fn encoded_len(&self) -> usize {
        let value_bytes = match self {
            Self::Entry { value, .. } | Self::GroupMetadata { value, .. } => value.len(),
            Self::Truncate { .. } | Self::Purge { .. } => 0,
        };
        RECORD_HEADER_BYTES + value_bytes
    }
}

/// A decoded record header: a [`Change`] without the payload of an entry, or a marker that the writer adds.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum RecordHeader<'a> {
    /// An entry whose payload is the next `length` bytes of the frame's entries.
    Entry { group: GroupId, index: u64, length: u32 },
    /// See [`Change::GroupMetadata`].
    GroupMetadata { group: GroupId, kind: u8, value: &'a [u8] },
    /// See [`Change::Truncate`].
    Truncate { group: GroupId, from: u64 },
    /// See [`Change::Purge`].
    Purge { group: GroupId, to: u64 },
    /// Marks all segments before `segment` as obsolete.
    OldestSegment { segment: u32 },
}

/// Size of a record header. Integers are little-endian. A metadata value directly follows its header.
///
/// | bytes | field |
/// |--:|---|
/// | 1 | tag |
/// | 4 | group ID |
/// | 8 | argument: a log index, a metadata kind or a segment number, depending on the tag |
/// | 4 | length of the value |
const RECORD_HEADER_BYTES: usize = 17;

const TAG_ENTRY: u8 = 1;
const TAG_GROUP_METADATA: u8 = 2;
const TAG_TRUNCATE: u8 = 3;
const TAG_PURGE: u8 = 4;
const TAG_OLDEST_SEGMENT: u8 = 5;

/// The group ID in a record header that applies to the whole log.
const NO_GROUP: GroupId = 0;
/// The length in a record header that has no value.
const NO_VALUE: usize = 0;

/// The encoded changes of one frame.
#[derive(Debug, Default)]
pub(super) struct FrameContents {
    /// The record headers, including metadata values.
    pub(super) record_headers: Vec<u8>,
    /// The concatenated payloads of the entries, in the order of their record headers.
    pub(super) entries: Vec<u8>,
}

impl FrameContents {
    pub(super) fn push(&mut self, change: &Change) {
        match change {
            Change::Entry { group, index, value } => {
                self.push_record_header(TAG_ENTRY, *group, *index, value.len());
                self.entries.extend_from_slice(value);
            }
            Change::GroupMetadata { group, kind, value } => self.push_group_metadata(*group, *kind, value),
            Change::Truncate { group, from } => self.push_record_header(TAG_TRUNCATE, *group, *from, NO_VALUE),
            Change::Purge { group, to } => self.push_record_header(TAG_PURGE, *group, *to, NO_VALUE),
        }
    }

    pub(super) fn push_group_metadata(&mut self, group: GroupId, kind: u8, value: &[u8]) {
        self.push_record_header(TAG_GROUP_METADATA, group, kind.into(), value.len());
        self.record_headers.extend_from_slice(value);
    }

    /// Adds a marker that makes all segments before `segment` obsolete.
    pub(super) fn push_oldest_segment(&mut self, segment: u32) {
        self.push_record_header(TAG_OLDEST_SEGMENT, NO_GROUP, segment.into(), NO_VALUE);
    }

    fn push_record_header(&mut self, tag: u8, group: GroupId, argument: u64, length: usize) {
        self.record_headers.push(tag);
        self.record_headers.extend(group.to_le_bytes());
        self.record_headers.extend(argument.to_le_bytes());
        self.record_headers.extend((length as u32).to_le_bytes());
    }
}

/// Decodes the record headers of a frame. If a header is invalid, the iterator yields `None` for it and then ends.
pub(super) fn decode_record_headers(mut bytes: &[u8]) -> impl Iterator<Item = Option<RecordHeader<'_>>> {
    std::iter::from_fn(move || {
        if bytes.is_empty() {
            return None;
        }
        Some(take_record_header(&mut bytes))
    })
}

/// Decodes the first record header and advances `bytes` past it. If the header is invalid, `bytes` is left empty.
fn take_record_header<'a>(bytes: &mut &'a [u8]) -> Option<RecordHeader<'a>> {
    let (mut header, mut rest) = std::mem::take(bytes).split_at_checked(RECORD_HEADER_BYTES)?;
    let tag = header.get_u8();
    let group = header.get_u32_le();
    let argument = header.get_u64_le();
    let length = header.get_u32_le();

    let record_header = match tag {
        TAG_ENTRY => RecordHeader::Entry {
            group,
            index: argument,
            length,
        },
        TAG_GROUP_METADATA => {
            let (value, after_value) = rest.split_at_checked(length as usize)?;
            rest = after_value;
            RecordHeader::GroupMetadata {
                group,
                kind: argument.try_into().ok()?,
                value,
            }
        }
        TAG_TRUNCATE => RecordHeader::Truncate { group, from: argument },
        TAG_PURGE => RecordHeader::Purge { group, to: argument },
        TAG_OLDEST_SEGMENT => RecordHeader::OldestSegment {
            segment: argument.try_into().ok()?,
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
    fn changes_round_trip_through_record_headers() {
        let mut contents = FrameContents::default();
        contents.push(&Change::Entry {
            group: 1,
            index: 9,
            value: b"entry".to_vec(),
        });
        contents.push(&Change::GroupMetadata {
            group: 2,
            kind: 3,
            value: b"note".to_vec(),
        });
        contents.push(&Change::GroupMetadata {
            group: 2,
            kind: 4,
            value: Vec::new(),
        });
        contents.push(&Change::Truncate {
            group: 3,
            from: 1 << 40,
        });
        contents.push(&Change::Purge { group: 4, to: 7 });
        contents.push_oldest_segment(5);

        let decoded: Vec<_> = decode_record_headers(&contents.record_headers)
            .map(Option::unwrap)
            .collect();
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
            RecordHeader::OldestSegment { segment: 5 },
        ];
        assert_eq!(decoded, expected);
        assert_eq!(contents.entries, b"entry");

        let truncated = decode_record_headers(&contents.record_headers[..40]);
        assert!(truncated.last().unwrap().is_none(), "a truncated header is invalid");
    }

    proptest! {
        #[test]
        fn decoding_random_bytes_terminates(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
            prop_assert!(decode_record_headers(&bytes).count() <= bytes.len() / RECORD_HEADER_BYTES + 1);
        }
    }
}
