//! The sync state: a local, crash-safe list of the files that earlier runs have indexed.

pub(crate) mod indexed_file;
mod journal;
mod pruned_file;
pub(crate) mod state_files;
pub(crate) mod sync_state;
