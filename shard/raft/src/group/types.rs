//! openraft's type configuration, and aliases for its generic types. To Raft, commands and their results are opaque
//! bytes.

use std::fmt;

use bytes::Bytes;
use omma_common::ids::NodeId;
use openraft::impls::leader_id_adv;
use openraft::{BasicNode, alias};

use super::proposal_trace::ProposalTrace;

/// A command for the state machine. Cloning it does not copy the bytes.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Command {
    pub(super) bytes: Bytes,
    /// Set only on the node that proposed the command. It is neither replicated nor stored.
    pub(super) trace: ProposalTrace,
}

impl Command {
    /// Creates a command without a trace, such as one that was read from the network or the log.
    pub(super) fn untraced(bytes: Bytes) -> Self {
        Self {
            bytes,
            trace: ProposalTrace::default(),
        }
    }
}

/// Prints only the size, because commands contain embeddings.
impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.bytes.len())
    }
}

impl fmt::Debug for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

openraft::declare_raft_types!(
    /// The openraft type configuration that all groups use.
    pub(super) TypeConfig: D = Command, R = Bytes, NodeId = NodeId, Node = BasicNode,
);

/// A term, and the node that leads or campaigns in it.
pub(super) type LeaderId = leader_id_adv::LeaderId<u64, NodeId>;
pub(super) type Vote = openraft::Vote<LeaderId>;
pub(super) type LogId = alias::LogIdOf<TypeConfig>;
pub(super) type Instant = alias::InstantOf<TypeConfig>;
pub(super) type Entry = alias::EntryOf<TypeConfig>;
pub(super) type Membership = openraft::Membership<NodeId, BasicNode>;
pub(super) type StoredMembership = alias::StoredMembershipOf<TypeConfig>;
pub(super) type SnapshotMeta = alias::SnapshotMetaOf<TypeConfig>;
pub(super) type Snapshot = alias::SnapshotOf<TypeConfig, super::snapshot::SnapshotData>;
pub(super) type RpcError = openraft::errors::RPCError<TypeConfig>;
pub(super) type Raft = openraft::Raft<TypeConfig, super::state_machine_adapter::StateMachineAdapter>;
