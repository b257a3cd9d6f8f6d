//! Tracks which of this node's replicas have a damaged Raft log or state machine, so that the node can repair them.

use std::collections::BTreeMap;
use std::sync::Arc;

use omma_common::ids::GroupId;
use parking_lot::Mutex;

/// Data corruption in a replica's Raft log or state machine.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{reason}")]
pub struct Damage {
    /// A description of what is damaged, and where.
    pub reason: String,
    /// Whether the replica's persisted vote is lost. If so, the node must rejoin the cluster under a new ID, because it
    /// could otherwise vote twice in the same term.
    pub vote_lost: bool,
}

/// The first damage that was detected in each group. Clones refer to the same registry.
#[derive(Debug, Clone, Default)]
pub(crate) struct DamageRegistry(pub(crate) Arc<Mutex<BTreeMap<GroupId, Damage>>>);

impl DamageRegistry {
    /// Records and logs `damage`, unless `group` is already known to be damaged.
    pub(crate) fn record(&self, group: GroupId, damage: Damage) {
        self.0.lock().entry(group).or_insert_with(|| {
            tracing::error!(group, damage.reason, "a replica on this node is damaged");
            damage
        });
    }
}
