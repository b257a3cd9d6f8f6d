//! Duplicate detection logic that coordinators and shard nodes share. It performs no I/O.

mod extras;
mod file;
pub mod hidden;
pub mod namespaces;
mod quality;
pub mod relation;
pub mod state;

pub use extras::{find_extra_data, has_unknown_location, metadata_item_count};
pub use file::FileAttributesView;
pub use quality::FileQuality;
