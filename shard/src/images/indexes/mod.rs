//! The in-memory indexes of each [`collection`]: an attribute index for filters, and a [`vector`] index for each field
//! with embeddings.
//!
//! The indexes are derived from the replica's table and can always be rebuilt from it. A [`checkpoint`] saves them to
//! disk, which makes restarts faster.

pub(super) mod cache;
pub(super) mod changes;
pub(super) mod checkpoint;
mod checkpoint_store;
pub(super) mod collection;
pub(super) mod config;
pub(super) mod recall_targets;
pub(super) mod vector;
