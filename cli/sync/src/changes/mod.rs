//! Compares the files that exist now with the sync state to find renamed and deleted files.
//!
//! The *sync state* is the local list of the files that earlier runs of `omma index` have indexed.

pub(crate) mod folder_content;
pub(crate) mod missing_images;
pub(crate) mod moves;
pub(crate) mod old_names;
pub(crate) mod renames;
mod returns;
