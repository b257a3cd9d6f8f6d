//! Compares a listing with the record: which files were renamed, and which are gone.

pub(crate) mod folder_content;
pub(crate) mod missing_images;
pub(crate) mod moves;
pub(crate) mod renames;
