//! Writes and reads images.

pub(super) mod delete;
pub(super) mod ingest;
pub(super) mod matching;
pub(super) mod put;
pub(super) mod read;
pub(super) mod update;
