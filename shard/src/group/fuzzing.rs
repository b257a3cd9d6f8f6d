//! The fuzz target for Raft messages, as peers send them and as the log stores them.

use std::fmt::Debug;

use omma_proto::internal::v1 as proto;
use prost::Message;

use super::wire;
use crate::log::record::{RecordKind, decode_record, encode_record};

/// Checks that a message can be written and read again. `None`: the bytes are no valid message.
fn both_ways<M: Message + Default + Debug + PartialEq, T>(
    bytes: &[u8],
    read: impl Fn(&M) -> Option<T>,
    write: impl Fn(&T) -> M,
) -> Option<()> {
    let known = write(&read(&M::decode(bytes).ok()?)?);
    let again = read(&known).map(|read| write(&read));
    assert!(again.as_ref() == Some(&known), "{known:?} became {again:?}");
    Some(())
}

/// The first byte chooses the kind of message, and the rest is the message.
///
/// # Panics
/// If a valid message cannot be written and read again.
pub fn raft(bytes: &[u8]) {
    let Some((kind, bytes)) = bytes.split_first() else {
        return;
    };
    let _ = match kind % 12 {
        0 => both_ways(
            bytes,
            |m| wire::read_vote_request(m).ok(),
            |m| wire::vote_request(1, 2, m, false),
        ),
        1 => both_ways(bytes, |m| wire::read_vote_response(m).ok(), wire::vote_response),
        2 => both_ways(
            bytes,
            |m: &proto::AppendRequest| wire::read_append_request(m.clone()).ok(),
            |m| wire::append_request(1, 2, m),
        ),
        3 | 4 => both_ways(bytes, |m| wire::read_append_response(m).ok(), wire::append_response),
        5 => both_ways(
            bytes,
            |m| wire::read_snapshot_header(m).ok(),
            |(vote, meta)| wire::snapshot_header(1, 2, vote, meta),
        ),
        6 => both_ways(bytes, |m| wire::read_snapshot_response(m).ok(), wire::snapshot_response),
        7 => both_ways(
            bytes,
            |m| wire::read_transfer_request(m).ok(),
            |m| wire::transfer_request(1, m),
        ),
        8 => both_ways(bytes, |m| wire::read_transfer_response(m).ok(), wire::transfer_response),
        9 => both_ways(
            bytes,
            |m: &proto::RaftEntry| wire::read_entry(m.clone()).ok(),
            wire::entry,
        ),
        10 => proto::InstallSnapshotRequest::decode(bytes).ok().map(drop),
        _ => record(bytes),
    };
}

/// Reads a log record: as it is, and with a valid header in front.
fn record(bytes: &[u8]) -> Option<()> {
    let _ = decode_record::<proto::RaftVote>(1, RecordKind::Vote, 0, bytes);
    let entry = proto::RaftEntry::decode(bytes).ok()?;
    let encoded = encode_record(1, RecordKind::Entry, 7, &entry);
    let opened = decode_record::<proto::RaftEntry>(1, RecordKind::Entry, 7, &encoded);
    assert!(opened.as_ref() == Ok(&entry), "{entry:?} became {opened:?}");
    wire::read_entry(entry).ok().map(drop)
}
