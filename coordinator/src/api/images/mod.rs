//! Writes and reads images.

pub(super) mod delete;
pub(super) mod delete_matching;
pub(super) mod ingest;
pub(super) mod put;
pub(super) mod read;
