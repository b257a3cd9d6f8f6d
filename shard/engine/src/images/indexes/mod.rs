//! The in-memory indexes of each [`collection`]: an attribute index for filters, and a [`vector`] index for each field
//! with embeddings.
//!
//! Each replica stores its image records durably in a key-value table. The indexes are derived from that table, and can
//! always be rebuilt from it. A [`checkpoint`] saves them to disk, which makes restarts faster.

pub(super) mod cache;
pub(super) mod changes;
pub(super) mod checkpoint;
mod checkpoint_segments;
mod checkpoint_store;
pub(super) mod collection;
pub(super) mod config;
pub(super) mod query_samples;
pub(super) mod recall_targets;
pub(super) mod vector;
