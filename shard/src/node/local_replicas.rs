//! Which shard groups have data on this node's disk, and how the node removes copies that it should not have.
//!
//! A copy is removed if the cluster map does not place it here and the group's leader reports that this node is no member.
//! The node removes the log first, except for the vote and the last entry's id, and then the state. If the process dies in
//! between, the next start removes the rest.

use std::any::Any;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use omma_common::fair::ClientSemaphores;
use omma_common::ids::{GroupId, NodeId};
use omma_proto::internal::v1::{Metadata, ObservedReplica};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::placement::AWAY_AFTER;
use super::{LocalReplica, Node, NodeError, blocking};
use crate::accounts::write_cost;
use crate::format::{damaged, open, with_checksum};
use crate::group::GroupError;
use crate::group::state_machine::StateError;
use crate::images::ImageState;
use crate::metadata::is_placed_on;
use crate::store::{Store, Table};

const TABLE: &str = "held";
/// Time limit for running searches of a copy that is to be removed. After that, the removal is tried again later.
const SEARCHES_TIMEOUT: Duration = Duration::from_secs(2);

/// The state of one group's copy, and the byte that stands for it in the store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum CopyState {
    InUse = 1,
    /// The copy must be removed before the group can be opened again.
    Removing = 2,
}

/// The groups with data on this node, as a durable list.
pub(crate) struct LocalReplicas {
    table: Table,
    store: Store,
    copies: Mutex<BTreeMap<GroupId, CopyState>>,
    /// Stopped copies that searches or their maintenance may still use.
    stopped_copies: Mutex<BTreeMap<GroupId, Weak<dyn Any + Send + Sync>>>,
}

impl LocalReplicas {
    pub(super) fn open(store: &Store) -> Result<Self, StateError> {
        let table = store.table(TABLE)?;
        let mut copies = BTreeMap::new();
        for entry in table.prefix(b"") {
            let (key, value) = entry?;
            let key = key
                .as_ref()
                .try_into()
                .map_err(|_| damaged("list of groups", "a key is not a group id"))?;
            let group = GroupId::from_be_bytes(key);
            let removing = open("held group", &value)? == [CopyState::Removing as u8];
            copies.insert(
                group,
                if removing {
                    CopyState::Removing
                } else {
                    CopyState::InUse
                },
            );
        }
        Ok(Self {
            table,
            store: store.clone(),
            copies: Mutex::new(copies),
            stopped_copies: Mutex::default(),
        })
    }

    /// All groups with data on this node.
    pub(crate) fn groups(&self) -> Vec<GroupId> {
        self.copies.lock().keys().copied().collect()
    }

    fn is_being_removed(&self, group: GroupId) -> bool {
        self.copies.lock().get(&group) == Some(&CopyState::Removing)
    }

    /// Stores the state of a copy; `None` removes it from the list. Blocks.
    fn write(&self, group: GroupId, copy: Option<CopyState>) -> Result<(), StateError> {
        if self.copies.lock().get(&group).copied() == copy {
            return Ok(());
        }
        match copy {
            Some(copy) => self.table.insert(group.to_be_bytes(), with_checksum(&[copy as u8]))?,
            None => self.table.remove(group.to_be_bytes())?,
        }
        self.store.flush()?;
        match copy {
            Some(copy) => self.copies.lock().insert(group, copy),
            None => self.copies.lock().remove(&group),
        };
        Ok(())
    }
}

impl Node {
    /// Opens this node's replica of a shard group, unless it is open. First removes what is left of an earlier copy.
    pub(super) async fn start_shard(&self, group: GroupId) -> Result<LocalReplica, NodeError> {
        if let Some(shard) = self.local_replica(group) {
            return Ok(shard);
        }
        let free = match self.local_replicas.is_being_removed(group) {
            true => self.remove_copy(group).await?,
            false => self.wait_until_unused(group).await,
        };
        if !free {
            return Err(GroupError::unavailable(group, "an earlier copy is still in use").into());
        }
        self.list_copy(group, Some(CopyState::InUse)).await?;
        let store = self.store.clone();
        let config = self.config.images.clone();
        let preloaded = self.preloads.take(group).await;
        let state = blocking(move || ImageState::open_with(store, group, &config, preloaded)).await?;
        let replica = self.host.start(group, Arc::new(state.clone())).await?;
        let write_budgets = Arc::new(ClientSemaphores::new(write_cost::BUDGET));
        let measurements = Arc::new(ClientSemaphores::new(1));
        let shard = LocalReplica {
            replica,
            state,
            accounts: self.accounts.clone(),
            write_budgets,
            measurements,
        };
        self.shards.write().insert(group, shard.clone());
        Ok(shard)
    }

    /// Removes every copy that the cluster map does not place here and whose group does not count this node as a member.
    /// A copy that cannot be removed yet is tried again next time.
    pub(super) async fn remove_unneeded_copies(&self, metadata: &Metadata) {
        for group in self.local_replicas.groups() {
            let placed = metadata.groups.iter().find(|g| g.group_id == group);
            // A retired group needs no copies, whatever its members were.
            let retired = placed.is_none() && metadata.retired_group_ids.contains(&group);
            if retired {
                self.stop_shard(group).await;
            } else if placed.is_none_or(|g| is_placed_on(g, self.node_id)) {
                continue;
            }
            let replicas = placed.map_or(&[][..], |g| &g.replicas);
            if !retired && !self.local_replicas.is_being_removed(group) {
                if !self.has_left_group(metadata, group, replicas).await {
                    continue;
                }
                self.stop_shard(group).await;
                // Checked again, because the group may have added this node before the replica was stopped.
                if !self.has_left_group(metadata, group, replicas).await {
                    continue;
                }
            }
            match self.remove_copy(group).await {
                Ok(true) => tracing::info!(group, retired, "removed this node's copy"),
                Ok(false) => {}
                Err(error) => tracing::error!(group, %error, "a copy that is not needed any more was not removed"),
            }
        }
    }

    /// Whether the group's leader reports that this node is no member.
    async fn has_left_group(&self, metadata: &Metadata, group: GroupId, replicas: &[NodeId]) -> bool {
        let members = metadata
            .nodes
            .iter()
            .filter(|n| replicas.contains(&n.node_id))
            .collect();
        let reports = self.observe_nodes(members, AWAY_AFTER).await;
        let mut seen = reports.values().flat_map(|report| &report.replicas);
        seen.find(|r| r.group_id == group && r.leads)
            .is_some_and(|leader| is_no_member(leader, self.node_id))
    }

    /// Discards a copy. The replica stops, and starts again once its stored data are removed.
    pub(super) async fn discard_copy(&self, group: GroupId) -> Result<(), NodeError> {
        self.list_copy(group, Some(CopyState::Removing)).await?;
        self.stop_shard(group).await;
        Ok(())
    }

    async fn stop_shard(&self, group: GroupId) {
        let shard = self.shards.write().remove(&group);
        self.host.stop(group).await;
        if let Some(shard) = shard {
            self.local_replicas
                .stopped_copies
                .lock()
                .insert(group, shard.state.downgrade());
            // Joins its maintenance thread, which may be building a graph. Until then, the copy counts as used.
            tokio::task::spawn_blocking(move || drop(shard));
        }
    }

    /// Waits until nothing uses a stopped copy. Returns false after [`SEARCHES_TIMEOUT`].
    async fn wait_until_unused(&self, group: GroupId) -> bool {
        let used = || {
            self.local_replicas
                .stopped_copies
                .lock()
                .get(&group)
                .is_some_and(|s| s.strong_count() > 0)
        };
        let until = Instant::now() + SEARCHES_TIMEOUT;
        while used() {
            if Instant::now() > until {
                return false;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        self.local_replicas.stopped_copies.lock().remove(&group);
        true
    }

    /// Removes what is stored of a group; returns whether nothing is left. The replica must be stopped.
    async fn remove_copy(&self, group: GroupId) -> Result<bool, NodeError> {
        self.list_copy(group, Some(CopyState::Removing)).await?;
        self.host.erase(group).await?;
        if !self.wait_until_unused(group).await {
            return Ok(false);
        }
        drop(self.preloads.take(group).await);
        let store = self.store.clone();
        blocking(move || ImageState::remove(&store, group)).await?;
        self.list_copy(group, None).await?;
        Ok(true)
    }

    async fn list_copy(&self, group: GroupId, copy: Option<CopyState>) -> Result<(), NodeError> {
        let local_replicas = self.local_replicas.clone();
        Ok(blocking(move || local_replicas.write(group, copy)).await?)
    }
}

/// Whether `node` is certainly no member.
fn is_no_member(leader: &ObservedReplica, node: NodeId) -> bool {
    leader.members_committed
        && !leader.joint
        && !leader.voter_ids.contains(&node)
        && !leader.learner_ids.contains(&node)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_list_of_copies_survives_a_restart() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(dir.path(), 16 << 20).unwrap();
        let local_replicas = LocalReplicas::open(&store).unwrap();
        local_replicas.write(1, Some(CopyState::InUse)).unwrap();
        local_replicas.write(2, Some(CopyState::InUse)).unwrap();
        local_replicas.write(2, Some(CopyState::Removing)).unwrap();
        local_replicas.write(3, Some(CopyState::InUse)).unwrap();
        local_replicas.write(3, None).unwrap();
        let again = LocalReplicas::open(&store).unwrap();
        assert_eq!(again.groups(), [1, 2]);
        assert!(again.is_being_removed(2) && !again.is_being_removed(1));
    }

    #[test]
    fn only_committed_members_count() {
        let members = |voter_ids: &[u64], learner_ids: &[u64]| ObservedReplica {
            members_committed: true,
            voter_ids: voter_ids.to_vec(),
            learner_ids: learner_ids.to_vec(),
            ..ObservedReplica::default()
        };
        assert!(is_no_member(&members(&[1, 2], &[3]), 4));
        assert!(!is_no_member(&members(&[1, 2], &[3]), 3) && !is_no_member(&members(&[1, 2], &[3]), 1));
        assert!(!is_no_member(
            &ObservedReplica {
                members_committed: false,
                ..members(&[1], &[])
            },
            4
        ));
        assert!(!is_no_member(
            &ObservedReplica {
                joint: true,
                ..members(&[1], &[])
            },
            4
        ));
    }
}
