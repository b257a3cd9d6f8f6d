//! What this machine remembers of earlier runs, in files that survive a killed run.

pub(crate) mod index_record;
pub(crate) mod indexed_file;
mod journal;
pub(crate) mod record_folder;
