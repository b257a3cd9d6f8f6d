//! Handlers that write and read images.
//!
//! `ingest` serves streaming writes, and `matching` updates or deletes all images that match a filter.

pub(super) mod delete;
pub(super) mod ingest;
pub(super) mod matching;
pub(super) mod read;
pub(super) mod update;
pub(super) mod upsert;
