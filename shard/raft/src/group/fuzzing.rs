//! The fuzz target for Raft messages, both as peers send them and as the log stores them.

use std::fmt::Debug;

use omma_common::ids::{GroupId, NodeId};
use omma_proto_internal::v1 as proto;
use prost::Message;

use super::wire::{self, VoteKind};
use crate::log::record::{METADATA_INDEX, RecordKind, decode_record, encode_record};

// Arbitrary values for the fields that the fuzzer does not control.
const GROUP: GroupId = 1;
const RECIPIENT: NodeId = 2;
const ENTRY_INDEX: u64 = 7;

/// Fuzzes the decoding of Raft messages. The first byte of `input` selects the message type, and the rest is the
/// encoded message.
///
/// # Panics
/// Panics if a valid message does not survive a round trip.
pub fn raft(input: &[u8]) {
    let Some((message_type, bytes)) = input.split_first() else {
        return;
    };

    // The numbering must stay the same, because the inputs in the corpus depend on it.
    match message_type % 12 {
        0 => check_round_trip(
            bytes,
            |message| wire::decode_vote_request(message).ok(),
            |request| wire::encode_vote_request(GROUP, RECIPIENT, request, VoteKind::Vote),
        ),
        1 => check_round_trip(
            bytes,
            |message| wire::decode_vote_response(message).ok(),
            wire::encode_vote_response,
        ),
        2 => check_round_trip(
            bytes,
            |message: &proto::AppendRequest| wire::decode_append_request(message.clone()).ok(),
            |request| wire::encode_append_request(GROUP, RECIPIENT, request),
        ),
        3 | 4 => check_round_trip(
            bytes,
            |message| wire::decode_append_response(message).ok(),
            wire::encode_append_response,
        ),
        5 => check_round_trip(
            bytes,
            |message| wire::decode_snapshot_header(message).ok(),
            |(vote, meta)| wire::encode_snapshot_header(GROUP, RECIPIENT, vote, meta),
        ),
        6 => check_round_trip(
            bytes,
            |message| wire::decode_snapshot_response(message).ok(),
            wire::encode_snapshot_response,
        ),
        7 => check_round_trip(
            bytes,
            |message| wire::decode_transfer_request(message).ok(),
            |request| wire::encode_transfer_request(GROUP, request),
        ),
        8 => check_round_trip(
            bytes,
            |message| wire::decode_transfer_response(message).ok(),
            wire::encode_transfer_response,
        ),
        9 => check_round_trip(
            bytes,
            |message: &proto::RaftEntry| wire::decode_entry(message.clone()).ok(),
            wire::encode_entry,
        ),
        10 => {
            let _ = proto::InstallSnapshotRequest::decode(bytes);
        }
        _ => check_log_record(bytes),
    }
}

/// If `bytes` is a valid message of type `M`, checks that converting it to openraft's type and back is stable.
///
/// The first round trip may normalize the message, so its result is compared with the result of a second one.
fn check_round_trip<M: Message + Default + Debug + PartialEq, T>(
    bytes: &[u8],
    decode: impl Fn(&M) -> Option<T>,
    encode: impl Fn(&T) -> M,
) {
    let round_trip = |message: &M| decode(message).map(|value| encode(&value));

    let Ok(message) = M::decode(bytes) else { return };
    let Some(first_result) = round_trip(&message) else {
        return;
    };
    let second_result = round_trip(&first_result);
    assert!(
        second_result.as_ref() == Some(&first_result),
        "{first_result:?} became {second_result:?}"
    );
}

/// Decodes `bytes` as a raw log record. If they are a valid log entry, also checks that the entry round-trips through a
/// record.
fn check_log_record(bytes: &[u8]) {
    // A vote has no log index, so its record uses the placeholder `METADATA_INDEX`.
    let _ = decode_record::<proto::RaftVote>(GROUP, RecordKind::Vote, METADATA_INDEX, bytes);

    let Ok(entry) = proto::RaftEntry::decode(bytes) else {
        return;
    };
    let record = encode_record(GROUP, RecordKind::Entry, ENTRY_INDEX, &entry);
    let decoded = decode_record::<proto::RaftEntry>(GROUP, RecordKind::Entry, ENTRY_INDEX, &record);
    assert!(decoded.as_ref() == Ok(&entry), "{entry:?} became {decoded:?}");

    let _ = wire::decode_entry(entry);
}
