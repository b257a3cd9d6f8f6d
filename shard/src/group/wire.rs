//! Converts openraft's types to messages of `raft_service.proto` and back. The same messages are stored. Pure.

use std::collections::{BTreeMap, BTreeSet};

use omma_common::ids::{GroupId, NodeId};
use omma_proto::internal::v1 as proto;
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, TransferLeaderError, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::{BasicNode, EntryPayload, LogIdOptionExt};

use super::proposal_trace::ProposalTrace;
use super::types::{Command, Config, Entry, Leader, LogId, Membership, SnapshotMeta, StoredMembership, Vote};

/// A message or record that is incomplete or contradicts itself.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("malformed Raft message: {0}")]
pub(super) struct Malformed(pub(super) String);

impl Malformed {
    fn lacks(what: &str) -> Self {
        Self(format!("{what} is missing"))
    }
}

type Decoded<T> = Result<T, Malformed>;

pub(super) fn vote(vote: Vote) -> proto::RaftVote {
    proto::RaftVote {
        term: vote.leader_id.term,
        node_id: vote.leader_id.node_id,
        committed: vote.committed,
    }
}

pub(super) fn read_vote(vote: proto::RaftVote) -> Vote {
    Vote {
        leader_id: Leader {
            term: vote.term,
            node_id: vote.node_id,
        },
        committed: vote.committed,
    }
}

fn need_vote(vote: Option<proto::RaftVote>) -> Decoded<Vote> {
    vote.map(read_vote).ok_or_else(|| Malformed::lacks("the vote"))
}

/// The vote of a sender that has to lead: openraft panics if a majority has not accepted it.
fn need_leaders_vote(vote: Option<proto::RaftVote>) -> Decoded<Vote> {
    let vote = need_vote(vote)?;
    if vote.committed {
        Ok(vote)
    } else {
        Err(Malformed("a candidate's vote instead of a leader's".into()))
    }
}

pub(super) fn log_id(id: LogId) -> proto::RaftLogId {
    proto::RaftLogId {
        term: id.leader_id.term,
        node_id: id.leader_id.node_id,
        index: id.index,
    }
}

pub(super) fn read_log_id(id: proto::RaftLogId) -> LogId {
    LogId {
        leader_id: Leader {
            term: id.term,
            node_id: id.node_id,
        },
        index: id.index,
    }
}

pub(super) fn membership(membership: &Membership) -> proto::RaftMembership {
    let configs = membership.get_joint_config().iter();
    proto::RaftMembership {
        configs: configs
            .map(|ids| proto::NodeSet {
                node_ids: ids.iter().copied().collect(),
            })
            .collect(),
        nodes: membership
            .nodes()
            .map(|(&node_id, node)| proto::RaftNode {
                node_id,
                address: node.addr.clone(),
            })
            .collect(),
    }
}

pub(super) fn read_membership(membership: &proto::RaftMembership) -> Decoded<Membership> {
    let configs: Vec<BTreeSet<u64>> = membership
        .configs
        .iter()
        .map(|set| set.node_ids.iter().copied().collect())
        .collect();
    let nodes: BTreeMap<u64, BasicNode> = membership
        .nodes
        .iter()
        .map(|n| (n.node_id, BasicNode::new(&n.address)))
        .collect();
    // A replica that belongs to no group yet has the empty membership, which openraft's constructor refuses.
    if configs.is_empty() && nodes.is_empty() {
        return Ok(Membership::default());
    }
    Membership::new(configs, nodes).map_err(|e| Malformed(format!("membership: {e}")))
}

pub(super) fn entry(entry: &Entry) -> proto::RaftEntry {
    use proto::raft_entry::Payload;
    let payload = match &entry.payload {
        EntryPayload::Blank => Payload::Blank(proto::RaftBlank {}),
        EntryPayload::Normal(command) => Payload::Command(command.0.clone()),
        EntryPayload::Membership(m) => Payload::Membership(membership(m)),
    };
    proto::RaftEntry {
        log_id: Some(log_id(entry.log_id)),
        payload: Some(payload),
    }
}

pub(super) fn read_entry(entry: proto::RaftEntry) -> Decoded<Entry> {
    use proto::raft_entry::Payload;
    let id = entry.log_id.ok_or_else(|| Malformed::lacks("an entry's log id"))?;
    let payload = match entry.payload.ok_or_else(|| Malformed::lacks("an entry's payload"))? {
        Payload::Blank(_) => EntryPayload::Blank,
        Payload::Command(bytes) => EntryPayload::Normal(Command(bytes, ProposalTrace::default())),
        Payload::Membership(m) => EntryPayload::Membership(read_membership(&m)?),
    };
    Ok(Entry {
        log_id: read_log_id(id),
        payload,
    })
}

/// What a state machine stores for Raft.
pub(super) fn applied(meta: &SnapshotMeta) -> proto::RaftApplied {
    let members = &meta.last_membership;
    let stored = proto::RaftStoredMembership {
        log_id: members.log_id().map(log_id),
        membership: Some(membership(members.membership())),
    };
    proto::RaftApplied {
        last_applied: meta.last_log_id.map(log_id),
        membership: Some(stored),
    }
}

pub(super) fn read_applied(applied: &proto::RaftApplied) -> Decoded<SnapshotMeta> {
    let stored = applied
        .membership
        .as_ref()
        .ok_or_else(|| Malformed::lacks("the membership"))?;
    let inner = stored
        .membership
        .as_ref()
        .ok_or_else(|| Malformed::lacks("the membership's nodes"))?;
    Ok(SnapshotMeta {
        last_log_id: applied.last_applied.map(read_log_id),
        last_membership: StoredMembership::new(stored.log_id.map(read_log_id), read_membership(inner)?),
    })
}

pub(super) fn vote_request(
    group: GroupId,
    to: NodeId,
    request: &VoteRequest<Config>,
    pre_vote: bool,
) -> proto::VoteRequest {
    proto::VoteRequest {
        group_id: group,
        vote: Some(vote(request.vote)),
        last_log_id: request.last_log_id.map(log_id),
        transfer_from: request.leadership_transfer_from.map(vote),
        pre_vote,
        to,
    }
}

pub(super) fn read_vote_request(request: &proto::VoteRequest) -> Decoded<VoteRequest<Config>> {
    let mut read = VoteRequest::new(need_vote(request.vote)?, request.last_log_id.map(read_log_id));
    read.leadership_transfer_from = request.transfer_from.map(read_vote);
    Ok(read)
}

pub(super) fn vote_response(response: &VoteResponse<Config>) -> proto::VoteResponse {
    proto::VoteResponse {
        vote: Some(vote(response.vote)),
        vote_granted: response.vote_granted,
        last_log_id: response.last_log_id.map(log_id),
    }
}

pub(super) fn read_vote_response(response: &proto::VoteResponse) -> Decoded<VoteResponse<Config>> {
    let vote = need_vote(response.vote)?;
    Ok(VoteResponse::new(
        vote,
        response.last_log_id.map(read_log_id),
        response.vote_granted,
    ))
}

pub(super) fn append_request(
    group: GroupId,
    to: NodeId,
    request: &AppendEntriesRequest<Config>,
) -> proto::AppendRequest {
    proto::AppendRequest {
        group_id: group,
        vote: Some(vote(request.vote)),
        prev_log_id: request.prev_log_id.map(log_id),
        leader_commit: request.leader_commit.map(log_id),
        entries: request.entries.iter().map(entry).collect(),
        to,
    }
}

pub(super) fn read_append_request(request: proto::AppendRequest) -> Decoded<AppendEntriesRequest<Config>> {
    let request = AppendEntriesRequest::<Config> {
        vote: need_leaders_vote(request.vote)?,
        prev_log_id: request.prev_log_id.map(read_log_id),
        leader_commit: request.leader_commit.map(read_log_id),
        entries: request
            .entries
            .into_iter()
            .map(read_entry)
            .collect::<Decoded<Vec<_>>>()?,
    };
    // openraft relies on it: a gap would leave a hole in the log.
    let first = request.prev_log_id.next_index();
    for (next, entry) in (first..).zip(&request.entries) {
        if entry.log_id.index != next {
            return Err(Malformed(format!("entry {} instead of {next}", entry.log_id.index)));
        }
    }
    Ok(request)
}

/// Leaves out the hint of a conflict: the leader finds the last common entry by a binary search.
pub(super) fn append_response(result: &AppendResult<Config>) -> proto::AppendResponse {
    use proto::append_response::Result as R;
    let result = match result {
        Ok(id) => R::Accepted(proto::AppendAccepted {
            matching: id.map(log_id),
        }),
        Err(AppendError::Conflict { log_id: id, hint: _ }) => R::Conflict(log_id(*id)),
        Err(AppendError::HigherVote(v)) => R::HigherVote(vote(*v)),
    };
    proto::AppendResponse { result: Some(result) }
}

pub(super) fn read_append_response(response: &proto::AppendResponse) -> Decoded<AppendResult<Config>> {
    use proto::append_response::Result as R;
    Ok(match response.result.ok_or_else(|| Malformed::lacks("the result"))? {
        R::Accepted(accepted) => Ok(accepted.matching.map(read_log_id)),
        R::Conflict(id) => Err(AppendError::Conflict {
            log_id: read_log_id(id),
            hint: None,
        }),
        R::HigherVote(v) => Err(AppendError::HigherVote(read_vote(v))),
    })
}

pub(super) fn snapshot_header(group: GroupId, to: NodeId, leader: &Vote, meta: &SnapshotMeta) -> proto::SnapshotHeader {
    proto::SnapshotHeader {
        group_id: group,
        vote: Some(vote(*leader)),
        applied: Some(applied(meta)),
        to,
    }
}

pub(super) fn read_snapshot_header(header: &proto::SnapshotHeader) -> Decoded<(Vote, SnapshotMeta)> {
    let applied = header
        .applied
        .as_ref()
        .ok_or_else(|| Malformed::lacks("what the snapshot covers"))?;
    Ok((need_leaders_vote(header.vote)?, read_applied(applied)?))
}

pub(super) fn snapshot_response(vote_now: &Vote) -> proto::InstallSnapshotResponse {
    proto::InstallSnapshotResponse {
        vote: Some(vote(*vote_now)),
    }
}

pub(super) fn read_snapshot_response(response: &proto::InstallSnapshotResponse) -> Decoded<Vote> {
    need_vote(response.vote)
}

pub(super) fn transfer_request(
    group: GroupId,
    request: &TransferLeaderRequest<Config>,
) -> proto::TransferLeaderRequest {
    proto::TransferLeaderRequest {
        group_id: group,
        from: Some(vote(*request.from_leader())),
        to: *request.to_node_id(),
        last_log_id: request.last_log_id().copied().map(log_id),
    }
}

pub(super) fn read_transfer_request(request: &proto::TransferLeaderRequest) -> Decoded<TransferLeaderRequest<Config>> {
    let from = need_vote(request.from)?;
    Ok(TransferLeaderRequest::new(
        from,
        request.to,
        request.last_log_id.map(read_log_id),
    ))
}

pub(super) fn transfer_response(response: &TransferLeaderResponse<Config>) -> proto::TransferLeaderResponse {
    use proto::transfer_leader_response::Refusal;
    let refusal = match response {
        Ok(()) => None,
        Err(TransferLeaderError::VoteChanged { expected, actual }) => {
            let (expected, actual) = (Some(vote(*expected)), Some(vote(*actual)));
            Some(Refusal::VoteChanged(proto::TransferVoteChanged { expected, actual }))
        }
        Err(TransferLeaderError::LogNotFlushed { expected, actual }) => {
            let (expected, actual) = (expected.map(log_id), actual.map(log_id));
            Some(Refusal::LogNotFlushed(proto::TransferLogNotFlushed {
                expected,
                actual,
            }))
        }
    };
    proto::TransferLeaderResponse { refusal }
}

pub(super) fn read_transfer_response(
    response: &proto::TransferLeaderResponse,
) -> Decoded<TransferLeaderResponse<Config>> {
    use proto::transfer_leader_response::Refusal;
    Ok(match response.refusal {
        None => Ok(()),
        Some(Refusal::VoteChanged(r)) => Err(TransferLeaderError::VoteChanged {
            expected: need_vote(r.expected)?,
            actual: need_vote(r.actual)?,
        }),
        Some(Refusal::LogNotFlushed(r)) => Err(TransferLeaderError::LogNotFlushed {
            expected: r.expected.map(read_log_id),
            actual: r.actual.map(read_log_id),
        }),
    })
}

#[cfg(test)]
mod tests;
