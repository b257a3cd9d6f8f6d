//! Backups: reads `snapshots` of collections, and `restore`s them.

pub(super) mod restore;
pub(super) mod snapshots;
