//! Repairs damage. A damaged copy of one group is rebuilt from the leader's copy. Damaged stores end the process, and the
//! next start decides what to do (see [`super::rejoin`]).

use std::path::Path;
use std::time::Duration;

use omma_common::ids::{GroupId, METADATA_GROUP, NodeId};
use omma_proto::internal::v1::Metadata;

use super::stores::Stores;
use super::{Node, NodeError, blocking, rejoin, replica_safety};
use crate::group::state_machine::StateError;
use crate::group::{Damage, GroupError, Replica, Role};
use crate::metrics::REBUILT;
use crate::store::{Store, StoreError};

/// How often the node checks that all replicas run.
const FAILURE_CHECK_INTERVAL: Duration = Duration::from_millis(500);

impl Node {
    /// Discards damaged copies of groups that other nodes lead, so that they are rebuilt. Must not run while replicas are
    /// being started.
    pub(super) async fn rebuild_damaged(&self, metadata: &Metadata) {
        let damaged = self.host.damaged();
        if damaged.is_empty() {
            return;
        }
        for group in damaged.keys() {
            if let Some(shard) = self
                .local_replica(*group)
                .filter(|s| s.replica.status().role == Role::Leader)
            {
                shard.replica.hand_over_leadership().await;
            }
        }
        let groups_led_elsewhere =
            replica_safety::groups_led_elsewhere(&self.dialer, &metadata.nodes, self.node_id).await;
        for (group, damage) in damaged
            .into_iter()
            .filter(|(group, d)| groups_led_elsewhere.contains(group) && !d.vote_lost)
        {
            if let Err(error) = self.discard_copy(group).await {
                tracing::error!(group, %error, "cannot discard a damaged replica; trying again");
                continue;
            }
            self.host.clear_damage(group);
            REBUILT.inc();
            tracing::error!(
                group,
                damage.reason,
                "the damaged replica is discarded and rebuilt from the leader's"
            );
        }
    }

    /// Whether no other node has a copy of `group`.
    fn is_only_copy(&self, group: GroupId) -> bool {
        let metadata = self.metadata.current();
        metadata
            .groups
            .iter()
            .find(|g| g.group_id == group)
            .is_some_and(|g| g.replicas.len() < 2)
    }

    /// Notes damage that a read found, if other nodes have copies to rebuild this one from. Returns whether they have. The
    /// store itself notes damage of the whole store.
    pub(crate) fn note_read_damage(&self, group: GroupId, error: &StateError) -> bool {
        let others = !self.is_only_copy(group);
        if others && matches!(error, StateError::Damaged { .. }) {
            self.host.record_damage(group, error.to_string());
        }
        others
    }

    /// Those of `nodes` that last reported a nearly full disk.
    pub(crate) fn disk_nearly_full(&self, nodes: &[NodeId]) -> Vec<NodeId> {
        let reported = self.disk_nearly_full.lock();
        nodes
            .iter()
            .copied()
            .filter(|node| *node != self.node_id && reported.get(node) == Some(&true))
            .collect()
    }

    /// Whether another node has lately reported that its memory is nearly full. One that has stopped must not hold up writes.
    pub(crate) fn has_reported_full_memory(&self, node: NodeId) -> bool {
        self.memory_nearly_full
            .lock()
            .get(&node)
            .is_some_and(|at| at.elapsed() < Duration::from_secs(15))
    }

    /// Returns the error that must end this process: only a new one can open failed stores again, and a failed replica still
    /// counts as a member of its group.
    pub(crate) async fn wait_for_failure(&self) -> NodeError {
        let data_dir = &self.config.flags.data_dir;
        loop {
            if matches!(self.store.fatal_error(), Some(StoreError::Io { .. })) {
                // Other nodes lead while the store is read.
                self.hand_over().await;
            }
            if let Some(error) = store_error(&self.store).await.or_else(|| self.host.log_fatal_error()) {
                return match error {
                    StoreError::Damaged { .. } => damaged_node_error(data_dir, error.to_string()).await,
                    other => other.into(),
                };
            }
            let damaged = self.host.damaged();
            for (group, damage) in &damaged {
                if *group == METADATA_GROUP || damage.vote_lost || self.is_only_copy(*group) {
                    return damaged_node_error(data_dir, damage.reason.clone()).await;
                }
            }
            // The replicas are dropped before the wait. Otherwise this task would often hold the last reference to one that
            // was removed, and block until its maintenance thread ends.
            let failure = self
                .replicas()
                .iter()
                .filter(|r| !damaged.contains_key(&r.group()))
                .find_map(Replica::failure);
            if let Some(failure) = failure {
                return NodeError::Failed(failure);
            }
            tokio::time::sleep(FAILURE_CHECK_INTERVAL).await;
        }
    }
}

/// The error that ended the use of `store`, if any. A store that one of its own threads has closed may be damaged: then
/// every start would end like this one. So all of it is read.
async fn store_error(store: &Store) -> Option<StoreError> {
    let error = store.fatal_error()?;
    if !matches!(error, StoreError::Io { .. }) {
        return Some(error);
    }
    tracing::warn!(%error, "reading the whole store, which has closed, to find out whether it is damaged");
    let store = store.clone();
    let found = blocking(move || store.verify()).await.err();
    found
        .filter(|found| matches!(found, StoreError::Damaged { .. }))
        .or(Some(error))
}

/// The error for a metadata replica that did not start. Damage is noted, as if a running replica had found it. Otherwise
/// every start would end here, and the node would never join as a new one.
pub(super) async fn startup_error(data_dir: &Path, stores: &Stores, error: GroupError) -> NodeError {
    let fatal_error = store_error(&stores.store)
        .await
        .or_else(|| stores.host.log_fatal_error());
    let noted = stores.host.damaged().remove(&METADATA_GROUP);
    let error = NodeError::Group(error);
    match damage_found_at_start(&error, fatal_error, noted) {
        Some(reason) => damaged_node_error(data_dir, reason).await,
        None => error,
    }
}

/// The damage that a start found. Errors that passed through openraft do not tell damage from other causes.
fn damage_found_at_start(error: &NodeError, fatal_error: Option<StoreError>, noted: Option<Damage>) -> Option<String> {
    let of_store = || {
        fatal_error
            .filter(|e| matches!(e, StoreError::Damaged { .. }))
            .map(|e| e.to_string())
    };
    error.damage().or_else(of_store).or(noted.map(|damage| damage.reason))
}

/// Notes the damage for the next start, which might otherwise find it late.
async fn damaged_node_error(data_dir: &Path, reason: String) -> NodeError {
    let folder = data_dir.to_owned();
    let noted = reason.clone();
    if let Err(error) = blocking(move || rejoin::note(&folder, &noted)).await {
        tracing::error!(%error, "the damage could not be noted for the next start");
    }
    NodeError::Damaged {
        folder: data_dir.to_owned(),
        reason,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_start_recognises_damage_in_any_error() {
        let fatal = NodeError::Group(GroupError::fatal(METADATA_GROUP, "cannot be read"));
        let path = std::path::PathBuf::from("raft");
        let damaged = StoreError::Damaged {
            path: path.clone(),
            reason: "a flipped bit".into(),
        };
        let direct = NodeError::Group(GroupError::Store(damaged.clone()));
        assert!(
            damage_found_at_start(&direct, None, None)
                .unwrap()
                .contains("a flipped bit")
        );
        assert!(
            damage_found_at_start(&fatal, Some(damaged), None)
                .unwrap()
                .contains("a flipped bit")
        );
        let noted = Damage {
            reason: "the checksum differs".into(),
            vote_lost: true,
        };
        assert_eq!(
            damage_found_at_start(&fatal, None, Some(noted)).as_deref(),
            Some("the checksum differs")
        );
        // A full disk, or an error that does not mention damage, is no reason to give up data.
        assert_eq!(
            damage_found_at_start(&fatal, Some(StoreError::Full { path }), None),
            None
        );
        assert_eq!(damage_found_at_start(&fatal, None, None), None);
    }
}
