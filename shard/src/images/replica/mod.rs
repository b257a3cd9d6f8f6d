//! Everything that a replica has of its images: the table, and the indexes of each collection.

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
use parking_lot::{Mutex, RwLock};

use self::backups::Backups;
use self::data::ReplicaData;
use self::generations::{
    current_generation, remove_generation, remove_other_generations, state_table, switch_generation,
};
use self::preload::Preloaded;
use super::ImagesConfig;
use crate::group::state_machine::StateError;
use crate::store::{Store, Table};

/// A replica's images in the current generation, and what outlasts a generation.
pub(super) struct Inner {
    pub(super) group: GroupId,
    pub(super) store: Store,
    data: RwLock<Arc<ReplicaData>>,
    /// When this process last wrote a checkpoint.
    pub(super) checkpointed: Mutex<Option<Instant>>,
    /// Records received so far of the snapshot that is being installed.
    pub(super) received: AtomicU64,
    pub(super) backups: Backups,
}

impl Inner {
    /// Opens the state of `group` in `store`, or creates an empty one.
    pub(super) fn open(
        store: Store,
        group: GroupId,
        config: &ImagesConfig,
        preloaded: Preloaded,
    ) -> Result<Self, StateError> {
        let generation = current_generation(&store, group)?;
        remove_other_generations(&store, group, generation)?;
        let data = RwLock::new(Arc::new(ReplicaData::open(
            &store, group, generation, config, preloaded,
        )?));
        Ok(Self {
            group,
            store,
            data,
            checkpointed: Mutex::default(),
            received: AtomicU64::new(0),
            backups: Backups::default(),
        })
    }

    pub(super) fn data(&self) -> Arc<ReplicaData> {
        self.data.read().clone()
    }

    /// Lets `fill` write the table of the next generation, and switches to that. Reads use the old one until then.
    pub(super) fn install(
        &self,
        fill: impl FnOnce(&Table, &AtomicU64) -> Result<(), StateError>,
    ) -> Result<(), StateError> {
        let Self {
            group,
            store,
            data,
            received,
            ..
        } = self;
        let (config, generation) = (self.data().config.clone(), self.data().generation + 1);
        remove_generation(store, *group, generation)?;
        received.store(0, Ordering::Relaxed);
        let written = fill(&state_table(store, *group, generation)?, received);
        received.store(0, Ordering::Relaxed);
        written?;
        switch_generation(store, *group, generation)?;
        let installed = ReplicaData::open(store, *group, generation, &config, Preloaded::new())?;
        let old = std::mem::replace(&mut *data.write(), Arc::new(installed));
        // Waits for readers of the old tables. If one takes too long, the next start removes the tables.
        let deadline = Instant::now() + Duration::from_secs(60);
        while Arc::strong_count(&old) > 1 && Instant::now() < deadline {
            std::thread::sleep(Duration::from_millis(5));
        }
        if Arc::strong_count(&old) == 1 {
            remove_generation(store, *group, old.generation)?;
        }
        Ok(())
    }
}
