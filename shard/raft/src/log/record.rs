//! The checksummed encoding of the values in the WAL: log entries and group metadata.
//!
//! | bytes | field |
//! |--:|---|
//! | 1 | format version |
//! | 4 | CRC-32, little-endian |
//! | the rest | a protobuf message from `raft_service.proto` |
//!
//! The checksum also covers the record's key, so decoding detects both a damaged record and an intact record in the
//! wrong place. Its input is the group ID (4 bytes, big-endian), the [`RecordKind`] (1 byte), the log index (8 bytes,
//! big-endian; 0 for metadata) and the message.

use std::fmt::Display;

use bytes::Bytes;
use omma_common::ids::GroupId;
use prost::Message;

use super::damage::Damage;

const FORMAT_VERSION: u8 = 1;
/// Size of the format version and the checksum.
const HEADER_BYTES: usize = 5;
/// The log index in the key of a metadata record. Only entries have a real index.
pub(crate) const METADATA_INDEX: u64 = 0;

/// What a record contains. The discriminants are part of the on-disk format.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum RecordKind {
    /// The replica's Raft vote.
    Vote = 0,
    /// Log ID of the last purged entry.
    Purged = 1,
    /// Log ID of the last entry that is known to be committed.
    Committed = 2,
    /// A log entry.
    Entry = 3,
    /// Last log ID of a log that was erased because its replica left the group.
    Erased = 4,
}

/// Builds the error for a corrupt record with the key `(group, kind, index)`.
pub(crate) fn damaged(group: GroupId, kind: RecordKind, index: u64, reason: impl Display) -> Damage {
    let record_name = match kind {
        RecordKind::Vote => "vote",
        RecordKind::Purged => "purged log id",
        RecordKind::Committed => "committed log id",
        RecordKind::Entry => "entry",
        RecordKind::Erased => "erased log id",
    };
    Damage {
        reason: format!("the log of group {group} is damaged at {record_name} {index}: {reason}"),
        vote_lost: kind == RecordKind::Vote,
    }
}

/// Encodes `message` as the record with the key `(group, kind, index)`.
pub(crate) fn encode_record(group: GroupId, kind: RecordKind, index: u64, message: &impl Message) -> Vec<u8> {
    let mut record = Vec::with_capacity(HEADER_BYTES + message.encoded_len());
    record.push(FORMAT_VERSION);
    // Reserve space for the checksum.
    record.extend_from_slice(&[0; 4]);
    // `encode_raw` skips the capacity check of `encode`, which cannot fail for a `Vec`.
    message.encode_raw(&mut record);

    let crc = checksum(group, kind, index, &record[HEADER_BYTES..]);
    record[1..HEADER_BYTES].copy_from_slice(&crc.to_le_bytes());
    record
}

/// Decodes a record that was stored with the key `(group, kind, index)`.
///
/// # Errors
/// Fails if the record is damaged, has an unknown format version, or was encoded for another key.
pub(crate) fn decode_record<M: Message + Default>(
    group: GroupId,
    kind: RecordKind,
    index: u64,
    record: &[u8],
) -> Result<M, Damage> {
    let damage = |reason: &str| damaged(group, kind, index, reason);
    let Some((header, message)) = record.split_first_chunk::<HEADER_BYTES>() else {
        return Err(damage("the record is too short"));
    };

    let [version, stored_crc @ ..] = *header;
    if version != FORMAT_VERSION {
        return Err(damage(&format!("unknown format version {version}")));
    }
    if checksum(group, kind, index, message) != u32::from_le_bytes(stored_crc) {
        return Err(damage("checksum mismatch"));
    }

    M::decode(Bytes::copy_from_slice(message)).map_err(|error| damage(&error.to_string()))
}

fn checksum(group: GroupId, kind: RecordKind, index: u64, message: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&group.to_be_bytes());
    hasher.update(&[kind as u8]);
    hasher.update(&index.to_be_bytes());
    hasher.update(message);
    hasher.finalize()
}

#[cfg(test)]
mod tests {
    use super::*;
    use omma_proto_internal::v1::RaftVote;

    const VOTE: RaftVote = RaftVote {
        term: 3,
        node_id: 9,
        committed: true,
    };

    fn decode_vote(group: GroupId, record: &[u8]) -> Result<RaftVote, Damage> {
        decode_record(group, RecordKind::Vote, METADATA_INDEX, record)
    }

    #[test]
    fn damaged_and_misplaced_records_are_rejected() {
        let record = encode_record(7, RecordKind::Vote, METADATA_INDEX, &VOTE);
        assert_eq!(decode_vote(7, &record).unwrap(), VOTE);
        assert!(decode_vote(8, &record).is_err());
        assert!(decode_vote(7, &record[..4]).is_err());

        for offset in 0..record.len() {
            let mut flipped = record.clone();
            flipped[offset] ^= 0x10;

            let damage = decode_vote(7, &flipped).unwrap_err();
            assert!(
                damage.vote_lost && damage.reason.contains("the log of group 7 is damaged at vote"),
                "{damage}"
            );
        }
    }

    /// Existing logs become unreadable if the encoding or the checksum changes.
    #[test]
    fn on_disk_format_is_stable() {
        let record = encode_record(7, RecordKind::Entry, 258, &VOTE);
        assert_eq!(record, [1, 182, 118, 158, 108, 8, 3, 16, 9, 24, 1]);
    }
}
