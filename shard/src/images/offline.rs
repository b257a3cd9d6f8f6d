//! Functions for tools that inspect a replica's state while no node has it open.

use omma_common::ids::GroupId;
use omma_proto::internal::v1::StoredCollection;

use super::replica_data::{checkpoints_of, current_generation, state_table};
use super::{checkpoint, keys};
use crate::format::open_message;
use crate::group::state_machine::StateError;
use crate::store::{Store, Table};

/// The table with the records of `group`.
pub fn table(store: &Store, group: GroupId) -> Result<Table, StateError> {
    state_table(store, group, current_generation(store, group)?)
}

/// Reads and checks the checkpoints of `group`'s graphs. Returns the size of the graphs in bytes.
pub fn read_checkpoints(store: &Store, group: GroupId) -> Result<u64, StateError> {
    let folder = checkpoints_of(store, group, current_generation(store, group)?);
    let mut bytes = 0;
    for entry in table(store, group)?.prefix(keys::COLLECTIONS) {
        let stored: StoredCollection = open_message("collection", &entry?.1)?;
        bytes += checkpoint::read(&folder, stored.uid)?.map_or(Ok(0), |mut found| {
            std::io::copy(&mut found.graph, &mut std::io::sink()).map_err(checkpoint::at(&folder))
        })?;
    }
    Ok(bytes)
}

/// Removes the checkpoints of `group`: the next start builds its graphs again from the records.
pub fn remove_checkpoints(store: &Store, group: GroupId) -> Result<(), StateError> {
    checkpoint::remove_folder(&checkpoints_of(store, group, current_generation(store, group)?))
}
