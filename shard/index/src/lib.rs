//! The indexes of one collection in one replica: a vector index, and an index of [`attributes`] for filters.
//!
//! A [`LiveIndex`] keeps all embeddings in contiguous memory. An HNSW graph covers most of them; searches scan the rest, which
//! still waits for the graph. A large index keeps only short codes of them, and has several parts with a graph each.
//! The index knows keys and unit vectors only: no stores, records or Raft.
//!
//! Keys ascend in the order in which records are written, and never repeat. A key may have several vectors. 0 is not a key; it means "none yet".

#![deny(unsafe_code)]

pub mod attributes;

mod activity;
mod allow_list;
mod beam_search;
mod builder;
mod checkpoint;
mod codes;
#[allow(unsafe_code)]
mod dot;
#[doc(hidden)]
pub mod fuzzing;
mod graph;
// `hamming`, `int8`, `memory` and `rows` use vector instructions, and memory that is read while other parts of it are written.
#[allow(unsafe_code)]
mod hamming;
#[allow(unsafe_code)]
mod int8;
mod lists;
mod live;
#[allow(unsafe_code)]
mod memory;
mod part;
mod quantize;
mod query;
mod rotation;
#[allow(unsafe_code)]
mod rows;
mod search;

#[cfg(test)]
mod tests;

use omma_common::topk::Ranked;

pub use allow_list::AllowList;
pub use dot::dot;
pub use live::search::SearchOptions;
pub use live::{Exported, IndexStats, LiveIndex};

use rows::Layout;

/// How embeddings are quantized in the index. The caller keeps the exact embeddings and ranks hits by them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, clap::ValueEnum)]
pub enum Quantization {
    /// 2 bytes per dimension, as scaled 16-bit integers. Searches walk the graph by the first byte, and rank by both.
    #[default]
    I16,
    /// 1 byte per dimension: the least memory, but searches rank more candidates by the exact embeddings.
    I8,
}

impl Quantization {
    /// Number of candidates to return beyond `k`. Their scores are rounded, so that some of the exact `k` best may rank below `k`.
    /// `ef`: what the search keeps anyway.
    fn extra_candidates(self, k: usize, ef: usize) -> usize {
        match self {
            Self::I16 => (k / 4).clamp(8, 64),
            // Eight bits cannot order candidates with similar scores. More of them cost little: the caller reads only the exact
            // embeddings of those that can be among the best.
            Self::I8 => ef.saturating_sub(k).max(k).clamp(16, 128),
        }
    }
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
    /// HNSW's efConstruction: how many candidates an insert looks at.
    pub expansion_add: usize,
    /// HNSW's ef: how many candidates a search keeps. More finds more and takes longer.
    pub expansion_search: usize,
    /// Searches scan indexes with fewer vectors, which is faster than the graph, and exact.
    pub exact_below: usize,
    /// Once that saves so much memory, the index replaces its embeddings by codes of one bit for each number, for good.
    pub codes_above_bytes: usize,
    /// A new part begins once the last one has so many vectors, and a quarter of those before it. At least 1.
    pub part_rows: usize,
    /// Threads that build the graph at most, while nobody searches.
    pub threads: usize,
}

/// Finds more than 95 of the 100 nearest also where clusters overlap.
pub const DEFAULT_EXPANSION_SEARCH: usize = 192;

/// Default of [`IndexConfig::exact_below`]. This crate's tests have few vectors and search the graph.
pub const DEFAULT_EXACT_BELOW: usize = if cfg!(test) { 0 } else { 2_000 };

/// Default of [`IndexConfig::codes_above_bytes`]: about 190,000 embeddings of 768 numbers.
pub const DEFAULT_CODES_ABOVE_BYTES: usize = 256 << 20;

/// Default of [`IndexConfig::part_rows`].
pub const DEFAULT_PART_ROWS: usize = 1_000_000;

impl IndexConfig {
    /// The defaults for embeddings of `dimension` numbers.
    pub fn new(dimension: usize) -> Self {
        Self {
            dimension,
            quantization: Quantization::default(),
            connectivity: 16,
            expansion_add: 128,
            expansion_search: DEFAULT_EXPANSION_SEARCH,
            exact_below: DEFAULT_EXACT_BELOW,
            codes_above_bytes: DEFAULT_CODES_ABOVE_BYTES,
            part_rows: DEFAULT_PART_ROWS,
            threads: (2 * activity::cores()).max(4),
        }
    }

    fn check(&self) -> Result<(), IndexError> {
        if [self.dimension, self.threads, self.expansion_add, self.expansion_search, self.part_rows].contains(&0) {
            return Err(IndexError::Config("dimension, threads, expansions and the size of parts must be at least 1"));
        }
        if self.connectivity < 2 { Err(IndexError::Config("connectivity must be at least 2")) } else { Ok(()) }
    }

    /// Most rows of a part, if all others have `other_rows`. Parts grow with the index, so that searches have few to visit.
    fn part_limit(&self, other_rows: usize) -> usize {
        self.part_rows.max(other_rows / 4)
    }

    fn layout(&self) -> Layout {
        let (dimension, low) = (self.dimension, self.quantization != Quantization::I8);
        // HNSW links twice as many on the ground level.
        Layout { dimension, low, links: 2 * self.connectivity }
    }

    /// Number of candidates that a graph search keeps (HNSW's ef): the configured one times `accuracy`. If this index holds only the
    /// random share `corpus_share` (0 to 1) of the vectors that are searched, that share is enough, plus three standard deviations.
    fn effective_ef(&self, corpus_share: f64, accuracy: f32) -> usize {
        let all = (self.expansion_search as f64 * f64::from(accuracy)).clamp(1.0, MAX_EF);
        share_of(all, corpus_share).max(graph::QUICK_EF as f64).min(all).ceil() as usize
    }
}

/// How many of the `best` are hardly ever exceeded by a random `share` (0 to 1) of all.
fn share_of(best: f64, share: f64) -> f64 {
    const SIGMAS: f64 = 3.0;
    let share = share.clamp(0.0, 1.0);
    (best * share + SIGMAS * (best * share * (1.0 - share)).sqrt()).min(best)
}

/// Upper limit of the candidates that a search keeps.
const MAX_EF: f64 = 100_000.0;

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

/// A hit.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Candidate {
    /// The record's key.
    pub key: u64,
    /// Inner product with the query, −1 to 1 for unit vectors; higher is nearer.
    pub score: f32,
    /// Largest distance of `score` from the exact score, caused by rounding. If the index has codes, one candidate in a hundred is
    /// further off.
    pub error: f32,
}

impl Ranked for Candidate {
    type Id = u64;
    fn score(&self) -> f32 {
        self.score
    }
    fn id(&self) -> &u64 {
        &self.key
    }
}

/// Checks the length, and that all numbers are finite: a NaN would make every score a NaN.
fn validate(vector: &[f32], dimension: usize) -> Result<(), IndexError> {
    if vector.len() != dimension {
        return Err(IndexError::Dimension { expected: dimension, actual: vector.len() });
    }
    if !vector.iter().all(|x| x.is_finite()) {
        return Err(IndexError::NotFinite);
    }
    Ok(())
}
