//! The image state machine: the images that one replica of a shard group holds. It knows the kinds of fields, and no feature.
//!
//! Each module uses only those before it: `store` (the table), `indexes` (of each collection), `replica` (both, and their
//! versions), `apply` (committed commands), `maintenance`, `state`, `read`, `transfer` (to other groups, replicas and backups).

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
pub use indexes::config::ImagesConfig;
pub use read::count::MAX_DELETES;
pub use read::list::ListOptions;
pub(crate) use read::neighbours::{Nearest, Scope, best_part};
pub use read::recall;
pub(crate) use read::scan::{Scan, Scanned};
pub(crate) use read::snapshot::{Selecting, Snapshot};
pub use replica::digest_history;
pub(crate) use replica::preload::Preloads;
pub use state::{ImageState, StateStats};
pub(crate) use store::documents::{Document, image_count_of, schema_of};
pub use store::expiry::Expiry;
pub(crate) use store::keys::DocId;
pub use store::slots;
pub(crate) use transfer::move_steps;

#[cfg(test)]
pub(crate) mod tests;
