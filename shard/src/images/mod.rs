//! The image state machine: the images that one replica of a shard group holds.
//!
//! [`apply`] changes them by committed commands, [`read`] finds them, [`persist`] keeps them on disk, and [`transfer`] moves
//! them to other groups, replicas and backups. All four work on the [`ImageState`], which the files of this folder define.

mod apply;
mod collection;
pub(crate) mod colours;
#[cfg(any(test, fuzzing))]
pub(crate) mod fuzzing;
mod persist;
mod read;
mod replica_data;
mod sequence_lock;
mod state;
mod transfer;
mod vector_index;

pub use apply::create_time::now_micros;
pub use apply::{command, digest_history};
pub use collection::ImagesConfig;
pub use persist::images::ImageFields;
pub use persist::offline;
pub(crate) use persist::preload::Preloads;
pub use read::count::MAX_DELETES;
pub use read::duplicates::{Scan, Unmatched};
pub use read::expiry::Expiry;
pub use read::get::StoredPicture;
pub use read::lacking::{FillInput, Lacking};
pub use read::list::ListOptions;
pub use read::ranking::{ImageQuery, VectorTerm};
pub use read::recall;
pub use read::record_cache::RecordCache;
pub(crate) use read::regions::{best_part, discounted};
pub use state::{ImageState, StateStats};
pub(crate) use transfer::move_steps;
pub use transfer::slots;

#[cfg(test)]
mod tests;
pub(crate) use persist::sixteen_bits;
