//! The entry points of this crate's fuzz targets in `integration-tests/fuzz`. They use private items, so they are
//! compiled only for fuzzing and tests. None of them may panic or hang on any input.

pub use crate::images::fuzzing::{snapshot, stored};

#[cfg(test)]
mod tests;
