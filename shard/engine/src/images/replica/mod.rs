//! The data of one replica: its table in the node's key-value store, and the in-memory indexes of each collection.
//!
//! A *generation* is one complete copy of that data. Installing a Raft snapshot builds a new generation next to the
//! current one, and then switches to it atomically. Reads continue during the installation, and a crash never leaves a
//! mix of the two generations.

pub(super) mod backups;
pub(super) mod collections;
pub(super) mod data;
pub mod digest_history;
pub(super) mod generations;
mod open;
pub(super) mod preload;
pub(super) mod published;
mod recent_events;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use omma_common::ids::GroupId;
use omma_raft::store::{Store, Table};
use parking_lot::{Mutex, RwLock};

use self::backups::Backups;
use self::data::ReplicaData;
use self::generations::{
    current_generation, remove_generation, remove_other_generations, state_table, switch_generation,
};
use self::preload::PreloadedIndexes;
use super::IndexingConfig;
use super::indexes::collection::Indexes;
use crate::error::StateError;

/// How long installing a snapshot waits for the readers of the previous generation to finish.
const OLD_READERS_TIMEOUT: Duration = Duration::from_secs(60);
const OLD_READERS_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// A replica: the data of its current generation, and the state that is kept across generations.
pub(super) struct Replica {
    pub(super) group: GroupId,
    pub(super) store: Store,
    data: RwLock<Arc<ReplicaData>>,
    /// When this process last wrote a checkpoint (an on-disk copy of the in-memory indexes), if it has written one.
    pub(super) last_checkpoint_time: Mutex<Option<Instant>>,
    /// Number of records received so far from the snapshot that is being installed; 0 if there is none.
    pub(super) snapshot_records_received: AtomicU64,
    pub(super) backups: Backups,
}

impl Replica {
    /// Opens the state of `group` in `store`, or creates an empty one.
    pub(super) fn open(
        store: Store,
        group: GroupId,
        config: &IndexingConfig,
        preloaded: PreloadedIndexes,
    ) -> Result<Self, StateError> {
        let generation = current_generation(&store, group)?;
        remove_other_generations(&store, group, generation)?;
        let data = ReplicaData::open(&store, group, generation, config, preloaded)?;

        Ok(Self {
            group,
            store,
            data: RwLock::new(Arc::new(data)),
            last_checkpoint_time: Mutex::default(),
            snapshot_records_received: AtomicU64::new(0),
            backups: Backups::default(),
        })
    }

    /// The data of the current generation. The generation stays on disk for as long as the reference is held.
    pub(super) fn data(&self) -> Arc<ReplicaData> {
        self.data.read().clone()
    }

    /// Builds the next generation and switches to it. Reads use the old generation until the switch.
    ///
    /// `fill_table` writes the new table, and reports the number of records written so far in its second argument. It
    /// returns indexes that take the place of checkpoints.
    pub(super) fn install_generation(
        &self,
        fill_table: impl FnOnce(&Table, &AtomicU64) -> Result<Vec<Indexes>, StateError>,
    ) -> Result<(), StateError> {
        let Self { group, store, data, .. } = self;
        let config = self.data().config.clone();
        let generation = self.data().generation + 1;

        // An interrupted installation may have left partial data under the same generation number.
        remove_generation(store, *group, generation)?;
        self.snapshot_records_received.store(0, Ordering::Relaxed);
        let fill_result = fill_table(
            &state_table(store, *group, generation)?,
            &self.snapshot_records_received,
        );
        self.snapshot_records_received.store(0, Ordering::Relaxed);
        if fill_result.is_err()
            && let Err(error) = remove_generation(store, *group, generation)
        {
            tracing::warn!(%error, "cannot remove the files of a failed snapshot installation");
        }
        let with_key = |indexes: Indexes| ((generation, indexes.uid), indexes);
        let preloaded = fill_result?.into_iter().map(with_key).collect();

        switch_generation(store, *group, generation)?;
        let new_data = ReplicaData::open(store, *group, generation, &config, preloaded)?;
        let old_data = std::mem::replace(&mut *data.write(), Arc::new(new_data));

        // Wait for the readers of the old generation. If one takes too long, the next restart removes the generation.
        let deadline = Instant::now() + OLD_READERS_TIMEOUT;
        while Arc::strong_count(&old_data) > 1 && Instant::now() < deadline {
            std::thread::sleep(OLD_READERS_POLL_INTERVAL);
        }
        if Arc::strong_count(&old_data) == 1 {
            remove_generation(store, *group, old_data.generation)?;
        }
        Ok(())
    }
}
