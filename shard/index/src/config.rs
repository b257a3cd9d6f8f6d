//! The settings of an index.

use crate::{IndexError, activity};

/// How embeddings are quantized in an index that has no codes. The caller keeps the exact embeddings, which rank the hits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, clap::ValueEnum)]
pub enum Quantization {
    /// 2 bytes per dimension, as scaled 16-bit integers. Searches walk the graph by the first byte, and rank by both.
    #[default]
    I16,
    /// 1 byte per dimension: the least memory, but searches rank more candidates by the exact embeddings.
    I8,
}

/// Configuration of an index. The first three fields must not change while it exists.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IndexConfig {
    /// Numbers per embedding, at least 1.
    pub dimension: usize,
    /// Bytes for each number.
    pub quantization: Quantization,
    /// HNSW's M: links per node and level (twice that on the ground level).
    pub connectivity: usize,
    /// HNSW's efConstruction (how many candidates an insert looks at) for segments without codes, and for those with codes.
    pub expansion_add: [usize; 2],
    /// Searches scan fewer rows than this, which is faster than a graph, and misses none.
    pub exact_below: usize,
    /// Once that saves so much memory, the index replaces its embeddings by codes of two bits for each number.
    pub codes_above_bytes: usize,
    /// Rows of the first segments, at least 1. Later ones are up to eight times as large.
    pub segment_rows: usize,
    /// Threads that build a graph at most, while nobody searches.
    pub threads: usize,
}

/// Default of [`IndexConfig::exact_below`]. This crate's tests have few vectors and search the graph.
pub const DEFAULT_EXACT_BELOW: usize = if cfg!(test) { 0 } else { 2_000 };

/// Default of [`IndexConfig::codes_above_bytes`]: about 200,000 embeddings of 768 numbers.
pub const DEFAULT_CODES_ABOVE_BYTES: usize = 256 << 20;

/// Default of [`IndexConfig::segment_rows`]. A walk costs about the same in a graph of any size, but a rebuild takes 600 bytes a row.
pub const DEFAULT_SEGMENT_ROWS: usize = 500_000;

impl IndexConfig {
    /// The defaults for embeddings of `dimension` numbers.
    pub fn new(dimension: usize) -> Self {
        Self {
            dimension,
            quantization: Quantization::default(),
            connectivity: 16,
            expansion_add: [128, 64],
            exact_below: DEFAULT_EXACT_BELOW,
            codes_above_bytes: DEFAULT_CODES_ABOVE_BYTES,
            segment_rows: DEFAULT_SEGMENT_ROWS,
            threads: (2 * activity::cores()).max(4),
        }
    }

    pub(crate) fn check(&self) -> Result<(), IndexError> {
        if [self.dimension, self.threads, self.segment_rows].contains(&0) || self.expansion_add.contains(&0) {
            return Err(IndexError::Config(
                "dimension, threads, expansion and segment size must be at least 1",
            ));
        }
        if self.connectivity < 2 {
            Err(IndexError::Config("connectivity must be at least 2"))
        } else {
            Ok(())
        }
    }

    /// Most rows of a segment in an index of `all_rows`. Searches visit each segment, and a rebuild holds one twice.
    pub(crate) fn segment_limit(&self, all_rows: usize) -> usize {
        (all_rows / 8).clamp(self.segment_rows, self.segment_rows.saturating_mul(8))
    }
}
