//! The search engine of one replica. This crate owns the images of a shard group, their indexes, and the execution of
//! searches on them. It knows the kinds of fields, but not how their values are computed. It may use `omma-raft`,
//! `omma-index`, `omma-text`, and the protocol and common crates, but no encoder and no image decoder.
//!
//! [`images::ImageState`] is the state machine that a shard group replicates, and [`search::execute`] runs a query on
//! it.

#![forbid(unsafe_code)]

mod error;
#[cfg(any(test, fuzzing))]
pub mod fuzzing;
pub mod images;
pub mod memory;
pub mod metrics;
#[cfg(test)]
#[path = "../../index/src/attributes/random.rs"]
mod random_attributes;
pub mod search;

pub use error::StateError;
