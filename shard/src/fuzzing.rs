//! Entry points of the fuzz targets in `integration-tests/fuzz`, one function each. Only fuzzing and tests compile them, as
//! they use private items. Each must return for any input. An input that made a target fail is added to its corpus, which
//! the test below reads.

pub use crate::group::fuzzing::raft;
pub use crate::images::fuzzing::{snapshot, stored};
pub use crate::log::fuzzing::segments;
pub use crate::metadata::fuzzing::metadata;
pub use omma_encoder::fuzzing::{picture, reduced_jpeg};
pub use omma_index::attributes::fuzzing::attributes;
pub use omma_index::fuzzing::graph;

#[cfg(test)]
mod tests;
