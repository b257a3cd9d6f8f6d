//! Holds the snapshots that backups read page by page, while the replica continues to apply entries.
//!
//! The *table* is the keyspace of the node's key-value store in which a replica keeps its image records.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use omma_cluster::uid::{CollectionUid, HasUid};
use omma_common::ids::FieldId;
use omma_proto_internal::v1::StoredCollection;
use omma_raft::store::{MEMTABLE_BYTES, TableView};
use parking_lot::Mutex;

use crate::error::StateError;
use crate::memory::MemoryMonitor;

/// A snapshot that is not read for this long is dropped.
const IDLE_TIMEOUT: Duration = Duration::from_secs(120);
/// How long an erasure leaves a finished snapshot to a client that has lost the last response.
const RETRY_TIME: Duration = Duration::from_secs(5);
/// Maximum number of open snapshots for one replica. Each one prevents the store from reclaiming space.
pub(in crate::images) const MAX_SNAPSHOTS: usize = 8;

/// A collection at one applied index.
pub(in crate::images) struct BackupSnapshot {
    pub(in crate::images) table: TableView,
    pub(in crate::images) collection: Arc<StoredCollection>,
    /// The fields in the backup, with their names at the time of the snapshot.
    pub(in crate::images) names: BTreeMap<FieldId, String>,
}

struct OpenSnapshot {
    snapshot: Arc<BackupSnapshot>,
    tenant: u64,
    last_used: Instant,
    /// Whether the last page has been read. The snapshot is then kept only in case that response was lost.
    is_finished: bool,
}

/// The backup snapshots of a replica, by ID.
#[derive(Default)]
pub(in crate::images) struct Backups(Mutex<HashMap<u64, OpenSnapshot>>);

impl Backups {
    /// Drops the snapshots that have not been read for [`IDLE_TIMEOUT`].
    pub(in crate::images) fn drop_idle(&self) {
        self.0.lock().retain(|_, open| open.last_used.elapsed() < IDLE_TIMEOUT);
    }

    /// Drops the snapshots whose backups have finished, unless the request for the last page may still be retried.
    pub(in crate::images) fn drop_finished(&self) {
        let is_in_use = |open: &OpenSnapshot| !open.is_finished || open.last_used.elapsed() < RETRY_TIME;
        self.0.lock().retain(|_, open| is_in_use(open));
    }

    /// Registers a snapshot, and returns its ID.
    ///
    /// A tenant can use up to half of the capacity that other tenants are not using. Each snapshot may pin a memtable,
    /// so a tenant is limited to one snapshot if `memory` is low.
    ///
    /// # Errors
    /// Returns [`StateError::TooManyBackups`] if the tenant has reached its limit, even after finished snapshots are
    /// dropped.
    pub(in crate::images) fn open(
        &self,
        snapshot: BackupSnapshot,
        tenant: u64,
        memory: &MemoryMonitor,
    ) -> Result<u64, StateError> {
        let has_memory = memory.has_ample_room_for(MAX_SNAPSHOTS * MEMTABLE_BYTES as usize);
        self.drop_idle();

        let mut snapshots = self.0.lock();
        let has_room = |snapshots: &HashMap<u64, OpenSnapshot>| {
            let tenant_snapshot_count = snapshots.values().filter(|other| other.tenant == tenant).count();
            // The capacity that other tenants are not using is `tenant_snapshot_count + free_count`. The tenant has
            // less than half of that sum as long as `tenant_snapshot_count < free_count`.
            let free_count = MAX_SNAPSHOTS.saturating_sub(snapshots.len());
            tenant_snapshot_count < free_count && (tenant_snapshot_count == 0 || has_memory)
        };
        if !has_room(&snapshots) {
            snapshots.retain(|_, open| !open.is_finished);
        }
        if !has_room(&snapshots) {
            return Err(StateError::TooManyBackups(MAX_SNAPSHOTS));
        }

        let id = rand::random_range(1..u64::MAX);
        snapshots.insert(
            id,
            OpenSnapshot {
                snapshot: Arc::new(snapshot),
                tenant,
                last_used: Instant::now(),
                is_finished: false,
            },
        );
        Ok(id)
    }

    /// Returns the snapshot `id` of the collection `uid`, and resets its idle timeout.
    pub(in crate::images) fn get(&self, id: u64, uid: CollectionUid) -> Result<Arc<BackupSnapshot>, StateError> {
        let mut snapshots = self.0.lock();
        let open = snapshots
            .get_mut(&id)
            .filter(|open| open.snapshot.collection.uid() == uid)
            .ok_or(StateError::BackupExpired)?;
        open.last_used = Instant::now();
        Ok(open.snapshot.clone())
    }

    /// The disk space in bytes that dropping the snapshots of the collection `uid` would free.
    pub(in crate::images) fn retained_disk_bytes(&self, uid: CollectionUid) -> u64 {
        let snapshots = self.0.lock();
        snapshots
            .values()
            .filter(|open| open.snapshot.collection.uid() == uid)
            .map(|open| open.snapshot.table.retained_disk_bytes())
            .sum()
    }

    /// Drops the snapshots of the collection `uid`.
    pub(in crate::images) fn drop_for_collection(&self, uid: CollectionUid) {
        self.0.lock().retain(|_, open| open.snapshot.collection.uid() != uid);
    }

    /// Makes all snapshots appear idle.
    #[cfg(test)]
    pub(in crate::images) fn expire_all(&self) {
        for open in self.0.lock().values_mut() {
            open.last_used -= IDLE_TIMEOUT;
        }
    }

    /// Records that the last page of a snapshot has been read.
    pub(in crate::images) fn mark_finished(&self, id: u64) {
        if let Some(open) = self.0.lock().get_mut(&id) {
            open.is_finished = true;
        }
    }
}
