//! What coordinators and shard nodes share about duplicates. Pure.

pub mod marks;
mod merits;
pub mod relation;

pub use merits::Merits;
