//! The indexes of each [`collection`]: one for the attributes that filters see, and a [`vector`] index for each field with
//! embeddings. A [`checkpoint`] keeps them on disk.

pub(super) mod cache;
pub(super) mod changes;
pub(super) mod checkpoint;
mod checkpoint_store;
pub(super) mod collection;
pub(super) mod config;
pub(super) mod goals;
pub(super) mod vector;
