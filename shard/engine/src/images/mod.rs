//! The image state machine: the images that one replica of a shard group holds.
//!
//! This module knows the kinds of fields (embeddings, attributes and so on), but not how their values are computed. It
//! is layered, and each layer uses only the layers listed before it:
//!
//! 1. `store`: the layout of the key-value table, which is the source of truth.
//! 2. `indexes`: the vector and attribute indexes of each collection, which can be rebuilt from the table.
//! 3. `replica`: the table and the indexes together, with snapshot isolation for reads.
//! 4. `apply`: executes committed Raft commands.
//! 5. `maintenance`: background indexing, checkpoints and cleanup.
//! 6. `state`: [`ImageState`], the handle that the rest of the node uses.
//! 7. `read`: queries.
//! 8. `transfer`: copies images out of the replica, for resharding, Raft snapshots and backups.

mod apply;
#[cfg(any(test, fuzzing))]
pub(crate) mod fuzzing;
mod indexes;
mod maintenance;
pub mod offline;
mod read;
mod replica;
mod state;
mod state_machine;
mod store;
mod transfer;

pub use apply::command;
pub use indexes::cache::RecordCache;
pub use indexes::config::IndexingConfig;
pub use indexes::query_samples::QuerySamples;
pub use maintenance::CompactionPermit;
pub use maintenance::erasure::{ErasureError, Preparation, PreparedErasure};
pub use read::count::CountOptions;
pub use read::list::ListOptions;
pub use read::neighbors::best_embedding_score;
pub(crate) use read::neighbors::{KnnQuery, SearchScope};
pub use read::recall;
pub use read::scan::{BackfillScan, ScanResult};
pub use read::skipped::SkipCriteria;
pub use read::snapshot::{FilterEvaluator, ReadSnapshot};
pub use replica::digest_history;
pub use replica::preload::{CheckpointPreloader, PreloadedIndexes};
pub use state::{ImageState, StateStats};
pub use store::documents::{Document, count_images_with_field, last_job_id, schema_of};
pub use store::expiry::Expiry;
pub use store::keys::{DocId, Version};
pub use transfer::move_steps;

#[cfg(test)]
pub(crate) mod tests;
