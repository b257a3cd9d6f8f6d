//! Locates, switches and removes the generations of a replica's state on disk.
//!
//! A *generation* is one complete copy of a replica's state, with its own key-value table and checkpoint directory.
//! Installing a Raft snapshot starts a new generation. The catalog table records which generation is current.

use std::path::{Path, PathBuf};

use omma_common::ids::GroupId;
use omma_raft::format::{read_u64, with_checksum};
use omma_raft::store::{Store, Table};

use crate::error::StateError;
use crate::images::indexes::checkpoint;

/// How many earlier generations a restart looks for and removes. Installing a snapshot normally removes the old
/// generation, but leaves it behind if a slow read is still using it.
const MAX_STALE_GENERATIONS: u64 = 16;

/// Name of the table that maps each group to its current generation.
const CATALOG_TABLE: &str = "catalog";
/// Name of the directory in the store that holds all checkpoints.
pub(in crate::images) const CHECKPOINTS_DIR: &str = "checkpoints";

fn table_name(group: GroupId, generation: u64) -> String {
    format!("state.{group}.{generation}")
}

/// The directory of a generation's checkpoints, inside the directory `store`.
pub(in crate::images) fn checkpoint_dir(store: &Path, group: GroupId, generation: u64) -> PathBuf {
    store.join(CHECKPOINTS_DIR).join(format!("{group}.{generation}"))
}

/// The current generation of `group`, which is 0 until a snapshot has been installed.
pub(in crate::images) fn current_generation(store: &Store, group: GroupId) -> Result<u64, StateError> {
    let value = store.table(CATALOG_TABLE)?.get(group.to_be_bytes())?;
    value.map_or(Ok(0), |value| Ok(read_u64("catalog entry", &value)?))
}

/// Durably makes `generation` the current one. Its data is flushed first, so the catalog never points to incomplete
/// data.
pub(in crate::images) fn switch_generation(store: &Store, group: GroupId, generation: u64) -> Result<(), StateError> {
    store.flush()?;
    store
        .table(CATALOG_TABLE)?
        .insert(group.to_be_bytes(), with_checksum(&generation.to_be_bytes()))?;
    Ok(store.flush()?)
}

/// Removes everything that belongs to a generation.
pub(in crate::images) fn remove_generation(store: &Store, group: GroupId, generation: u64) -> Result<(), StateError> {
    store.drop_table(&table_name(group, generation))?;
    checkpoint::remove_folder(&checkpoint_dir(store.path(), group, generation))
}

/// Removes all generations except `current`. An interrupted snapshot installation leaves a newer generation behind, and
/// slow reads leave older generations behind.
pub(in crate::images) fn remove_other_generations(
    store: &Store,
    group: GroupId,
    current: u64,
) -> Result<(), StateError> {
    remove_older_generations(store, group, current)?;
    remove_generation(store, group, current + 1)
}

/// Removes the generations before `current`.
pub(in crate::images) fn remove_older_generations(
    store: &Store,
    group: GroupId,
    current: u64,
) -> Result<(), StateError> {
    let mut older = current.saturating_sub(MAX_STALE_GENERATIONS)..current;
    older.try_for_each(|generation| remove_generation(store, group, generation))
}

/// Durably removes everything stored for `group`.
pub(in crate::images) fn remove_all(store: &Store, group: GroupId) -> Result<(), StateError> {
    let generation = current_generation(store, group)?;
    remove_other_generations(store, group, generation)?;
    remove_generation(store, group, generation)?;
    store.table(CATALOG_TABLE)?.remove(group.to_be_bytes())?;
    Ok(store.flush()?)
}

/// Opens or creates the table of a generation.
pub(in crate::images) fn state_table(store: &Store, group: GroupId, generation: u64) -> Result<Table, StateError> {
    Ok(store.table(&table_name(group, generation))?)
}
