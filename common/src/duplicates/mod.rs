//! Duplicate detection logic that coordinators and shard nodes share. It performs no I/O.

mod extras;
mod file;
pub mod hidden;
mod quality;
pub mod relation;
pub mod state;

pub use extras::{description_count, extras};
pub use file::File;
pub use quality::FileQuality;
