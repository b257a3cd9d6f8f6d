//! Reads checkpoints into memory while the node still opens its store and its log, which keeps only one core busy.

use std::collections::HashMap;
use std::path::Path;

use omma_common::ids::GroupId;
use parking_lot::Mutex;
use tokio::task::{JoinHandle, spawn_blocking};

use super::generations::{CHECKPOINTS, checkpoints_of};
use crate::images::ImagesConfig;
use crate::images::indexes::checkpoint::{self, numbered_folders};
use crate::images::indexes::collection::Indexes;

/// The indexes in checkpoints, by generation and uid.
pub(crate) type Preloaded = HashMap<(u64, u64), Indexes>;

/// The running or finished preloads of some groups.
pub(crate) struct Preloads(Mutex<HashMap<GroupId, JoinHandle<Preloaded>>>);

impl Preloads {
    /// Begins to read the checkpoints of the first `count` groups in the folder of the `store`.
    pub(crate) fn begin(store: &Path, config: &ImagesConfig, count: usize) -> Self {
        let mut groups = numbered_folders(&store.join(CHECKPOINTS), 10).unwrap_or_default();
        groups.dedup_by_key(|(group, _)| *group);
        let preloads = groups.into_iter().take(count).map(|(group, generation)| {
            let (folder, config) = (checkpoints_of(store, group as GroupId, generation), config.clone());
            (
                group as GroupId,
                spawn_blocking(move || read(&folder, generation, &config)),
            )
        });
        Self(Mutex::new(preloads.collect()))
    }

    /// Waits for the preload of `group`, if there is one. Call this before anything else touches the group's checkpoints.
    pub(crate) async fn take(&self, group: GroupId) -> Preloaded {
        let Some(preload) = self.0.lock().remove(&group) else {
            return Preloaded::new();
        };
        preload.await.unwrap_or_default()
    }

    /// Waits for all preloads, and discards them.
    pub(crate) async fn discard(&self) {
        let preloads = std::mem::take(&mut *self.0.lock());
        futures::future::join_all(preloads.into_values()).await;
    }
}

/// Reads the checkpoints in `folder`. Leaves out unusable ones: the replica reports them when it opens.
pub(in crate::images) fn read(folder: &Path, generation: u64, config: &ImagesConfig) -> Preloaded {
    let mut uids = numbered_folders(folder, 16).unwrap_or_default();
    uids.dedup_by_key(|(uid, _)| *uid);
    let restore = |(uid, _)| {
        let found = checkpoint::read(folder, uid).ok()??;
        let stored = found.collection.clone()?;
        Some(((generation, uid), Indexes::restore(&stored, config, found).ok()?))
    };
    uids.into_iter().filter_map(restore).collect()
}
