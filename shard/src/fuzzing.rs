//! The entry points of the fuzz targets in `integration-tests/fuzz`. They use private items, so they are compiled only
//! for fuzzing and tests. None of them may panic or hang on any input. Inputs that have caused failures are added to
//! the target's corpus, which the tests replay.
//!
//! Each function is named after its input. For example, `stored` decodes a value from the image store, `segments` reads
//! the files of the write-ahead log, and `vector_index` loads a vector index.

pub use crate::group::fuzzing::raft;
pub use crate::images::fuzzing::{snapshot, stored};
pub use crate::log::fuzzing::segments;
pub use crate::metadata::fuzzing::metadata;
pub use omma_index::attributes::fuzzing::attributes;
pub use omma_index::fuzzing::vector_index;

#[cfg(test)]
mod tests;
