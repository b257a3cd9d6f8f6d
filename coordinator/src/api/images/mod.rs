//! Handlers that write and read images.

pub(super) mod delete;
pub(super) mod ingest;
pub(super) mod matching;
pub(super) mod read;
pub(super) mod update;
pub(super) mod upsert;
