//! Runs every corpus file through its fuzz target, and creates the seed files of the corpora.

use omma_proto_internal::v1 as internal;
use omma_proto_internal::v1::raft_entry::Payload;
use omma_test_support::fuzzing::{replay_corpus, run_seeds, with_type_bytes};
use prost::Message;

use super::*;

#[test]
fn every_corpus_file_runs_within_the_time_limit() {
    replay_corpus("raft", raft).unwrap();
    replay_corpus("segments", segments).unwrap();
}

#[test]
fn every_seed_runs_without_panicking() {
    run_seeds("raft", with_type_bytes(sample_raft_messages()), raft).unwrap();
    run_seeds("segments", [sample_log_frames()], segments).unwrap();
}

/// Two frames: an entry of 9 bytes with index 3 and metadata of 2 bytes; then an entry, a truncation and a purge.
fn sample_log_frames() -> Vec<u8> {
    let header = |tag: u8, number: u64, length: u32| {
        [&[tag, 1, 0, 0, 0][..], &number.to_le_bytes(), &length.to_le_bytes()].concat()
    };
    let first_frame = [header(1, 3, 9), header(2, 5, 2), vec![8, 9], vec![7; 9]].concat();
    let second_frame = [header(1, 4, 9), header(3, 4, 0), header(4, 3, 0), vec![7; 9]].concat();
    [vec![50, 0, 6, 36, 9], first_frame, vec![51, 9], second_frame].concat()
}

/// Returns one Raft message of each kind, in the order that the `raft` target expects.
fn sample_raft_messages() -> Vec<Vec<u8>> {
    let id = |index| {
        Some(internal::RaftLogId {
            term: 2,
            node_id: 1,
            index,
        })
    };
    let vote = Some(internal::RaftVote {
        term: 2,
        node_id: 1,
        committed: true,
    });
    let members = internal::RaftMembership {
        configs: vec![internal::NodeSet { node_ids: vec![1, 2] }],
        nodes: (1..4)
            .map(|n| internal::RaftNode {
                node_id: n,
                address: format!("n{n}:1"),
            })
            .collect(),
    };
    let entry = |index, payload| internal::RaftEntry {
        log_id: id(index),
        payload: Some(payload),
    };
    let entries = vec![
        entry(8, Payload::Command(vec![1, 2, 3].into())),
        entry(9, Payload::Membership(members.clone())),
    ];
    let applied = internal::RaftApplied {
        last_applied: id(7),
        membership: Some(internal::RaftStoredMembership {
            log_id: id(1),
            membership: Some(members.clone()),
        }),
    };
    let vote_request = internal::VoteRequest {
        group_id: 1,
        vote,
        last_log_id: id(7),
        to: 2,
        ..Default::default()
    };
    let append = internal::AppendRequest {
        group_id: 1,
        vote,
        prev_log_id: id(7),
        leader_commit: id(6),
        entries,
        to: 2,
    };
    let header = internal::SnapshotHeader {
        group_id: 1,
        vote,
        applied: Some(applied),
        to: 2,
        ..Default::default()
    };
    use internal::append_response::Result as AppendResult;
    let append_response = |result| internal::AppendResponse { result: Some(result) }.encode_to_vec();
    let vote_changed = internal::TransferVoteChanged {
        expected: vote,
        actual: vote,
    };

    vec![
        vote_request.encode_to_vec(),
        internal::VoteResponse {
            vote,
            vote_granted: true,
            last_log_id: id(7),
        }
        .encode_to_vec(),
        append.encode_to_vec(),
        append_response(AppendResult::Conflict(internal::RaftLogId::default())),
        append_response(AppendResult::Accepted(internal::AppendAccepted { matching: id(7) })),
        header.encode_to_vec(),
        internal::InstallSnapshotResponse { vote }.encode_to_vec(),
        internal::TransferLeaderRequest {
            group_id: 1,
            from: vote,
            to: 2,
            last_log_id: id(7),
        }
        .encode_to_vec(),
        internal::TransferLeaderResponse {
            rejection: Some(internal::transfer_leader_response::Rejection::VoteChanged(vote_changed)),
        }
        .encode_to_vec(),
        entry(9, Payload::Membership(members)).encode_to_vec(),
        internal::InstallSnapshotRequest {
            message: Some(internal::install_snapshot_request::Message::Header(header)),
        }
        .encode_to_vec(),
        entry(8, Payload::Blank(internal::RaftBlank {})).encode_to_vec(),
    ]
}
