//! The indexes of one collection in one replica: a vector index, and an index of [`attributes`] for filters. Of Omma's
//! crates, this one may use only `omma-server`, `omma-text` and the layers below them.
//!
//! A [`LiveIndex`] maps keys to unit vectors, and finds the keys whose vectors have the highest inner product with a
//! query. It keeps only quantized vectors in memory. The caller stores the exact vectors, and uses them to rescore the
//! best candidates. Keys must be inserted in ascending order, starting at 1, and are never reused. A key may have
//! several vectors.
//!
//! New vectors go into the *growing segment*. In a small index, this is the only segment, and it has an HNSW graph. A
//! large index periodically converts its growing segment into an immutable *sealed segment*, which is an inverted file
//! (IVF) of RaBitQ codes. Sealed segments are merged as they accumulate.
//!
//! | Module | Responsibility |
//! |---|---|
//! | `index` | [`LiveIndex`]: writes, sealing, merging, calibration, export and shipping |
//! | `search` | The search loop, which collects candidates from all segments and rescores them |
//! | `hnsw` | The growing segment: scalar-quantized vectors, and a graph that usearch builds |
//! | `ivf` | Sealed segments: k-means, posting lists and RaBitQ |
//! | `simd` | The inner loops, for AVX2, NEON and other processors |
//!
//! # Example
//!
//! ```
//! use std::collections::BTreeMap;
//!
//! use omma_index::{IndexConfig, IndexError, LiveIndex, SearchOptions, dot};
//!
//! let store = BTreeMap::from([(1, [1.0, 0.0]), (2, [0.0, 1.0])]);
//! let index = LiveIndex::new(IndexConfig::new(2))?;
//! for (key, vector) in &store {
//!     index.insert(*key, vector);
//! }
//!
//! let query = [0.6, 0.8];
//! let rescore = |keys: &[u64]| -> Result<_, IndexError> {
//!     Ok(keys.iter().map(|key| Some(dot(&query, &store[key]))).collect())
//! };
//! let result = index.search(&query, &SearchOptions::new(1), rescore)?;
//! assert_eq!(result.hits[0].key, 2);
//! # Ok::<(), IndexError>(())
//! ```

#![deny(unsafe_code)]

pub mod attributes;

mod binary;
mod config;
#[doc(hidden)]
pub mod fuzzing;
mod hnsw;
mod huge_pages;
mod index;
mod ivf;
mod matrix;
mod parallel;
mod query_sample;
mod search;
mod segment;
#[allow(unsafe_code)]
mod simd;
mod task;

#[cfg(test)]
mod tests;

pub use config::{
    DEFAULT_FULL_SCAN_THRESHOLD, DEFAULT_IVF_THRESHOLD, DEFAULT_MAX_SEGMENT_SIZE, IndexConfig, IndexKind, Quantization,
};
pub use index::export::{Export, SealedSegment};
pub use index::shipping::{IncomingSegments, OutgoingSegments};
pub use index::{IndexStats, LiveIndex, MaintenanceContext, ReadVectors};
pub use query_sample::QuerySample;
pub use search::options::{AllowList, SearchOptions};
pub use search::{Candidate, Collector, Hit, SearchResult, SearchWork, Threshold};
pub use simd::dot::dot;

/// An error of the vector index.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
pub enum IndexError {
    /// The configuration is invalid.
    #[error("invalid index configuration: {0}")]
    Config(&'static str),
    /// The vector has the wrong dimension.
    #[error("the vector has {actual} dimensions, but the index has {expected}")]
    Dimension {
        /// The dimension of the index.
        expected: usize,
        /// The dimension of the vector.
        actual: usize,
    },
    /// The vector contains a NaN or an infinity.
    #[error("the vector has a value that is not finite")]
    NotFinite,
    /// The checkpoint is corrupt, or was written with a different configuration.
    #[error("the index checkpoint is corrupt or has a different configuration: {0}")]
    Checkpoint(String),
    /// usearch failed, most likely because memory ran out.
    #[error("cannot build the HNSW graph: {0}")]
    Engine(String),
}

/// Checks the dimension of `vector`, and that all its values are finite. A single NaN would make every score NaN.
fn validate(vector: &[f32], dimension: usize) -> Result<(), IndexError> {
    if vector.len() != dimension {
        return Err(IndexError::Dimension {
            expected: dimension,
            actual: vector.len(),
        });
    }
    // Unlike `all`, a fold has no early exit, so the compiler vectorizes it.
    if !vector
        .iter()
        .fold(true, |is_finite, value| is_finite & value.is_finite())
    {
        return Err(IndexError::NotFinite);
    }
    Ok(())
}
