//! openraft's type configuration for all groups. Commands and outcomes are opaque bytes.

use std::fmt;

use bytes::Bytes;
use omma_common::ids::NodeId;
use openraft::impls::leader_id_adv::LeaderId;
use openraft::{BasicNode, alias};

use super::proposal_trace::ProposalTrace;

/// An application's command, with its trace on the node that proposed it. Clones share the bytes.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Command(pub(super) Bytes, pub(super) ProposalTrace);

// The bytes are never printed: commands contain embeddings.
impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.0.len())
    }
}

impl fmt::Debug for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

openraft::declare_raft_types!(
    /// The types of all groups.
    pub(super) Config: D = Command, R = Bytes, NodeId = NodeId, Node = BasicNode,
);

pub(super) type Leader = LeaderId<u64, NodeId>;
pub(super) type Vote = openraft::Vote<Leader>;
pub(super) type LogId = alias::LogIdOf<Config>;
pub(super) type Instant = alias::InstantOf<Config>;
pub(super) type Entry = alias::EntryOf<Config>;
pub(super) type Membership = openraft::Membership<NodeId, BasicNode>;
pub(super) type StoredMembership = alias::StoredMembershipOf<Config>;
pub(super) type SnapshotMeta = alias::SnapshotMetaOf<Config>;
pub(super) type Snapshot = alias::SnapshotOf<Config, super::state_machine::SnapshotChunks>;
pub(super) type RpcError = openraft::errors::RPCError<Config>;
pub(super) type Raft = openraft::Raft<Config, super::state_machine_adapter::StateMachineAdapter>;
