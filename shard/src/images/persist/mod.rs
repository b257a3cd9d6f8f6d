//! What a replica keeps on disk: [`records`] under their [`keys`] in the store, and a [`checkpoint`] of each index.
//! [`maintenance`] writes checkpoints and reclaims space in the background.

pub(super) mod checkpoint;
pub(super) mod checkpoint_store;
mod compaction;
pub(super) mod embeddings;
pub(super) mod events;
mod graphs;
pub(super) mod images;
pub(super) mod keys;
pub(super) mod maintenance;
pub mod offline;
pub(super) mod preload;
pub(super) mod records;
pub(crate) mod sixteen_bits;
