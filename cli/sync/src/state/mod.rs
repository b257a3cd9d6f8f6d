//! The sync state: a local, crash-safe list of the files that earlier runs have indexed.

mod journal;
mod pruned_file;
pub(crate) mod state_files;
pub(crate) mod sync_state;
