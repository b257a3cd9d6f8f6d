//! The snapshots that backups read, page by page, while more entries are applied.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use omma_common::ids::FieldId;
use omma_proto::internal::v1::StoredCollection;
use parking_lot::Mutex;

use crate::group::state_machine::StateError;
use crate::memory::Memory;
use crate::store::{MEMTABLE_BYTES, TableView};

/// A snapshot that is not read for this long is dropped.
const IDLE_TIMEOUT: Duration = Duration::from_secs(120);
/// Most snapshots of one replica at a time. Each keeps the store from reclaiming space.
pub(in crate::images) const MAX_SNAPSHOTS: usize = 8;

/// A collection at one applied index.
pub(in crate::images) struct BackupSnapshot {
    pub(in crate::images) table: TableView,
    pub(in crate::images) collection: Arc<StoredCollection>,
    /// The fields that the backup has, and their names at that time.
    pub(in crate::images) names: BTreeMap<FieldId, String>,
}

struct Open {
    snapshot: Arc<BackupSnapshot>,
    tenant: u64,
    last_used: Instant,
    /// Its last page was read. It only stays in case that answer was lost.
    finished: bool,
}

/// The backup snapshots of a replica, by id.
#[derive(Default)]
pub(in crate::images) struct Backups(Mutex<HashMap<u64, Open>>);

impl Backups {
    /// Drops snapshots that are no longer read.
    pub(in crate::images) fn drop_idle(&self) {
        self.0.lock().retain(|_, open| open.last_used.elapsed() < IDLE_TIMEOUT);
    }

    /// Keeps a snapshot, and returns its id. One tenant gets at most half of the free ones, so that others can get one. Each may keep
    /// a memtable, so a tenant gets only one where `memory` is short.
    pub(in crate::images) fn open(
        &self,
        snapshot: BackupSnapshot,
        tenant: u64,
        memory: &Memory,
    ) -> Result<u64, StateError> {
        let has_memory = memory.has_plenty_for(MAX_SNAPSHOTS * MEMTABLE_BYTES as usize);
        self.drop_idle();
        let mut all = self.0.lock();
        let has_room = |all: &HashMap<u64, Open>| {
            let own = all.values().filter(|other| other.tenant == tenant).count();
            own < MAX_SNAPSHOTS.saturating_sub(all.len()) && (own == 0 || has_memory)
        };
        if !has_room(&all) {
            all.retain(|_, open| !open.finished);
        }
        if !has_room(&all) {
            return Err(StateError::TooManyBackups(MAX_SNAPSHOTS));
        }
        let id = rand::random_range(1..u64::MAX);
        all.insert(
            id,
            Open {
                snapshot: Arc::new(snapshot),
                tenant,
                last_used: Instant::now(),
                finished: false,
            },
        );
        Ok(id)
    }

    /// A snapshot of the collection `uid`, for reading a page.
    pub(in crate::images) fn get(&self, id: u64, uid: u64) -> Result<Arc<BackupSnapshot>, StateError> {
        let mut all = self.0.lock();
        let open = all
            .get_mut(&id)
            .filter(|open| open.snapshot.collection.uid == uid)
            .ok_or(StateError::BackupExpired)?;
        open.last_used = Instant::now();
        Ok(open.snapshot.clone())
    }

    /// The disk space that only the snapshots of the collection `uid` keep in use.
    pub(in crate::images) fn replaced_bytes(&self, uid: u64) -> u64 {
        let all = self.0.lock();
        let own = all.values().filter(|open| open.snapshot.collection.uid == uid);
        own.map(|open| open.snapshot.table.replaced_bytes()).sum()
    }

    /// Drops the snapshots of the collection `uid`.
    pub(in crate::images) fn end(&self, uid: u64) {
        self.0.lock().retain(|_, open| open.snapshot.collection.uid != uid);
    }

    /// Pretends that no snapshot was read for a long time.
    #[cfg(test)]
    pub(in crate::images) fn let_all_expire(&self) {
        self.0
            .lock()
            .values_mut()
            .for_each(|open| open.last_used -= IDLE_TIMEOUT);
    }

    /// Notes that the last page of a snapshot was read.
    pub(in crate::images) fn finish(&self, id: u64) {
        self.0
            .lock()
            .get_mut(&id)
            .into_iter()
            .for_each(|open| open.finished = true);
    }
}
