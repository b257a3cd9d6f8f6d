//! The indexes of one collection in one replica: a vector index, and an index of [`attributes`] for filters.
//!
//! A [`LiveIndex`] is a list of segments. Each has rows in memory, which its codec has made of the embeddings, and an immutable HNSW
//! graph over them. A search estimates scores from the rows, and asks its caller for the exact scores of the likely hits. The index
//! measures its own recall, and chooses the effort of its searches by that. It knows keys and unit vectors only: no stores, records or Raft.
//!
//! Keys ascend in the order in which records are written, and never repeat. A key may have several vectors. 0 is not a key; it means "none yet".

#![deny(unsafe_code)]

pub mod attributes;

mod activity;
mod checkpoint;
mod codec;
mod config;
#[allow(unsafe_code)]
mod dot;
#[doc(hidden)]
pub mod fuzzing;
mod graph;
mod live;
// Its memory is read while other parts of that are written.
#[allow(unsafe_code)]
mod rows;
mod search;
mod segment;

#[cfg(test)]
mod tests;

pub use config::{DEFAULT_CODES_ABOVE_BYTES, DEFAULT_EXACT_BELOW, DEFAULT_SEGMENT_ROWS, IndexConfig, Quantization};
pub use dot::dot;
pub use live::tuning::Goal;
pub use live::{Exported, IndexStats, LiveIndex, Stored};
pub use search::{AllowList, Hit, SearchOptions};

/// Errors of the index.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
pub enum IndexError {
    /// The configuration is invalid.
    #[error("invalid index configuration: {0}")]
    Config(&'static str),
    /// The vector has the wrong length.
    #[error("the vector has {actual} numbers; the index has dimension {expected}")]
    Dimension {
        /// Of the index.
        expected: usize,
        /// Given.
        actual: usize,
    },
    /// The vector has a NaN or an infinity.
    #[error("the vector has a number that is not finite")]
    NotFinite,
    /// The checkpoint is damaged, or was written with another configuration.
    #[error("the index checkpoint is damaged or of another configuration: {0}")]
    Checkpoint(String),
    /// The graph engine failed, most likely because memory ran out.
    #[error("graph engine: {0}")]
    Engine(String),
}

/// Checks the length, and that all numbers are finite: a NaN would make every score a NaN.
fn validate(vector: &[f32], dimension: usize) -> Result<(), IndexError> {
    if vector.len() != dimension {
        return Err(IndexError::Dimension {
            expected: dimension,
            actual: vector.len(),
        });
    }
    vector
        .iter()
        .all(|x| x.is_finite())
        .then_some(())
        .ok_or(IndexError::NotFinite)
}
