//! Speeds up startup by loading checkpoints, the on-disk copies of indexes, in the background. This runs while the node
//! opens its store and its Raft log. Opening them uses only one core, so the other cores would otherwise be idle.
//!
//! A *generation* is one complete copy of a replica's state. Installing a Raft snapshot starts a new generation.

use std::collections::HashMap;
use std::path::Path;

use omma_cluster::uid::CollectionUid;
use omma_common::ids::GroupId;
use parking_lot::Mutex;
use tokio::task::{JoinHandle, spawn_blocking};

use super::generations::{CHECKPOINTS_DIR, checkpoint_dir};
use crate::images::IndexingConfig;
use crate::images::indexes::checkpoint::{self, numbered_folders};
use crate::images::indexes::collection::Indexes;

/// The radix in which a group ID is written in a directory name.
const GROUP_ID_RADIX: u32 = 10;

/// Indexes loaded from checkpoints, by generation and collection UID.
pub type PreloadedIndexes = HashMap<(u64, CollectionUid), Indexes>;

/// The background tasks that load checkpoints, by group.
pub struct CheckpointPreloader(Mutex<HashMap<GroupId, JoinHandle<PreloadedIndexes>>>);

impl CheckpointPreloader {
    /// Starts to load the checkpoints in the directory `store`, for at most `max_groups` groups.
    pub fn start(store: &Path, config: &IndexingConfig, max_groups: usize) -> Self {
        // The folders are named `<group ID>.<generation>`. Only the oldest generation of each group is preloaded.
        let mut groups = numbered_folders(&store.join(CHECKPOINTS_DIR), GROUP_ID_RADIX).unwrap_or_default();
        groups.dedup_by_key(|(group, _)| *group);

        let mut tasks = HashMap::new();
        for (group, generation) in groups.into_iter().take(max_groups) {
            let group = group as GroupId;
            let folder = checkpoint_dir(store, group, generation);
            let config = config.clone();
            tasks.insert(
                group,
                spawn_blocking(move || load_checkpoints(&folder, generation, &config)),
            );
        }
        Self(Mutex::new(tasks))
    }

    /// Waits for the preload of `group`, if there is one. Call this before anything else touches the group's
    /// checkpoints.
    pub async fn take(&self, group: GroupId) -> PreloadedIndexes {
        let Some(preload) = self.0.lock().remove(&group) else {
            return PreloadedIndexes::new();
        };
        preload.await.unwrap_or_default()
    }

    /// Waits for all preloads, and discards them.
    pub async fn discard(&self) {
        let preloads = std::mem::take(&mut *self.0.lock());
        futures::future::join_all(preloads.into_values()).await;
    }
}

/// Loads the checkpoints in `folder`. Unusable checkpoints are skipped silently; the replica reports them when it
/// opens.
pub(in crate::images) fn load_checkpoints(folder: &Path, generation: u64, config: &IndexingConfig) -> PreloadedIndexes {
    // `checkpoint::read` picks the sequence number.
    let mut uids = checkpoint::collection_folders(folder).unwrap_or_default();
    uids.dedup_by_key(|(uid, _)| *uid);
    let restore = |(uid, _)| {
        let checkpoint = checkpoint::read(folder, uid).ok()??;
        let stored_collection = checkpoint.collection.clone()?;
        Some((
            (generation, uid),
            Indexes::restore(&stored_collection, config, checkpoint).ok()?,
        ))
    };
    uids.into_iter().filter_map(restore).collect()
}
