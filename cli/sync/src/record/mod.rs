//! The local, crash-safe record of earlier runs.

pub(crate) mod index_record;
pub(crate) mod indexed_file;
mod journal;
pub(crate) mod record_folder;
