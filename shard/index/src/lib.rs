//! The indexes of one collection in one replica: a vector index, and an index of [`attributes`] for filters.
//!
//! A [`LiveIndex`] is a list of segments. Each holds quantized vectors in memory, and an immutable HNSW graph over
//! them. A search finds candidates by their approximate scores, and has its caller rescore them exactly. The index
//! measures its own recall, and tunes `ef` to meet a target. It only knows keys and unit vectors, not stores, records
//! or Raft.
//!
//! Keys increase in the order in which records are written, and are never reused. A key may have several vectors. The
//! key 0 is reserved, and means "none yet".
//!
//! # Example
//!
//! ```no_run
//! use omma_index::{IndexConfig, LiveIndex};
//!
//! let index = LiveIndex::new(IndexConfig::new(2))?;
//! index.insert(1, [1.0_f32, 0.0]);
//! index.insert(2, [0.0_f32, 1.0]);
//!
//! // New vectors are searchable at once, by a scan. A background thread adds them to the graph in batches.
//! index.link(100)?;
//! # Ok::<(), omma_index::IndexError>(())
//! ```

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
// Rows are read while other rows of the same allocation are being written.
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
        /// The dimension of the index.
        expected: usize,
        /// The dimension of the vector.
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
    if !vector.iter().all(|x| x.is_finite()) {
        return Err(IndexError::NotFinite);
    }
    Ok(())
}
