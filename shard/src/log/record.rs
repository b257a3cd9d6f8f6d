//! Records of the log store. Reading one fails if it is damaged, or not where it belongs.
//!
//! Format version (1 byte), CRC-32 (4, little endian), message of `raft_service.proto`. The checksum covers the group
//! (4 bytes, big endian), the kind (1), the index (8, big endian; 0 except for entries) and the message.

use std::fmt::Display;

use bytes::Bytes;
use omma_common::ids::GroupId;
use prost::Message;

use super::damage::Damage;

/// First byte of every record.
const FORMAT: u8 = 1;
const HEADER_BYTES: usize = 5;

/// The kind of a record. The discriminant is stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum RecordKind {
    Vote = 0,
    /// Id of the last purged entry.
    Purged = 1,
    Committed = 2,
    Entry = 3,
    /// Id of the last entry of a log that was erased because its replica left the group.
    Erased = 4,
}

pub(crate) fn damaged(group: GroupId, kind: RecordKind, index: u64, reason: impl Display) -> Damage {
    let what = match kind {
        RecordKind::Vote => "vote",
        RecordKind::Purged => "purged log id",
        RecordKind::Committed => "committed log id",
        RecordKind::Entry => "entry",
        RecordKind::Erased => "erased log id",
    };
    let reason = format!("the log of group {group} is damaged at {what} {index}: {reason}");
    Damage {
        reason,
        vote_lost: kind == RecordKind::Vote,
    }
}

/// Encodes `message` as the record of `group`, `kind` and `index`.
pub(crate) fn encode_record(group: GroupId, kind: RecordKind, index: u64, message: &impl Message) -> Vec<u8> {
    let mut record = Vec::with_capacity(HEADER_BYTES + message.encoded_len());
    record.push(FORMAT);
    record.extend_from_slice(&[0; 4]);
    // A `Vec` grows as needed, so encoding cannot run out of space.
    message.encode_raw(&mut record);
    let crc = checksum(group, kind, index, &record[HEADER_BYTES..]);
    record[1..HEADER_BYTES].copy_from_slice(&crc.to_le_bytes());
    record
}

/// Decodes the message in `record`, which was stored under `group`, `kind` and `index`.
pub(crate) fn decode_record<M: Message + Default>(
    group: GroupId,
    kind: RecordKind,
    index: u64,
    record: &[u8],
) -> Result<M, Damage> {
    let bad = |reason: &str| damaged(group, kind, index, reason);
    let (&[version, c0, c1, c2, c3], message) = record
        .split_first_chunk::<HEADER_BYTES>()
        .ok_or_else(|| bad("the record is too short"))?;
    if version != FORMAT {
        return Err(bad(&format!("unknown format version {version}")));
    }
    if checksum(group, kind, index, message) != u32::from_le_bytes([c0, c1, c2, c3]) {
        return Err(bad("the checksum differs"));
    }
    M::decode(Bytes::copy_from_slice(message)).map_err(|e| bad(&e.to_string()))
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
    use omma_proto::internal::v1::RaftVote;

    #[test]
    fn damaged_and_misplaced_records_are_refused() {
        let vote = RaftVote {
            term: 3,
            node_id: 9,
            committed: true,
        };
        let record = encode_record(7, RecordKind::Vote, 0, &vote);
        assert_eq!(
            decode_record::<RaftVote>(7, RecordKind::Vote, 0, &record).unwrap(),
            vote
        );
        assert!(decode_record::<RaftVote>(8, RecordKind::Vote, 0, &record).is_err());
        for at in 0..record.len() {
            let mut broken = record.clone();
            broken[at] ^= 0x10;
            let damage = decode_record::<RaftVote>(7, RecordKind::Vote, 0, &broken).unwrap_err();
            assert!(
                damage.vote_lost && damage.reason.contains("the log of group 7 is damaged at vote"),
                "{damage}"
            );
        }
        assert!(decode_record::<RaftVote>(7, RecordKind::Vote, 0, &record[..4]).is_err());
    }

    /// The checksum of an existing log's records must stay the same.
    #[test]
    fn the_stored_format_does_not_change() {
        let record = encode_record(
            7,
            RecordKind::Entry,
            258,
            &RaftVote {
                term: 3,
                node_id: 9,
                committed: true,
            },
        );
        assert_eq!(record, [1, 182, 118, 158, 108, 8, 3, 16, 9, 24, 1]);
    }
}
