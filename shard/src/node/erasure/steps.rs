//! The steps of one erasure. Each can be repeated, so an erasure that fails or is interrupted by a crash starts over.
//!
//! A step that replaces files ends only when the old files are gone from the disk.

use std::time::Duration;

use futures::future::try_join_all;
use omma_common::deadline::Deadline;
use omma_common::ids::{GroupId, METADATA_GROUP};
use omma_engine::images::{CompactionPermit, PreparedErasure};
use omma_proto_internal::v1::SlotMove;
use omma_raft::LogIndex;
use omma_raft::group::error::group_name;
use omma_raft::group::{Barrier, GroupError, Replica};
use omma_raft::store::JOURNAL_BYTES;
use omma_server::threads::{blocking, detached};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::cluster::Cluster;
use crate::node::rejoin;

/// How long a step waits for the rest of the cluster, or for a backup.
const WAIT_TIMEOUT: Duration = Duration::from_secs(3600);
/// The pause between two checks of a condition doubles from the first to the second of these.
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(20);
const MAX_POLL_INTERVAL: Duration = Duration::from_secs(2);
/// How long one attempt to catch up with a leader may take.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a leader keeps log entries for a follower that is catching up. After that, the follower needs a snapshot.
const SLOW_FOLLOWER_TIMEOUT: Duration = Duration::from_secs(600);
const THREAD_NAME: &str = "erasure";

/// The reason why an erasure has failed. It is only shown to the operator.
pub(super) type Failure = Box<dyn std::error::Error + Send + Sync>;

/// One erasure on this node.
pub(super) struct Erasure<'a> {
    pub(super) cluster: &'a Cluster,
    /// Receives a description of each step.
    pub(super) activity: &'a Mutex<String>,
}

impl Erasure<'_> {
    /// Erases everything whose deletion the cluster has acknowledged so far. Returns the ID of the latest request for
    /// an erasure that this satisfies.
    pub(super) async fn run(&self) -> Result<u64, Failure> {
        let storage = &self.cluster.replicas.storage;

        self.catch_up(METADATA_GROUP).await?;
        let metadata = self.cluster.metadata.current();
        self.wait_for_slot_moves(&metadata.slot_moves).await?;
        self.wait_for_new_replicas().await?;
        for group in storage.inventory.groups() {
            self.catch_up(group).await?;
        }

        let disk_space = self.cluster.config.disk_space.clone();
        blocking(move || disk_space.check_room_for_optional_file(JOURNAL_BYTES)).await?;
        let prepared_erasures = self.prepare_replicas().await?;

        // The preparation has removed keys, which contain image IDs, so it must come before this.
        self.report("replacing the journal");
        let store = storage.store.clone();
        detached(THREAD_NAME, move || store.replace_journal()).await??;
        self.replace_logs().await?;

        for (group, prepared) in prepared_erasures {
            self.rewrite_replica(group, prepared).await?;
        }
        self.rewrite_metadata().await?;
        self.remove_discarded_data().await?;
        Ok(metadata.last_erasure_id)
    }

    fn report(&self, activity: impl Into<String>) {
        *self.activity.lock() = activity.into();
    }

    /// Reports `activity`, and calls `attempt` until it returns a value.
    async fn wait_for<T, F>(&self, activity: &str, mut attempt: impl FnMut() -> F) -> Result<T, Failure>
    where
        F: Future<Output = Result<Option<T>, Failure>>,
    {
        self.report(activity);
        let started = Instant::now();
        let mut pause = MIN_POLL_INTERVAL;
        loop {
            if let Some(value) = attempt().await? {
                return Ok(value);
            }
            if started.elapsed() > WAIT_TIMEOUT {
                return Err(format!("timed out while {activity}").into());
            }
            tokio::time::sleep(pause).await;
            pause = MAX_POLL_INTERVAL.min(2 * pause);
        }
    }

    /// Like [`Self::wait_for`], for a condition that performs blocking I/O.
    async fn wait_until<E: Into<Failure> + Send + 'static>(
        &self,
        activity: &str,
        condition: impl Fn() -> Result<bool, E> + Clone + Send + 'static,
    ) -> Result<(), Failure> {
        let attempt = move || {
            let condition = condition.clone();
            async move { Ok(blocking(condition).await.map_err(Into::into)?.then_some(())) }
        };
        self.wait_for(activity, attempt).await
    }

    fn replica(&self, group: GroupId) -> Result<Replica, GroupError> {
        let raft_groups = &self.cluster.replicas.storage.raft_groups;
        raft_groups.get(group).ok_or_else(|| GroupError::stopped(group))
    }

    /// Waits until the replica of `group` has applied every acknowledged write, or has been removed from this node.
    async fn catch_up(&self, group: GroupId) -> Result<(), Failure> {
        let inventory = &self.cluster.replicas.storage.inventory;
        let attempt = || async move {
            let is_removed = group != METADATA_GROUP && !inventory.groups().contains(&group);
            Ok((is_removed || self.try_catch_up(group).await.is_some()).then_some(()))
        };
        let activity = format!("catching up with the leader of {}", group_name(group));
        self.wait_for(&activity, attempt).await
    }

    /// Returns the applied index, or `None` if the replica is not running, has no leader, or is far behind.
    async fn try_catch_up(&self, group: GroupId) -> Option<LogIndex> {
        let replica = self.replica(group).ok()?;
        let deadline = Deadline::after(CATCH_UP_TIMEOUT);
        let read_index = replica.read_index(deadline).await.ok()?;
        replica.read_barrier(Barrier::AtLeast(read_index), deadline).await.ok()
    }

    /// Waits until `moves` have ended. Until then, two groups hold their images, and a deletion reaches only one.
    async fn wait_for_slot_moves(&self, moves: &[SlotMove]) -> Result<(), Failure> {
        let attempt = || async move {
            let metadata = self.cluster.metadata.current();
            let is_running = |old: &SlotMove| metadata.slot_moves.iter().any(|new| new.move_id == old.move_id);
            Ok((!moves.iter().any(is_running)).then_some(()))
        };
        self.wait_for("waiting for slots to move; see `omma cluster moves`", attempt)
            .await
    }

    /// Waits until the node has created the replicas that it should hold. A founding member of a group could otherwise
    /// receive deleted data later, from a leader that has not purged its log yet. Other members start from a snapshot.
    async fn wait_for_new_replicas(&self) -> Result<(), Failure> {
        let attempt = || async move {
            let metadata = self.cluster.metadata.current();
            let stored_groups = self.cluster.replicas.storage.inventory.groups();
            let mut missing_groups = metadata
                .groups
                .iter()
                .filter(|group| !stored_groups.contains(&group.group_id));
            Ok((!missing_groups.any(|group| self.cluster.should_hold(group))).then_some(()))
        };
        self.wait_for("waiting for new replicas to start", attempt).await
    }

    /// Rebuilds the indexes and checkpoints of all replicas. Returns the replicas whose tables must be rewritten.
    async fn prepare_replicas(&self) -> Result<Vec<(GroupId, PreparedErasure)>, Failure> {
        self.report("rebuilding indexes");
        let replicas = &self.cluster.replicas;
        let mut preparations = Vec::new();
        for group in replicas.storage.inventory.groups() {
            let replica = replicas.get(group).ok_or_else(|| GroupError::stopped(group))?;
            preparations.push((group, replica.state.prepare_erasure()));
        }

        let mut prepared_erasures = Vec::new();
        for (group, preparation) in preparations {
            let result = preparation.await.map_err(|_| GroupError::stopped(group))?;
            let prepared = result.map_err(|error| format!("{}: {error}", group_name(group)))?;
            prepared_erasures.extend(prepared.map(|prepared| (group, prepared)));
        }
        Ok(prepared_erasures)
    }

    /// Removes all applied entries from the Raft log's files.
    async fn replace_logs(&self) -> Result<(), Failure> {
        let storage = &self.cluster.replicas.storage;
        let groups = storage.inventory.groups().into_iter().chain([METADATA_GROUP]);
        try_join_all(groups.map(|group| self.purge_log(group))).await?;

        let old_paths = storage.raft_groups.replace_log_files().await?;
        let are_deleted = move || Ok::<_, Failure>(old_paths.iter().all(|path| !path.exists()));
        self.wait_until("deleting old files of the Raft log", are_deleted).await
    }

    async fn purge_log(&self, group: GroupId) -> Result<(), Failure> {
        let raft_groups = &self.cluster.replicas.storage.raft_groups;
        let index = self.replica(group)?.status().applied_index;
        let started = Instant::now();
        let attempt = || async move {
            if started.elapsed() < SLOW_FOLLOWER_TIMEOUT && self.replica(group)?.has_follower_catching_up_to(index) {
                return Ok(None);
            }
            Ok(raft_groups.advance_purge(group, index).await?.then_some(()))
        };
        self.wait_for("purging the Raft log", attempt).await
    }

    async fn rewrite_replica(&self, group: GroupId, prepared: PreparedErasure) -> Result<(), Failure> {
        let name = group_name(group);
        let acquire = || async { Ok(CompactionPermit::try_acquire()) };
        let permit = self.wait_for("waiting for a compaction", acquire).await?;

        self.report(format!("rewriting {name}"));
        let erasure = prepared.clone();
        let result = detached(THREAD_NAME, move || erasure.rewrite_table(permit)).await?;
        let replaced_files = result.map_err(|error| format!("{name}: {error}"))?;

        let activity = format!("waiting for backups and snapshot transfers of {name} to end");
        self.wait_until(&activity, move || prepared.try_complete(&replaced_files))
            .await
    }

    /// Erases earlier versions of the metadata, which hold the filters of finished jobs, for example.
    async fn rewrite_metadata(&self) -> Result<(), Failure> {
        let table = self.cluster.metadata.table().clone();
        let replaced_files = detached(THREAD_NAME, move || table.rewrite()).await??;
        self.wait_until("rewriting the metadata", move || replaced_files.try_delete())
            .await
    }

    /// Removes the files of replicas that were moved away, replaced by a snapshot, or damaged.
    async fn remove_discarded_data(&self) -> Result<(), Failure> {
        let store = self.cluster.replicas.storage.store.clone();
        let are_deleted = move || store.has_files_of_dropped_tables().map(|has_files| !has_files);
        self.wait_until("waiting for reads of a discarded replica to end", are_deleted)
            .await?;

        let data_dir = self.cluster.config.flags.data_dir.clone();
        Ok(blocking(move || rejoin::remove_quarantine_folders(&data_dir, None)).await?)
    }
}
