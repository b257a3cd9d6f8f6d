//! Where the generations of a replica's state lie on disk. Installing a snapshot begins a new one.

use std::path::{Path, PathBuf};

use omma_common::ids::GroupId;

use crate::format::{open_u64, with_checksum};
use crate::group::state_machine::StateError;
use crate::images::indexes::checkpoint;
use crate::store::{Store, Table};

/// Most old generations that a start looks for and removes. They remain if a reader takes longer than an install waits.
const MAX_STALE_GENERATIONS: u64 = 16;

const CATALOG: &str = "catalog";
pub(in crate::images) const CHECKPOINTS: &str = "checkpoints";

fn state_name(group: GroupId, generation: u64) -> String {
    format!("state.{group}.{generation}")
}

/// The folder of a generation's checkpoints, within the folder of the `store`.
pub(in crate::images) fn checkpoints_of(store: &Path, group: GroupId, generation: u64) -> PathBuf {
    store.join(CHECKPOINTS).join(format!("{group}.{generation}"))
}

/// The generation in use.
pub(in crate::images) fn current_generation(store: &Store, group: GroupId) -> Result<u64, StateError> {
    let value = store.table(CATALOG)?.get(group.to_be_bytes())?;
    value.map_or(Ok(0), |v| open_u64("catalog entry", &v))
}

/// Makes `generation` the one in use, durably.
pub(in crate::images) fn switch_generation(store: &Store, group: GroupId, generation: u64) -> Result<(), StateError> {
    store.flush()?;
    store
        .table(CATALOG)?
        .insert(group.to_be_bytes(), with_checksum(&generation.to_be_bytes()))?;
    Ok(store.flush()?)
}

/// Removes everything that belongs to a generation.
pub(in crate::images) fn remove_generation(store: &Store, group: GroupId, generation: u64) -> Result<(), StateError> {
    store.drop_table(&state_name(group, generation))?;
    checkpoint::remove_folder(&checkpoints_of(store.path(), group, generation))
}

/// Removes all generations except `current`: interrupted installs leave the next one, slow readers leave old ones.
pub(in crate::images) fn remove_other_generations(
    store: &Store,
    group: GroupId,
    current: u64,
) -> Result<(), StateError> {
    let mut others = (current.saturating_sub(MAX_STALE_GENERATIONS)..current).chain([current + 1]);
    others.try_for_each(|generation| remove_generation(store, group, generation))
}

/// Durably removes everything stored for `group`.
pub(in crate::images) fn remove_all(store: &Store, group: GroupId) -> Result<(), StateError> {
    let generation = current_generation(store, group)?;
    remove_other_generations(store, group, generation)?;
    remove_generation(store, group, generation)?;
    store.table(CATALOG)?.remove(group.to_be_bytes())?;
    Ok(store.flush()?)
}

/// Opens or creates the table of a generation.
pub(in crate::images) fn state_table(store: &Store, group: GroupId, generation: u64) -> Result<Table, StateError> {
    Ok(store.table(&state_name(group, generation))?)
}
