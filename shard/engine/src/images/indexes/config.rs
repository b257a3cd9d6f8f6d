//! The configuration of a replica's indexes and their maintenance.

use omma_cluster::schema::stored::has_embeddings;
use omma_common::cpu::core_count;
use omma_common::ids::FieldId;
use omma_index::{IndexConfig, IndexKind};
use omma_proto::v1::{IndexType, Quantization};
use omma_proto_internal::v1::StoredCollection;
use omma_raft::disk_space::DiskSpace;
use omma_server::background::BackgroundBudget;

use super::cache::RecordCache;
use super::query_samples::QuerySamples;
use super::recall_targets::RecallTargets;
use crate::images::schema_of;
use crate::memory::MemoryMonitor;

/// Default size of the cache of recently read records, in bytes.
const DEFAULT_RECORD_CACHE_BYTES: usize = 16 << 20;

/// Settings for building and maintaining a replica's indexes, and the node's resources that all replicas share.
#[derive(Debug, Clone)]
pub struct IndexingConfig {
    /// Scalar quantization for collections that do not choose one. `None` selects `I16`. Hits are always rescored with
    /// the stored embeddings.
    pub default_quantization: Option<omma_index::Quantization>,
    /// Number of threads that build the HNSW graph of one collection while no search is running.
    pub index_threads: usize,
    /// See [`IndexConfig::full_scan_threshold`].
    pub full_scan_threshold: usize,
    /// See [`IndexConfig::ivf_threshold`].
    pub ivf_threshold: usize,
    /// See [`IndexConfig::max_segment_size`].
    pub max_segment_size: usize,
    /// The recall targets for which indexes are calibrated, shared by all replicas on this node.
    pub recall_targets: RecallTargets,
    /// The typical queries for which indexes are optimized, shared by all replicas on this node.
    pub query_samples: QuerySamples,
    /// The node's memory budget. Rebuilds and checkpoints wait while too little memory is free.
    pub memory: MemoryMonitor,
    /// The node's CPU budget, which slows indexing down while the node serves searches.
    pub background: BackgroundBudget,
    /// Checkpoints are written only while the disk has enough free space.
    pub disk_space: DiskSpace,
    /// Cache of recently read records, shared by all replicas on this node.
    pub record_cache: RecordCache,
}

impl Default for IndexingConfig {
    fn default() -> Self {
        Self {
            default_quantization: None,
            index_threads: core_count() + 1,
            full_scan_threshold: omma_index::DEFAULT_FULL_SCAN_THRESHOLD,
            ivf_threshold: omma_index::DEFAULT_IVF_THRESHOLD,
            max_segment_size: omma_index::DEFAULT_MAX_SEGMENT_SIZE,
            recall_targets: RecallTargets::default(),
            query_samples: QuerySamples::default(),
            memory: MemoryMonitor::default(),
            background: BackgroundBudget::default(),
            disk_space: DiskSpace::unchecked(),
            record_cache: RecordCache::new(DEFAULT_RECORD_CACHE_BYTES),
        }
    }
}

impl IndexingConfig {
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
        let kind = match schema.index() {
            IndexType::Unspecified | IndexType::Auto => IndexKind::Auto,
            IndexType::Hnsw => IndexKind::Hnsw,
        };
        Some(IndexConfig {
            kind,
            quantization,
            threads: self.index_threads,
            full_scan_threshold: self.full_scan_threshold,
            ivf_threshold: self.ivf_threshold,
            max_segment_size: self.max_segment_size,
            ..IndexConfig::new(field.dimension as usize)
        })
    }
}
