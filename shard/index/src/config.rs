//! The settings of a vector index.

use omma_common::cpu::core_count;

use crate::IndexError;

/// Default of [`IndexConfig::full_scan_threshold`].
pub const DEFAULT_FULL_SCAN_THRESHOLD: usize = 2_000;

/// Default of [`IndexConfig::ivf_threshold`]. In an HNSW index, a text query usually ends in a full scan, which takes
/// about a millisecond at this size.
pub const DEFAULT_IVF_THRESHOLD: usize = 10_000;

/// Default of [`IndexConfig::max_segment_size`].
pub const DEFAULT_MAX_SEGMENT_SIZE: usize = 5_000_000;

/// The data structure of an index.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum IndexKind {
    /// An HNSW graph up to [`IndexConfig::ivf_threshold`] vectors, and IVF segments from then on.
    #[default]
    Auto,
    /// A single HNSW graph at any size.
    Hnsw,
}

/// The scalar quantization of vectors that are not in an IVF segment. Hits are always rescored with the exact vectors.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, clap::ValueEnum)]
pub enum Quantization {
    /// 2 bytes per dimension.
    #[default]
    I16,
    /// 1 byte per dimension. Uses less memory, but a search rescores more candidates.
    I8,
}

/// The configuration of a vector index. An export can be restored only with the same `dimension`, `kind` and
/// `quantization`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IndexConfig {
    /// The dimension of the vectors, at least 1.
    pub dimension: usize,
    /// Whether the index switches from HNSW to IVF when it becomes large.
    pub kind: IndexKind,
    /// The precision of vectors that are not in an IVF segment.
    pub quantization: Quantization,
    /// HNSW's `M`: the number of edges per node on the upper layers. Layer 0 has twice as many. At least 2.
    pub connectivity: usize,
    /// HNSW's `efConstruction`: the number of candidate neighbors that an insert considers.
    pub ef_construction: usize,
    /// A segment is scanned exhaustively if fewer of its vectors than this pass the filter of a search.
    pub full_scan_threshold: usize,
    /// The number of vectors at which an index of kind [`IndexKind::Auto`] builds its first IVF segment.
    pub ivf_threshold: usize,
    /// Merges do not create segments with more vectors than this. Larger segments make searches faster, but a merge
    /// holds its input and its output in memory at the same time.
    pub max_segment_size: usize,
    /// The maximum number of threads that build the HNSW graph.
    pub threads: usize,
}

impl IndexConfig {
    /// Returns the default configuration for vectors of the given dimension.
    pub fn new(dimension: usize) -> Self {
        Self {
            dimension,
            kind: IndexKind::default(),
            quantization: Quantization::default(),
            connectivity: 16,
            ef_construction: 128,
            full_scan_threshold: DEFAULT_FULL_SCAN_THRESHOLD,
            ivf_threshold: DEFAULT_IVF_THRESHOLD,
            max_segment_size: DEFAULT_MAX_SEGMENT_SIZE,
            threads: core_count(),
        }
    }

    pub(crate) fn validate(&self) -> Result<(), IndexError> {
        if [self.dimension, self.threads, self.ef_construction, self.ivf_threshold].contains(&0) {
            return Err(IndexError::Config(
                "dimension, threads, ef_construction and ivf_threshold must be at least 1",
            ));
        }
        if self.connectivity < 2 {
            return Err(IndexError::Config("connectivity must be at least 2"));
        }
        Ok(())
    }

    /// The number of new vectors after which an index that already has IVF segments builds another one. This is lower
    /// than `ivf_threshold`, because such an index has no graph, and every search scans the new vectors.
    pub(crate) fn min_segment_size(&self) -> usize {
        self.ivf_threshold.div_ceil(4)
    }
}
