//! The configuration of a replica's indexes and their maintenance.

use omma_common::ids::FieldId;
use omma_common::schema::stored::has_embeddings;
use omma_index::IndexConfig;
use omma_proto::internal::v1::StoredCollection;
use omma_proto::v1::Quantization;

use super::cache::RecordCache;
use super::recall_targets::RecallTargets;
use crate::disk_space::DiskSpace;
use crate::images::schema_of;
use crate::memory::MemoryMonitor;

/// Default size of the cache of recently read records, in bytes.
const DEFAULT_RECORD_CACHE_BYTES: usize = 16 << 20;

/// Settings of a replica's image state.
#[derive(Debug, Clone)]
pub struct ImagesConfig {
    /// Scalar quantization for collections that do not choose one; `None` selects the default. Hits are always rescored
    /// with the stored embeddings.
    pub default_quantization: Option<omma_index::Quantization>,
    /// Number of threads that build the graph of one collection while no search is running.
    pub index_threads: usize,
    /// Indexes with fewer vectors than this are searched exactly, without their graph.
    pub full_scan_threshold: usize,
    /// Indexes larger than this switch from scalar quantization to a more compact, lossier encoding of their vectors
    /// (*codes*). See [`omma_index::IndexConfig`].
    pub quantize_above_bytes: usize,
    /// An index consists of segments, each with its own HNSW graph. This is the number of vectors in each of its first
    /// segments. See [`omma_index::IndexConfig`].
    pub segment_rows: usize,
    /// The recall targets to which indexes are tuned, shared by all groups.
    pub recall_targets: RecallTargets,
    /// The node's memory budget. Rebuilds and checkpoints wait while too little memory is free.
    pub memory: MemoryMonitor,
    /// Checkpoints are written only while the disk has enough free space.
    pub disk_space: DiskSpace,
    /// Cache of recently read records, shared by all groups.
    pub record_cache: RecordCache,
}

impl Default for ImagesConfig {
    fn default() -> Self {
        // The defaults that are used here do not depend on the dimension.
        let any_dimension = 1;
        let defaults = IndexConfig::new(any_dimension);
        Self {
            default_quantization: None,
            index_threads: crate::runtime::core_count() + 1,
            full_scan_threshold: defaults.exact_below,
            quantize_above_bytes: defaults.codes_above_bytes,
            segment_rows: defaults.segment_rows,
            recall_targets: RecallTargets::default(),
            memory: MemoryMonitor::default(),
            disk_space: DiskSpace::unchecked(),
            record_cache: RecordCache::new(DEFAULT_RECORD_CACHE_BYTES),
        }
    }
}

impl ImagesConfig {
    /// The index configuration for `field`, or `None` if the collection has no such field or it does not hold
    /// embeddings.
    pub(in crate::images) fn index_config(&self, collection: &StoredCollection, field: FieldId) -> Option<IndexConfig> {
        let schema = schema_of(collection);
        let field = schema.fields.get(&field).filter(|field| has_embeddings(field))?;
        let quantization = match schema.quantization() {
            Quantization::Unspecified => self.default_quantization.unwrap_or_default(),
            Quantization::I16 => omma_index::Quantization::I16,
            Quantization::I8 => omma_index::Quantization::I8,
        };
        Some(IndexConfig {
            quantization,
            threads: self.index_threads,
            exact_below: self.full_scan_threshold,
            codes_above_bytes: self.quantize_above_bytes,
            segment_rows: self.segment_rows,
            ..IndexConfig::new(field.dimension as usize)
        })
    }
}
