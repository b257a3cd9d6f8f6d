//! The settings of indexes, and of the work on them.

use omma_common::ids::FieldId;
use omma_common::schema::stored::has_embeddings;
use omma_index::IndexConfig;
use omma_proto::internal::v1::StoredCollection;
use omma_proto::v1::Quantization;

use super::cache::RecordCache;
use super::goals::Goals;
use crate::disk_space::DiskSpace;
use crate::images::schema_of;
use crate::memory::Memory;

/// Default size of the cache of recently read records, in bytes.
const DEFAULT_RECORD_CACHE_BYTES: usize = 16 << 20;

/// Settings of a replica's image state.
#[derive(Debug, Clone)]
pub struct ImagesConfig {
    /// Precision of the vectors in the index; `None`: the default. The stored embeddings rank the hits.
    pub precision: Option<omma_index::Quantization>,
    /// Threads that build the graph of one collection while no search is running.
    pub index_threads: usize,
    /// Searches scan smaller collections instead of searching their graphs.
    pub exact_below: usize,
    /// Larger indexes keep codes: see [`omma_index::IndexConfig`].
    pub codes_above_bytes: usize,
    /// Size of the first segments of an index: see [`omma_index::IndexConfig`].
    pub segment_rows: usize,
    /// What the indexes tune themselves for. All groups share it.
    pub goals: Goals,
    /// Rebuilds and checkpoints wait while too little is free.
    pub memory: Memory,
    /// Checkpoints are written only while the disk has enough free space.
    pub disk_space: DiskSpace,
    /// Cache of recently read records, shared by all groups.
    pub record_cache: RecordCache,
}

impl Default for ImagesConfig {
    fn default() -> Self {
        let IndexConfig {
            exact_below,
            codes_above_bytes,
            segment_rows,
            ..
        } = IndexConfig::new(1);
        Self {
            precision: None,
            index_threads: crate::runtime::cores() + 1,
            exact_below,
            codes_above_bytes,
            segment_rows,
            goals: Goals::default(),
            memory: Memory::default(),
            disk_space: DiskSpace::unchecked(),
            record_cache: RecordCache::new(DEFAULT_RECORD_CACHE_BYTES),
        }
    }
}

impl ImagesConfig {
    /// The configuration of the index of a collection's `field`; `None` if it has no such field with embeddings.
    pub(in crate::images) fn index(&self, stored: &StoredCollection, field: FieldId) -> Option<IndexConfig> {
        let schema = schema_of(stored);
        let dimension = schema
            .fields
            .get(&field)
            .filter(|field| has_embeddings(field))?
            .dimension as usize;
        let precision = match schema.quantization() {
            Quantization::Unspecified => self.precision.unwrap_or_default(),
            Quantization::I16 => omma_index::Quantization::I16,
            Quantization::I8 => omma_index::Quantization::I8,
        };
        let Self {
            index_threads: threads,
            exact_below,
            codes_above_bytes,
            segment_rows,
            ..
        } = *self;
        Some(IndexConfig {
            quantization: precision,
            threads,
            exact_below,
            codes_above_bytes,
            segment_rows,
            ..IndexConfig::new(dimension)
        })
    }
}
