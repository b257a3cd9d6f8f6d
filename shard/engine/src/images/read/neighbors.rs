//! The query and result types of a nearest-neighbor search on one field, and the reader that loads candidates for
//! rescoring.
//!
//! The *version* of a field value is the position in the Raft log of the write that stored it. A *document* is a stored
//! image. A value can hold several embeddings, each for one *region*, that is, one part of the image.
//!
//! The *table* is the keyspace of the node's key-value store in which a replica keeps its image records.

use std::collections::HashSet;
use std::sync::Arc;

use omma_cluster::embeddings::Embeddings;
use omma_cluster::plan::fusion::Score;
use omma_cluster::uid::HasUid;
use omma_common::ids::FieldId;
use omma_common::topk::Ranked;
use omma_index::attributes::Selection;
use omma_index::{SearchOptions, dot};
use omma_proto_internal::v1::StoredCollection;
use omma_raft::store::TableView;

use super::snapshot::ReadSnapshot;
use crate::error::StateError;
use crate::images::DocId;
use crate::images::indexes::cache::{CacheNamespace, CachedRecord};
use crate::images::store::documents::{DocumentReader, decode_embeddings};
use crate::images::store::keys::Version;

/// A k-nearest-neighbor query on one field.
#[derive(Debug, Clone, Copy)]
pub(crate) struct KnnQuery<'a> {
    pub(crate) field: FieldId,
    /// The query vector, normalized to unit length.
    pub(crate) embedding: &'a [f32],
    /// Maximum number of hits.
    pub(crate) k: usize,
    /// The score threshold. Images with a lower score may be omitted.
    pub(crate) min_score: f32,
    /// Trades latency for recall; 1 is the default. See [`omma_index::SearchOptions::accuracy`].
    pub(crate) accuracy: f32,
}

/// The documents that a search may return.
#[derive(Clone, Default)]
pub(crate) struct SearchScope {
    /// The documents that match the filter, or `None` if there is no filter.
    pub(crate) allowed: Option<Selection>,
    /// Documents to exclude. They are dropped during rescoring, so the index search is as fast as one without a filter.
    pub(crate) excluded_docs: HashSet<DocId>,
    /// A document that the search treats as if it had never been indexed: an HNSW search does not even pass through
    /// it. Used for leave-one-out recall measurements; see `Query.treat_as_unseen`.
    pub(crate) unseen_doc: Option<DocId>,
    /// Limits the number of extra candidates that are considered because they tie with the last hit. See
    /// `GroupQuery.max_ties`.
    pub(crate) max_ties: Option<u32>,
}

impl SearchScope {
    /// Returns the part of the scope that is in `selection`.
    pub(crate) fn intersection(&self, selection: &Selection) -> Self {
        let allowed = match &self.allowed {
            Some(allowed) => allowed.intersection(selection),
            None => selection.clone(),
        };
        Self {
            allowed: Some(allowed),
            excluded_docs: self.excluded_docs.clone(),
            ..*self
        }
    }

    /// The maximum number of extra candidates that are rescored because they tie with the last hit.
    pub(crate) fn tie_limit(&self) -> usize {
        let default = SearchOptions::new(0).max_ties;
        self.max_ties.map_or(default, |limit| default.min(limit as usize))
    }
}

/// An image with its exact score.
pub(crate) struct Neighbor {
    pub(crate) doc: DocId,
    pub(crate) score: Score,
    pub(crate) record: Arc<CachedRecord>,
}

impl Ranked for Neighbor {
    type Id = str;

    fn score(&self) -> f32 {
        self.score.value
    }

    fn id(&self) -> &str {
        &self.record.id
    }
}

/// The highest cosine similarity between `query` and any of `embeddings`, with the region of that embedding. The first
/// embedding wins a tie. Returns `None` if no embedding has the query's dimension.
pub fn best_embedding_score(query: &[f32], embeddings: &Embeddings) -> Option<Score> {
    // Clamp the score, because rounding can make an embedding's norm slightly greater than 1.
    let score = |(region, embedding)| Score {
        value: dot(query, embedding).clamp(-1.0, 1.0),
        region,
    };
    let comparable = embeddings
        .iter()
        .filter(|(_, embedding)| embedding.len() == query.len());
    comparable
        .map(score)
        .reduce(|best, next| if next.value > best.value { next } else { best })
}

/// Reads the embeddings of one field from a snapshot, through the cache. Clones can be used on other threads.
///
/// The caller must check that a version is visible in the snapshot, because the cache does not.
#[derive(Clone)]
pub(super) struct EmbeddingReader {
    table: TableView,
    collection: Arc<StoredCollection>,
    cache: CacheNamespace,
    field: FieldId,
}

impl ReadSnapshot {
    pub(super) fn embedding_reader(&self, field: FieldId) -> EmbeddingReader {
        EmbeddingReader {
            table: self.view.table.clone(),
            collection: self.view.collection.clone(),
            cache: self.data.cache.clone(),
            field,
        }
    }
}

impl EmbeddingReader {
    fn images(&self) -> DocumentReader<'_, TableView> {
        DocumentReader {
            table: &self.table,
            collection: &self.collection,
        }
    }

    fn read(&self, doc: DocId, version: Version) -> Result<Option<Embeddings>, StateError> {
        let value = self
            .images()
            .value(self.field, doc)?
            .filter(|value| value.version == version);
        value.map(|value| decode_embeddings(&value.bytes)).transpose()
    }

    /// Reads and caches a document's image ID and embeddings. Returns `None` if its value does not have this `version`.
    pub(super) fn read_record(&self, doc: DocId, version: Version) -> Result<Option<Arc<CachedRecord>>, StateError> {
        let cache_key = (self.collection.uid(), self.field, version);
        if let Some(cached) = self.cache.get(cache_key) {
            return Ok(Some(cached));
        }
        let Some(embeddings) = self.read(doc, version)? else {
            return Ok(None);
        };
        let record = Arc::new(CachedRecord {
            id: self.images().existing_record(doc)?.id,
            embeddings,
        });
        self.cache.insert(cache_key, record.clone());
        Ok(Some(record))
    }

    /// Scores one version of a document's embeddings. A cache miss does not fill the cache, because that would need a
    /// second lookup for the image ID.
    pub(super) fn score(&self, doc: DocId, version: Version, query: &[f32]) -> Result<Option<Score>, StateError> {
        match self.cache.get((self.collection.uid(), self.field, version)) {
            Some(cached) => Ok(best_embedding_score(query, &cached.embeddings)),
            None => Ok(self
                .read(doc, version)?
                .and_then(|embeddings| best_embedding_score(query, &embeddings))),
        }
    }
}
