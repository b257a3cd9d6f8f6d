//! Converts between openraft's types and the protobuf messages in `raft_service.proto`. This module performs no I/O.
//!
//! The same messages are used on the network and on disk. The `decode_*` functions also validate their input, because
//! openraft assumes that messages are well-formed.

use std::collections::{BTreeMap, BTreeSet};

use omma_common::ids::{GroupId, NodeId};
use omma_proto_internal::v1 as proto;
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, TransferLeaderError, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::{BasicNode, EntryPayload, LogIdOptionExt};

use super::types::{Command, Entry, LeaderId, LogId, Membership, SnapshotMeta, StoredMembership, TypeConfig, Vote};

/// The error for a message or stored record that is incomplete or inconsistent.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("malformed Raft message: {0}")]
pub(super) struct MalformedMessage(pub(super) String);

impl MalformedMessage {
    fn missing(field: &str) -> Self {
        Self(format!("{field} is missing"))
    }
}

/// Whether a vote request is binding, or only asks whether the vote would be granted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum VoteKind {
    Vote,
    PreVote,
}

pub(super) fn encode_vote(vote: Vote) -> proto::RaftVote {
    proto::RaftVote {
        term: vote.leader_id.term,
        node_id: vote.leader_id.node_id,
        committed: vote.committed,
    }
}

pub(super) fn decode_vote(vote: proto::RaftVote) -> Vote {
    Vote {
        leader_id: LeaderId {
            term: vote.term,
            node_id: vote.node_id,
        },
        committed: vote.committed,
    }
}

fn decode_required_vote(vote: Option<proto::RaftVote>) -> Result<Vote, MalformedMessage> {
    vote.map(decode_vote)
        .ok_or_else(|| MalformedMessage::missing("the vote"))
}

/// Decodes the vote in a message that only a leader may send. The vote must be *committed*, that is, granted by a
/// quorum; openraft panics otherwise.
fn decode_leader_vote(vote: Option<proto::RaftVote>) -> Result<Vote, MalformedMessage> {
    let vote = decode_required_vote(vote)?;
    if !vote.committed {
        return Err(MalformedMessage("the sender is a candidate, not a leader".into()));
    }
    Ok(vote)
}

pub(super) fn encode_log_id(id: LogId) -> proto::RaftLogId {
    proto::RaftLogId {
        term: id.leader_id.term,
        node_id: id.leader_id.node_id,
        index: id.index,
    }
}

pub(super) fn decode_log_id(id: proto::RaftLogId) -> LogId {
    LogId {
        leader_id: LeaderId {
            term: id.term,
            node_id: id.node_id,
        },
        index: id.index,
    }
}

pub(super) fn encode_membership(membership: &Membership) -> proto::RaftMembership {
    let configs = membership
        .get_joint_config()
        .iter()
        .map(|voters| proto::NodeSet {
            node_ids: voters.iter().copied().collect(),
        })
        .collect();
    let nodes = membership
        .nodes()
        .map(|(&node_id, node)| proto::RaftNode {
            node_id,
            address: node.addr.clone(),
        })
        .collect();
    proto::RaftMembership { configs, nodes }
}

pub(super) fn decode_membership(membership: &proto::RaftMembership) -> Result<Membership, MalformedMessage> {
    let configs: Vec<BTreeSet<NodeId>> = membership
        .configs
        .iter()
        .map(|voters| voters.node_ids.iter().copied().collect())
        .collect();
    let nodes: BTreeMap<NodeId, BasicNode> = membership
        .nodes
        .iter()
        .map(|node| (node.node_id, BasicNode::new(&node.address)))
        .collect();

    // An uninitialized replica has the empty membership, which openraft's constructor rejects.
    if configs.is_empty() && nodes.is_empty() {
        return Ok(Membership::default());
    }
    Membership::new(configs, nodes).map_err(|error| MalformedMessage(format!("invalid membership: {error}")))
}

pub(super) fn encode_entry(entry: &Entry) -> proto::RaftEntry {
    use proto::raft_entry::Payload;

    let payload = match &entry.payload {
        EntryPayload::Blank => Payload::Blank(proto::RaftBlank {}),
        EntryPayload::Normal(command) => Payload::Command(command.bytes.clone()),
        EntryPayload::Membership(membership) => Payload::Membership(encode_membership(membership)),
    };
    proto::RaftEntry {
        log_id: Some(encode_log_id(entry.log_id)),
        payload: Some(payload),
    }
}

pub(super) fn decode_entry(entry: proto::RaftEntry) -> Result<Entry, MalformedMessage> {
    use proto::raft_entry::Payload;

    let log_id = entry
        .log_id
        .ok_or_else(|| MalformedMessage::missing("an entry's log id"))?;
    let payload = match entry
        .payload
        .ok_or_else(|| MalformedMessage::missing("an entry's payload"))?
    {
        Payload::Blank(_) => EntryPayload::Blank,
        Payload::Command(bytes) => EntryPayload::Normal(Command::untraced(bytes)),
        Payload::Membership(membership) => EntryPayload::Membership(decode_membership(&membership)?),
    };
    Ok(Entry {
        log_id: decode_log_id(log_id),
        payload,
    })
}

/// Encodes the last applied log ID and the membership. State machines store this message, and snapshot headers carry
/// it.
pub(super) fn encode_applied_state(meta: &SnapshotMeta) -> proto::RaftApplied {
    let stored_membership = proto::RaftStoredMembership {
        log_id: meta.last_membership.log_id().map(encode_log_id),
        membership: Some(encode_membership(meta.last_membership.membership())),
    };
    proto::RaftApplied {
        last_applied: meta.last_log_id.map(encode_log_id),
        membership: Some(stored_membership),
    }
}

pub(super) fn decode_applied_state(applied: &proto::RaftApplied) -> Result<SnapshotMeta, MalformedMessage> {
    let Some(stored_membership) = &applied.membership else {
        return Err(MalformedMessage::missing("the membership"));
    };
    let Some(membership) = &stored_membership.membership else {
        return Err(MalformedMessage::missing("the list of members"));
    };

    let membership_log_id = stored_membership.log_id.map(decode_log_id);
    Ok(SnapshotMeta {
        last_log_id: applied.last_applied.map(decode_log_id),
        last_membership: StoredMembership::new(membership_log_id, decode_membership(membership)?),
    })
}

pub(super) fn encode_vote_request(
    group: GroupId,
    recipient: NodeId,
    request: &VoteRequest<TypeConfig>,
    kind: VoteKind,
) -> proto::VoteRequest {
    proto::VoteRequest {
        group_id: group,
        vote: Some(encode_vote(request.vote)),
        last_log_id: request.last_log_id.map(encode_log_id),
        transfer_from: request.leadership_transfer_from.map(encode_vote),
        pre_vote: kind == VoteKind::PreVote,
        to: recipient,
    }
}

pub(super) fn decode_vote_request(request: &proto::VoteRequest) -> Result<VoteRequest<TypeConfig>, MalformedMessage> {
    let vote = decode_required_vote(request.vote)?;
    let mut decoded = VoteRequest::new(vote, request.last_log_id.map(decode_log_id));
    decoded.leadership_transfer_from = request.transfer_from.map(decode_vote);
    Ok(decoded)
}

pub(super) fn encode_vote_response(response: &VoteResponse<TypeConfig>) -> proto::VoteResponse {
    proto::VoteResponse {
        vote: Some(encode_vote(response.vote)),
        vote_granted: response.vote_granted,
        last_log_id: response.last_log_id.map(encode_log_id),
    }
}

pub(super) fn decode_vote_response(
    response: &proto::VoteResponse,
) -> Result<VoteResponse<TypeConfig>, MalformedMessage> {
    let vote = decode_required_vote(response.vote)?;
    let last_log_id = response.last_log_id.map(decode_log_id);
    Ok(VoteResponse::new(vote, last_log_id, response.vote_granted))
}

pub(super) fn encode_append_request(
    group: GroupId,
    recipient: NodeId,
    request: &AppendEntriesRequest<TypeConfig>,
) -> proto::AppendRequest {
    proto::AppendRequest {
        group_id: group,
        vote: Some(encode_vote(request.vote)),
        prev_log_id: request.prev_log_id.map(encode_log_id),
        leader_commit: request.leader_commit.map(encode_log_id),
        entries: request.entries.iter().map(encode_entry).collect(),
        to: recipient,
    }
}

pub(super) fn decode_append_request(
    request: proto::AppendRequest,
) -> Result<AppendEntriesRequest<TypeConfig>, MalformedMessage> {
    let request = AppendEntriesRequest::<TypeConfig> {
        vote: decode_leader_vote(request.vote)?,
        prev_log_id: request.prev_log_id.map(decode_log_id),
        leader_commit: request.leader_commit.map(decode_log_id),
        entries: request
            .entries
            .into_iter()
            .map(decode_entry)
            .collect::<Result<Vec<_>, _>>()?,
    };

    // openraft computes the index that follows the last entry, which must not overflow.
    let prev_index = request.prev_log_id.map_or(0, |id| id.index);
    if prev_index >= u64::MAX - request.entries.len() as u64 {
        return Err(MalformedMessage(format!("the log index {prev_index} is too large")));
    }

    // openraft assumes that the entries directly follow `prev_log_id`. A gap would leave a hole in the log.
    let first_index = request.prev_log_id.next_index();
    for (entry, expected_index) in request.entries.iter().zip(first_index..) {
        let index = entry.log_id.index;
        if index != expected_index {
            return Err(MalformedMessage(format!(
                "expected entry {expected_index}, found entry {index}"
            )));
        }
    }
    Ok(request)
}

/// Encodes the result of an AppendEntries request. With a conflict, openraft can add a `hint` about the follower's log.
/// The hint is not sent, because the leader finds the last matching entry by binary search.
pub(super) fn encode_append_response(result: &AppendResult<TypeConfig>) -> proto::AppendResponse {
    use proto::append_response::Result as ProtoResult;

    let result = match result {
        Ok(matching) => ProtoResult::Accepted(proto::AppendAccepted {
            matching: matching.map(encode_log_id),
        }),
        Err(AppendError::Conflict { log_id, hint: _ }) => ProtoResult::Conflict(encode_log_id(*log_id)),
        Err(AppendError::HigherVote(vote)) => ProtoResult::HigherVote(encode_vote(*vote)),
    };
    proto::AppendResponse { result: Some(result) }
}

pub(super) fn decode_append_response(
    response: &proto::AppendResponse,
) -> Result<AppendResult<TypeConfig>, MalformedMessage> {
    use proto::append_response::Result as ProtoResult;

    let result = response.result.ok_or_else(|| MalformedMessage::missing("the result"))?;
    Ok(match result {
        ProtoResult::Accepted(accepted) => Ok(accepted.matching.map(decode_log_id)),
        ProtoResult::Conflict(log_id) => Err(AppendError::Conflict {
            log_id: decode_log_id(log_id),
            hint: None,
        }),
        ProtoResult::HigherVote(vote) => Err(AppendError::HigherVote(decode_vote(vote))),
    })
}

pub(super) fn encode_snapshot_header(
    group: GroupId,
    recipient: NodeId,
    leader_vote: &Vote,
    meta: &SnapshotMeta,
) -> proto::SnapshotHeader {
    proto::SnapshotHeader {
        group_id: group,
        vote: Some(encode_vote(*leader_vote)),
        applied: Some(encode_applied_state(meta)),
        to: recipient,
        ..Default::default()
    }
}

/// Returns the leader's vote and the snapshot's metadata.
pub(super) fn decode_snapshot_header(header: &proto::SnapshotHeader) -> Result<(Vote, SnapshotMeta), MalformedMessage> {
    let Some(applied) = &header.applied else {
        return Err(MalformedMessage::missing("the snapshot's applied state"));
    };
    let leader_vote = decode_leader_vote(header.vote)?;
    let meta = decode_applied_state(applied)?;
    Ok((leader_vote, meta))
}

pub(super) fn encode_snapshot_response(follower_vote: &Vote) -> proto::InstallSnapshotResponse {
    proto::InstallSnapshotResponse {
        vote: Some(encode_vote(*follower_vote)),
    }
}

pub(super) fn decode_snapshot_response(response: &proto::InstallSnapshotResponse) -> Result<Vote, MalformedMessage> {
    decode_required_vote(response.vote)
}

pub(super) fn encode_transfer_request(
    group: GroupId,
    request: &TransferLeaderRequest<TypeConfig>,
) -> proto::TransferLeaderRequest {
    proto::TransferLeaderRequest {
        group_id: group,
        from: Some(encode_vote(*request.from_leader())),
        to: *request.to_node_id(),
        last_log_id: request.last_log_id().copied().map(encode_log_id),
    }
}

pub(super) fn decode_transfer_request(
    request: &proto::TransferLeaderRequest,
) -> Result<TransferLeaderRequest<TypeConfig>, MalformedMessage> {
    let leader_vote = decode_required_vote(request.from)?;
    let last_log_id = request.last_log_id.map(decode_log_id);
    Ok(TransferLeaderRequest::new(leader_vote, request.to, last_log_id))
}

pub(super) fn encode_transfer_response(response: &TransferLeaderResponse<TypeConfig>) -> proto::TransferLeaderResponse {
    use proto::transfer_leader_response::Rejection;

    let rejection = match response {
        Ok(()) => None,
        Err(TransferLeaderError::VoteChanged { expected, actual }) => {
            Some(Rejection::VoteChanged(proto::TransferVoteChanged {
                expected: Some(encode_vote(*expected)),
                actual: Some(encode_vote(*actual)),
            }))
        }
        Err(TransferLeaderError::LogNotFlushed { expected, actual }) => {
            Some(Rejection::LogNotFlushed(proto::TransferLogNotFlushed {
                expected: expected.map(encode_log_id),
                actual: actual.map(encode_log_id),
            }))
        }
    };
    proto::TransferLeaderResponse { rejection }
}

pub(super) fn decode_transfer_response(
    response: &proto::TransferLeaderResponse,
) -> Result<TransferLeaderResponse<TypeConfig>, MalformedMessage> {
    use proto::transfer_leader_response::Rejection;

    Ok(match response.rejection {
        None => Ok(()),
        Some(Rejection::VoteChanged(details)) => Err(TransferLeaderError::VoteChanged {
            expected: decode_required_vote(details.expected)?,
            actual: decode_required_vote(details.actual)?,
        }),
        Some(Rejection::LogNotFlushed(details)) => Err(TransferLeaderError::LogNotFlushed {
            expected: details.expected.map(decode_log_id),
            actual: details.actual.map(decode_log_id),
        }),
    })
}

#[cfg(test)]
mod tests;
