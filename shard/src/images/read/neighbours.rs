//! What a search of one field asks and finds, and how it reads the embeddings of its candidates.

use std::collections::HashSet;
use std::sync::Arc;

use omma_common::embeddings::Embeddings;
use omma_common::ids::FieldId;
use omma_common::plan::fusion::Score;
use omma_common::topk::Ranked;
use omma_index::attributes::Selection;
use omma_index::dot;
use omma_proto::internal::v1::StoredCollection;

use super::snapshot::Snapshot;
use crate::group::state_machine::StateError;
use crate::images::DocId;
use crate::images::indexes::cache::{CachePart, CachedRecord};
use crate::images::store::documents::{Images, open_embeddings};
use crate::images::store::keys::Version;
use crate::store::TableView;

/// What to look for in the index of a field.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Nearest<'a> {
    pub(crate) field: FieldId,
    /// Of unit length.
    pub(crate) embedding: &'a [f32],
    /// Most images.
    pub(crate) k: usize,
    /// Images that score less may be missing.
    pub(crate) least: f32,
    /// See [`omma_index::SearchOptions::accuracy`].
    pub(crate) accuracy: f32,
}

/// The documents that a search may return.
#[derive(Clone, Default)]
pub(crate) struct Scope {
    /// `None`: all.
    pub(crate) allowed: Option<Selection>,
    /// But not these. The index does not know of them, and so searches as quickly as without a filter.
    pub(crate) skipped: HashSet<DocId>,
    /// One of them that the index does not even visit: see `Query.leave_one_out`.
    pub(crate) left_out: Option<DocId>,
    /// See `GroupQuery.max_ties`.
    pub(crate) max_ties: Option<u32>,
}

/// An image with its exact score.
pub(crate) struct Neighbour {
    pub(crate) doc: DocId,
    pub(crate) score: Score,
    pub(crate) record: Arc<CachedRecord>,
}

impl Ranked for Neighbour {
    type Id = str;

    fn score(&self) -> f32 {
        self.score.value
    }

    fn id(&self) -> &str {
        &self.record.id
    }
}

/// The highest score among `embeddings`. Of equal ones, the first.
pub(crate) fn best_part(query: &[f32], embeddings: &Embeddings) -> Option<Score> {
    // Rounding can make an embedding a little longer than 1.
    let score = |(place, numbers)| Score {
        value: dot(query, numbers).clamp(-1.0, 1.0),
        place,
    };
    let fitting = embeddings.iter().filter(|(_, numbers)| numbers.len() == query.len());
    fitting
        .map(score)
        .reduce(|best, next| if next.value > best.value { next } else { best })
}

/// Reads the embeddings of one field in a snapshot, through the cache. Other threads can help with clones. The caller checks that
/// a version is visible.
#[derive(Clone)]
pub(super) struct EmbeddingReader {
    table: TableView,
    collection: Arc<StoredCollection>,
    cache: CachePart,
    field: FieldId,
}

impl Snapshot {
    pub(super) fn reader(&self, field: FieldId) -> EmbeddingReader {
        let (table, collection) = (self.moment.table.clone(), self.moment.collection.clone());
        EmbeddingReader {
            table,
            collection,
            cache: self.data.cache.clone(),
            field,
        }
    }
}

impl EmbeddingReader {
    fn images(&self) -> Images<'_, TableView> {
        Images {
            table: &self.table,
            collection: &self.collection,
        }
    }

    fn read(&self, doc: DocId, version: Version) -> Result<Option<Embeddings>, StateError> {
        let value = self
            .images()
            .value(self.field, doc)?
            .filter(|value| value.version == version);
        value.map(|value| open_embeddings(&value.bytes)).transpose()
    }

    /// The id of a document with its embeddings; `None` unless they have this version.
    pub(super) fn record(&self, doc: DocId, version: Version) -> Result<Option<Arc<CachedRecord>>, StateError> {
        let place = (self.collection.uid, self.field, version);
        if let Some(cached) = self.cache.get(place) {
            return Ok(Some(cached));
        }
        let Some(embeddings) = self.read(doc, version)? else {
            return Ok(None);
        };
        let record = Arc::new(CachedRecord {
            id: self.images().known_record(doc)?.id,
            embeddings,
        });
        self.cache.insert(place, record.clone());
        Ok(Some(record))
    }

    /// The score of these embeddings. It does not read their record, and so caches nothing.
    pub(super) fn score(&self, doc: DocId, version: Version, query: &[f32]) -> Result<Option<Score>, StateError> {
        match self.cache.get((self.collection.uid, self.field, version)) {
            Some(cached) => Ok(best_part(query, &cached.embeddings)),
            None => Ok(self
                .read(doc, version)?
                .and_then(|embeddings| best_part(query, &embeddings))),
        }
    }
}
