//! What coordinators and shard nodes share about duplicates. Pure.

mod merits;
pub mod relation;
pub mod stand_ins;
pub mod state;

pub use merits::Merits;
