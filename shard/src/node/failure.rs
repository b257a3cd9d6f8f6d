//! Detects storage failures and data corruption.
//!
//! A damaged replica of one shard group is rebuilt from its leader by [`crate::cluster::reconcile`]. A damaged store
//! stops the process, and the next start tries to recover (see [`super::rejoin`]).

use std::path::Path;
use std::time::Duration;

use omma_common::ids::{GroupId, METADATA_GROUP};
use omma_engine::StateError;
use omma_raft::group::{Damage, GroupError, Replica};
use omma_raft::store::{Store, StoreError};
use omma_server::threads::blocking;

use super::{Node, rejoin};
use crate::error::NodeError;
use crate::replicas::Storage;

/// How often the node checks its stores and replicas for failures.
const FAILURE_CHECK_INTERVAL: Duration = Duration::from_millis(500);

impl Node {
    /// Returns whether `group` has no replica on any other node.
    fn is_only_copy(&self, group: GroupId) -> bool {
        let metadata = self.cluster.metadata.current();
        metadata
            .groups
            .iter()
            .find(|entry| entry.group_id == group)
            .is_some_and(|entry| entry.replicas == [self.cluster.node_id])
    }

    /// Records damage that a read has found, so that the replica is rebuilt from another replica. Returns whether the
    /// group has another replica. If it has none, nothing is recorded.
    ///
    /// This covers only damage to one replica. The key-value store that all replicas share records its own damage.
    pub(crate) fn record_read_damage(&self, group: GroupId, error: &StateError) -> bool {
        let has_other_replicas = !self.is_only_copy(group);
        if has_other_replicas && matches!(error, StateError::Damaged(_)) {
            self.replicas
                .storage
                .raft_groups
                .record_damage(group, error.to_string());
        }
        has_other_replicas
    }

    /// Waits for a failure of a store or a replica that requires the process to exit. A failed store can only be
    /// reopened by a new process. A failed replica does no more work, but would still count as a member of its group if
    /// the process kept running.
    pub(crate) async fn wait_for_failure(&self) -> NodeError {
        let data_dir = &self.config.flags.data_dir;
        loop {
            if matches!(self.replicas.storage.store.fatal_error(), Some(StoreError::Io { .. })) {
                // `store_error` below will read the whole store to look for damage. Let other nodes lead meanwhile.
                self.replicas.transfer_leadership().await;
            }
            if let Some(error) = store_error(&self.replicas.storage.store)
                .await
                .or_else(|| self.replicas.storage.raft_groups.log_fatal_error())
            {
                return match error {
                    StoreError::Damaged { .. } => damaged_node_error(data_dir, error.to_string()).await,
                    other => other.into(),
                };
            }

            let damaged_groups = self.replicas.storage.raft_groups.damaged_groups();
            for (group, damage) in &damaged_groups {
                // These replicas cannot be rebuilt while the node runs. In particular, a replica that has lost its
                // persisted Raft vote could vote twice in one term, so its node needs a new ID.
                if *group == METADATA_GROUP || damage.vote_lost || self.is_only_copy(*group) {
                    return damaged_node_error(data_dir, damage.reason.clone()).await;
                }
            }

            // The list of replicas is a temporary, so that it is not held during the sleep below. Otherwise this task
            // would often drop the last reference to a removed replica, which blocks until the replica's index
            // maintenance thread ends.
            let failure = self
                .replicas
                .raft_replicas()
                .iter()
                .filter(|replica| !damaged_groups.contains_key(&replica.group()))
                .find_map(Replica::failure);
            if let Some(failure) = failure {
                return NodeError::Failed(failure);
            }
            tokio::time::sleep(FAILURE_CHECK_INTERVAL).await;
        }
    }
}

/// Returns the fatal error of `store`, if it has one.
///
/// After an I/O error, the whole store is verified. One of its background threads may have hit damaged data, in which
/// case every restart would fail in the same way.
async fn store_error(store: &Store) -> Option<StoreError> {
    let error = store.fatal_error()?;
    if !matches!(error, StoreError::Io { .. }) {
        return Some(error);
    }

    tracing::warn!(%error, "the store has closed after an error; checking it for damage");
    let store = store.clone();
    match blocking(move || store.verify()).await {
        Err(damage @ StoreError::Damaged { .. }) => Some(damage),
        _ => Some(error),
    }
}

/// Returns the error for a metadata replica that failed to start. If the cause is damage, also writes the marker file
/// that makes the next start rejoin the cluster as a new node. Without the marker, every start would fail here.
pub(super) async fn startup_error(data_dir: &Path, storage: &Storage, error: GroupError) -> NodeError {
    let fatal_error = store_error(&storage.store)
        .await
        .or_else(|| storage.raft_groups.log_fatal_error());
    let recorded_damage = storage.raft_groups.damaged_groups().remove(&METADATA_GROUP);
    let error = NodeError::Group(error);
    match damage_found_at_start(&error, fatal_error, recorded_damage) {
        Some(reason) => damaged_node_error(data_dir, reason).await,
        None => error,
    }
}

/// Looks for evidence of damage in a failed start. `error` alone is not enough, because openraft hides the cause.
fn damage_found_at_start(
    error: &NodeError,
    fatal_error: Option<StoreError>,
    recorded_damage: Option<Damage>,
) -> Option<String> {
    let store_damage = || {
        fatal_error
            .filter(|error| matches!(error, StoreError::Damaged { .. }))
            .map(|error| error.to_string())
    };
    error
        .damage_reason()
        .or_else(store_damage)
        .or(recorded_damage.map(|damage| damage.reason))
}

/// Writes the damage marker, so that the next start recovers immediately, and returns the corresponding error.
async fn damaged_node_error(data_dir: &Path, reason: String) -> NodeError {
    let folder = data_dir.to_owned();
    let marker_reason = reason.clone();
    if let Err(error) = blocking(move || rejoin::write_damage_marker(&folder, &marker_reason)).await {
        tracing::error!(%error, "cannot write the damage marker for the next start");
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
    fn startup_recognizes_damage_in_any_error() {
        let fatal = NodeError::Group(GroupError::fatal(METADATA_GROUP, "cannot be read"));
        let path = std::path::PathBuf::from("raft");
        let damaged = StoreError::Damaged {
            path: path.clone(),
            reason: "a flipped bit".into(),
        };
        let explicit_damage_error = NodeError::Group(GroupError::Store(damaged.clone()));
        assert!(
            damage_found_at_start(&explicit_damage_error, None, None)
                .unwrap()
                .contains("a flipped bit")
        );
        assert!(
            damage_found_at_start(&fatal, Some(damaged), None)
                .unwrap()
                .contains("a flipped bit")
        );
        let recorded_damage = Damage {
            reason: "the checksum differs".into(),
            vote_lost: true,
        };
        assert_eq!(
            damage_found_at_start(&fatal, None, Some(recorded_damage)).as_deref(),
            Some("the checksum differs")
        );
        // A full disk, or an error that does not indicate damage, is no reason to discard data.
        assert_eq!(
            damage_found_at_start(&fatal, Some(StoreError::Full { path }), None),
            None
        );
        assert_eq!(damage_found_at_start(&fatal, None, None), None);
    }
}
