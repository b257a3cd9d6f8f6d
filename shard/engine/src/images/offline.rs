//! Functions for tools that inspect a replica's state while no node has it open.
//!
//! A *generation* is one complete copy of a replica's state. Installing a Raft snapshot starts a new generation.

use omma_common::ids::GroupId;
use omma_raft::store::{Store, Table};

use super::replica::generations::{checkpoint_dir, current_generation, state_table};
use super::replica::preload;
use crate::error::StateError;
use crate::images::IndexingConfig;

/// Opens the key-value table of the current generation of `group`.
///
/// # Errors
/// Fails if the store cannot be read.
pub fn open_table(store: &Store, group: GroupId) -> Result<Table, StateError> {
    state_table(store, group, current_generation(store, group)?)
}

/// Loads the checkpoints (the saved indexes) of `group` into memory, as a node does at startup.
///
/// Returns the number of images in the usable checkpoints, and the loaded indexes. The indexes are returned only
/// because freeing them is slow: a caller that measures the load time should drop them after it has stopped its timer.
///
/// # Errors
/// Fails if the store cannot be read. Unusable checkpoints are skipped.
pub fn read_checkpoints(store: &Store, group: GroupId) -> Result<(usize, impl Sized + use<>), StateError> {
    let generation = current_generation(store, group)?;
    let folder = checkpoint_dir(store.path(), group, generation);
    let loaded = preload::load_checkpoints(&folder, generation, &IndexingConfig::default());

    let image_count = loaded
        .values()
        .map(|indexes| indexes.checkpoint_extent.lock().embedding_count)
        .sum();
    Ok((image_count, loaded))
}
