//! Functions for tools that inspect a replica's state while no node has it open.

use omma_common::ids::GroupId;

use super::replica::generations::{checkpoint_dir, current_generation, state_table};
use super::replica::preload;
use crate::group::state_machine::StateError;
use crate::images::ImagesConfig;
use crate::store::{Store, Table};

/// The table with the records of `group`.
pub fn table(store: &Store, group: GroupId) -> Result<Table, StateError> {
    state_table(store, group, current_generation(store, group)?)
}

/// Reads the checkpoints of `group` into memory, as a start does. Returns the number of images in the usable ones,
/// and what was read: freeing it takes time, too.
pub fn read_checkpoints(store: &Store, group: GroupId) -> Result<(usize, impl Sized + use<>), StateError> {
    let generation = current_generation(store, group)?;
    let found = preload::read(
        &checkpoint_dir(store.path(), group, generation),
        generation,
        &ImagesConfig::default(),
    );
    Ok((
        found.values().map(|collection| collection.covered.lock().count).sum(),
        found,
    ))
}
