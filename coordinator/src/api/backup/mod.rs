//! Handlers for backing up collections (`snapshots`) and restoring them (`restore`).

pub(super) mod restore;
pub(super) mod snapshots;
