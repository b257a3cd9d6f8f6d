//! Damage that was found in the logs and states of this node's groups.

use std::collections::BTreeMap;
use std::sync::Arc;

use omma_common::ids::GroupId;
use parking_lot::Mutex;

/// Damage in a group's log or state.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{reason}")]
pub struct Damage {
    /// What is damaged, and where.
    pub reason: String,
    /// Whether the vote is lost. Then this node must rejoin under a new id, because it might vote twice.
    pub vote_lost: bool,
}

/// The first damage of each group. Clones share it.
#[derive(Debug, Clone, Default)]
pub(crate) struct DamageRegistry(pub(crate) Arc<Mutex<BTreeMap<GroupId, Damage>>>);

impl DamageRegistry {
    pub(crate) fn note(&self, group: GroupId, damage: Damage) {
        self.0.lock().entry(group).or_insert_with(|| {
            tracing::error!(group, damage.reason, "a replica of this node is damaged");
            damage
        });
    }
}
