//! The image state machine: the images that one replica of a shard group holds, and how commands change them.
//!
//! [`state_machine`] applies committed commands to the store, in one batch, and to the indexes. [`maintenance`]
//! moves unindexed images into the HNSW graph and writes checkpoints. [`snapshot`] sends and installs whole states.

mod backup_snapshot;
mod checkpoint;
mod collection;
pub(crate) mod colours;
pub mod command;
mod compaction;
mod count;
mod create_time;
mod digest;
pub mod digest_history;
mod etag;
mod expiry;
mod export;
#[cfg(any(test, fuzzing))]
pub(crate) mod fuzzing;
mod get;
mod graph_files;
mod keys;
mod list;
mod maintenance;
pub mod offline;
mod outcomes;
mod per_value;
mod preload;
mod ranking;
pub mod recall;
mod record_cache;
mod records;
mod replica_data;
mod retry;
mod sequence_lock;
mod slot_moves;
pub mod slots;
mod snapshot;
mod state;
mod state_machine;

pub use collection::ImagesConfig;
pub use create_time::now_micros;
pub use expiry::Expiry;
pub use get::StoredPicture;
pub use list::ListOptions;
pub(crate) use preload::Preloads;
pub use ranking::ImageQuery;
pub use record_cache::RecordCache;
pub use records::ImageFields;
pub use state::{ImageState, StateStats};

#[cfg(test)]
mod tests;
