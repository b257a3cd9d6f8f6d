//! Property tests: arbitrary Raft messages survive a round trip through protobuf, and invalid ones are rejected without
//! a panic.

use bytes::Bytes;
use proptest::prelude::*;
use proptest::sample::Index;
use proptest::{collection, option};
use prost::Message;

use super::*;

/// Serializes and deserializes `message`, as sending it over the network would.
fn transmit<M: Message + Default>(message: M) -> M {
    M::decode(Bytes::from(message.encode_to_vec())).unwrap()
}

fn any_vote() -> impl Strategy<Value = Vote> {
    (any::<u64>(), any::<u64>(), any::<bool>()).prop_map(|(term, node_id, committed)| Vote {
        leader_id: LeaderId { term, node_id },
        committed,
    })
}

fn any_leader_vote() -> impl Strategy<Value = Vote> {
    any_vote().prop_map(|vote| Vote {
        committed: true,
        ..vote
    })
}

fn any_log_id() -> impl Strategy<Value = LogId> {
    (any::<u64>(), any::<u64>(), 0..u64::MAX / 2).prop_map(|(term, node_id, index)| LogId {
        leader_id: LeaderId { term, node_id },
        index,
    })
}

/// Generates empty, regular and joint memberships.
fn any_membership() -> impl Strategy<Value = Membership> {
    let configs = collection::vec(collection::btree_set(0..20u64, 1..5), 0..3);
    let learners = collection::btree_set(20..30u64, 0..3);

    (configs, learners).prop_map(|(configs, learners)| {
        if configs.is_empty() {
            return Membership::default();
        }
        let ids = configs.iter().flatten().chain(&learners).copied();
        let nodes: BTreeMap<u64, BasicNode> = ids.map(|id| (id, BasicNode::new(format!("host-{id}:7001")))).collect();
        Membership::new(configs, nodes).unwrap()
    })
}

fn any_payload() -> impl Strategy<Value = EntryPayload<Command, Membership>> {
    prop_oneof![
        Just(EntryPayload::Blank),
        collection::vec(any::<u8>(), 0..200).prop_map(|bytes| EntryPayload::Normal(Command::untraced(bytes.into()))),
        any_membership().prop_map(EntryPayload::Membership),
    ]
}

/// Generates valid requests: they come from a leader, and their entries directly follow `prev_log_id`.
fn any_append_request() -> impl Strategy<Value = AppendEntriesRequest<TypeConfig>> {
    let prev_log_id = option::of(any_log_id());
    let payloads_and_terms = collection::vec((any_payload(), any::<u64>()), 0..6);
    let leader_commit = option::of(any_log_id());

    let parts = (any_leader_vote(), prev_log_id, payloads_and_terms, leader_commit);
    parts.prop_map(|(vote, prev_log_id, payloads_and_terms, leader_commit)| {
        let first_index = prev_log_id.map_or(0, |id| id.index + 1);
        let entries = (first_index..)
            .zip(payloads_and_terms)
            .map(|(index, (payload, term))| Entry {
                log_id: LogId {
                    leader_id: LeaderId { term, node_id: 3 },
                    index,
                },
                payload,
            });
        AppendEntriesRequest {
            vote,
            prev_log_id,
            entries: entries.collect(),
            leader_commit,
        }
    })
}

proptest! {
    #[test]
    fn entries_round_trip(payload in any_payload(), log_id in any_log_id()) {
        let entry = Entry { log_id, payload };
        prop_assert_eq!(decode_entry(transmit(encode_entry(&entry))).unwrap(), entry);
    }

    #[test]
    fn append_requests_round_trip(request in any_append_request(), group in any::<u32>()) {
        let message = transmit(encode_append_request(group, 8, &request));
        prop_assert_eq!((message.group_id, message.to), (group, 8));

        let decoded = decode_append_request(message).unwrap();
        prop_assert_eq!(decoded.vote, request.vote);
        prop_assert_eq!(decoded.prev_log_id, request.prev_log_id);
        prop_assert_eq!(decoded.leader_commit, request.leader_commit);
        prop_assert_eq!(decoded.entries, request.entries);
    }

    #[test]
    fn appends_and_snapshots_from_a_candidate_are_rejected(mut request in any_append_request()) {
        request.vote.committed = false;
        prop_assert!(decode_append_request(encode_append_request(1, 8, &request)).is_err());

        let header = encode_snapshot_header(4, 8, &request.vote, &SnapshotMeta::default());
        prop_assert!(decode_snapshot_header(&header).is_err());
    }

    #[test]
    fn append_request_with_an_index_gap_is_rejected(request in any_append_request(), position in any::<Index>()) {
        prop_assume!(!request.entries.is_empty());
        let mut message = encode_append_request(1, 8, &request);
        let position = position.index(message.entries.len());
        message.entries[position].log_id.as_mut().unwrap().index += 1;

        prop_assert!(decode_append_request(message).is_err());
    }

    #[test]
    fn append_request_must_end_before_the_largest_index(request in any_append_request()) {
        for (last_index, is_valid) in [(u64::MAX - 1, true), (u64::MAX, false)] {
            let mut message = encode_append_request(1, 8, &request);
            let mut index = last_index;
            for entry in message.entries.iter_mut().rev() {
                entry.log_id.as_mut().unwrap().index = index;
                index -= 1;
            }
            message.prev_log_id.get_or_insert_default().index = index;

            prop_assert_eq!(decode_append_request(message).is_ok(), is_valid);
        }
    }

    #[test]
    fn append_responses_round_trip(matching in option::of(any_log_id()), conflict in any_log_id(), vote in any_vote()) {
        let results: [AppendResult<TypeConfig>; 3] = [
            Ok(matching),
            Err(AppendError::Conflict { log_id: conflict, hint: None }),
            Err(AppendError::HigherVote(vote)),
        ];
        for result in results {
            let message = transmit(encode_append_response(&result));
            prop_assert_eq!(decode_append_response(&message).unwrap(), result);
        }
    }

    #[test]
    fn vote_messages_round_trip(
        vote in any_vote(),
        transfer_from in option::of(any_vote()),
        last_log_id in option::of(any_log_id()),
        is_granted in any::<bool>(),
        is_pre_vote in any::<bool>(),
    ) {
        let mut request = VoteRequest::<TypeConfig>::new(vote, last_log_id);
        request.leadership_transfer_from = transfer_from;
        let kind = if is_pre_vote { VoteKind::PreVote } else { VoteKind::Vote };
        let message = transmit(encode_vote_request(9, 8, &request, kind));
        prop_assert_eq!((message.group_id, message.to, message.pre_vote), (9, 8, is_pre_vote));
        prop_assert_eq!(decode_vote_request(&message).unwrap(), request);

        let response = VoteResponse::<TypeConfig>::new(vote, last_log_id, is_granted);
        let message = transmit(encode_vote_response(&response));
        prop_assert_eq!(decode_vote_response(&message).unwrap(), response);
    }

    #[test]
    fn applied_state_and_snapshot_messages_round_trip(
        last_log_id in option::of(any_log_id()),
        membership_log_id in option::of(any_log_id()),
        membership in any_membership(),
        vote in any_leader_vote(),
    ) {
        let meta = SnapshotMeta { last_log_id, last_membership: StoredMembership::new(membership_log_id, membership) };
        let applied = transmit(encode_applied_state(&meta));
        prop_assert_eq!(decode_applied_state(&applied).unwrap(), meta.clone());

        let header = transmit(encode_snapshot_header(4, 8, &vote, &meta));
        prop_assert_eq!(decode_snapshot_header(&header).unwrap(), (vote, meta));

        let response = transmit(encode_snapshot_response(&vote));
        prop_assert_eq!(decode_snapshot_response(&response).unwrap(), vote);
    }

    #[test]
    fn leadership_transfer_messages_round_trip(
        vote in any_vote(),
        other_vote in any_vote(),
        target in any::<u64>(),
        log_id in option::of(any_log_id()),
        other_log_id in option::of(any_log_id()),
    ) {
        let request = TransferLeaderRequest::<TypeConfig>::new(vote, target, log_id);
        let message = transmit(encode_transfer_request(2, &request));
        prop_assert_eq!(decode_transfer_request(&message).unwrap(), request);

        let responses: [TransferLeaderResponse<TypeConfig>; 3] = [
            Ok(()),
            Err(TransferLeaderError::VoteChanged { expected: vote, actual: other_vote }),
            Err(TransferLeaderError::LogNotFlushed { expected: log_id, actual: other_log_id }),
        ];
        for response in responses {
            let message = transmit(encode_transfer_response(&response));
            prop_assert_eq!(decode_transfer_response(&message).unwrap(), response);
        }
    }

    #[test]
    fn decoding_random_bytes_never_panics(bytes in collection::vec(any::<u8>(), 0..300)) {
        if let Ok(request) = proto::AppendRequest::decode(bytes.as_slice()) {
            let _ = decode_append_request(request);
        }
        if let Ok(applied) = proto::RaftApplied::decode(bytes.as_slice()) {
            let _ = decode_applied_state(&applied);
        }
    }
}

#[test]
fn decoding_does_not_copy_commands() {
    let bytes = Bytes::from(vec![7u8; 1000]);
    let entry = Entry {
        log_id: LogId {
            leader_id: LeaderId { term: 1, node_id: 2 },
            index: 3,
        },
        payload: EntryPayload::Normal(Command::untraced(bytes.clone())),
    };
    let buffer = Bytes::from(encode_entry(&entry).encode_to_vec());

    let decoded = decode_entry(proto::RaftEntry::decode(buffer.clone()).unwrap()).unwrap();
    let EntryPayload::Normal(command) = decoded.payload else {
        panic!("the entry is not a command")
    };
    assert_eq!(command.bytes, bytes);
    assert!(
        buffer.as_ptr_range().contains(&command.bytes.as_ptr()),
        "the command was copied while decoding"
    );
}

/// Overwrites the bytes at the positions in `edits`, and then truncates the result at `cut`.
fn corrupt(mut bytes: Vec<u8>, edits: &[(Index, u8)], cut: Option<Index>) -> Vec<u8> {
    let len = bytes.len();
    if len > 0 {
        for (position, new_value) in edits {
            bytes[position.index(len)] = *new_value;
        }
    }

    if let Some(cut) = cut {
        bytes.truncate(cut.index(len + 1));
    }
    bytes
}

/// Tries to decode `bytes` as every message type that a peer can send.
fn decode_as_every_message(bytes: &[u8]) {
    macro_rules! try_decode {
        ($($message:ident => $decode:expr;)*) => {
            $(if let Ok(message) = proto::$message::decode(bytes) {
                let _ = $decode(message);
            })*
        };
    }

    try_decode! {
        AppendRequest => decode_append_request;
        RaftEntry => decode_entry;
        RaftMembership => |message| decode_membership(&message);
        RaftApplied => |message| decode_applied_state(&message);
        VoteRequest => |message| decode_vote_request(&message);
        VoteResponse => |message| decode_vote_response(&message);
        AppendResponse => |message| decode_append_response(&message);
        SnapshotHeader => |message| decode_snapshot_header(&message);
        InstallSnapshotResponse => |message| decode_snapshot_response(&message);
        TransferLeaderRequest => |message| decode_transfer_request(&message);
        TransferLeaderResponse => |message| decode_transfer_response(&message);
    }
}

proptest! {
    #[test]
    fn decoding_corrupted_messages_never_panics(
        request in any_append_request(),
        edits in collection::vec((any::<Index>(), any::<u8>()), 1..8),
        cut in option::of(any::<Index>()),
        noise in collection::vec(any::<u8>(), 0..80),
    ) {
        let valid = encode_append_request(3, 8, &request).encode_to_vec();
        decode_as_every_message(&corrupt(valid, &edits, cut));
        decode_as_every_message(&noise);
    }
}
