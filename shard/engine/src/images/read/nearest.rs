//! Nearest-neighbor search on one field.
//!
//! The vector index returns candidates, which are then rescored with their stored embeddings. The scores are therefore
//! identical on every replica, even though the indexes differ.
//!
//! The index identifies a candidate by its *version*, the position in the Raft log of the write that stored its
//! embeddings. A *document* is a stored image. Image IDs hash to *slots*, which are assigned to shard groups. During
//! resharding, a group also holds images outside the slots that a search requests.

use std::sync::Arc;

use omma_cluster::plan::fusion::Score;
use omma_common::ids::FieldId;
use omma_common::topk::TopK;
use omma_index::{AllowList, Candidate, Collector, SearchOptions, SearchWork, Threshold};

use super::batch::read_all;
use super::neighbors::{EmbeddingReader, KnnQuery, Neighbor, SearchScope, best_embedding_score};
use super::snapshot::ReadSnapshot;
use crate::error::StateError;
use crate::images::DocId;
use crate::images::indexes::cache::CachedRecord;
use crate::images::indexes::vector::VectorIndex;
use crate::images::store::keys::Version;

/// Computes the exact scores of the candidates of one search.
struct Rescorer<'a> {
    snapshot: &'a ReadSnapshot,
    scope: &'a SearchScope,
    vector_index: &'a Arc<VectorIndex>,
    reader: EmbeddingReader,
    query: Arc<[f32]>,
    /// Whether to read each candidate's image ID along with its embeddings. The ID is needed to check that the image is
    /// in one of the requested hash slots.
    should_read_ids: bool,
}

impl Rescorer<'_> {
    fn search_options<'a>(&self, query: KnnQuery, allowed: Option<&'a dyn AllowList>) -> SearchOptions<'a> {
        let unseen_doc = self.scope.unseen_doc;
        SearchOptions {
            k: query.k,
            accuracy: query.accuracy,
            allowed,
            min_score: query.min_score,
            max_ties: self.scope.tie_limit(),
            // For leave-one-out recall measurements, the search acts as if this document were not indexed.
            held_out_key: unseen_doc.and_then(|doc| self.snapshot.visible_version(self.vector_index, doc)),
        }
    }

    /// The exact score of each of `versions`, or `None` for a version that the search must not return.
    fn rescore(&self, versions: &[Version]) -> Result<Vec<Option<f32>>, StateError> {
        let eligible: Vec<Version> = versions
            .iter()
            .copied()
            .filter(|version| self.is_eligible(*version))
            .collect();
        let mut scores = eligible.iter().zip(self.read_scores(&eligible)?).peekable();

        // `eligible` has the same order as `versions`. If the next score belongs to another version, this version was
        // not eligible, and gets `None`.
        let aligned = versions.iter().map(|version| {
            let (_, score) = scores.next_if(|(scored, _)| *scored == version)?;
            score.map(|score| score.value)
        });
        Ok(aligned.collect())
    }

    /// Whether `version` is visible in the snapshot, and its document is not excluded.
    fn is_eligible(&self, version: Version) -> bool {
        let excluded_docs = &self.scope.excluded_docs;
        self.vector_index.is_visible(version, self.snapshot.view.applied_index)
            && (excluded_docs.is_empty() || !excluded_docs.contains(&self.vector_index.doc_for_version(version)))
    }

    /// Reads and scores the embeddings of `versions`. The score is `None` if the value is gone or outside the requested
    /// slots.
    fn read_scores(&self, versions: &[Version]) -> Result<Vec<Option<Score>>, StateError> {
        self.snapshot.search_work.lock().rescored_keys += versions.len();
        if self.should_read_ids {
            let score = |record: Option<Arc<CachedRecord>>| {
                let record = record.filter(|record| self.snapshot.is_in_requested_slots(&record.id))?;
                best_embedding_score(&self.query, &record.embeddings)
            };
            return self
                .read_records(versions)
                .into_iter()
                .map(|record| record.map(score))
                .collect();
        }

        let reader = self.reader.clone();
        let vector_index = self.vector_index.clone();
        let query = self.query.clone();
        let scores = read_all(versions, move |version| {
            reader.score(vector_index.doc_for_version(version), version, &query)
        });
        scores.into_iter().collect()
    }

    /// Reads the image ID and the embeddings of each of `versions`.
    fn read_records(&self, versions: &[Version]) -> Vec<Result<Option<Arc<CachedRecord>>, StateError>> {
        let reader = self.reader.clone();
        let vector_index = self.vector_index.clone();
        read_all(versions, move |version| {
            reader.read_record(vector_index.doc_for_version(version), version)
        })
    }
}

/// Passes the candidates that a search may return to another collector, with document IDs instead of versions as keys.
struct DocumentCollector<'a> {
    rescorer: Rescorer<'a>,
    inner: &'a mut dyn Collector,
}

impl Collector for DocumentCollector<'_> {
    fn threshold(&self) -> Threshold {
        self.inner.threshold()
    }

    fn collect(&mut self, mut candidates: Vec<Candidate>) -> Option<()> {
        candidates.retain(|candidate| self.rescorer.is_eligible(candidate.key));
        for candidate in &mut candidates {
            candidate.key = self.rescorer.vector_index.doc_for_version(candidate.key);
        }
        self.inner.collect(candidates)
    }
}

impl ReadSnapshot {
    /// Finds the nearest images within `scope`, in descending order of score.
    ///
    /// # Errors
    /// Fails if the field is dropped, or if an embedding cannot be read.
    pub(crate) fn search_nearest(&self, query: KnnQuery, scope: &SearchScope) -> Result<Vec<Neighbor>, StateError> {
        let KnnQuery {
            field,
            embedding,
            k,
            min_score,
            ..
        } = query;
        let Some(rescorer) = self.rescorer(field, embedding, scope)? else {
            return Ok(Vec::new());
        };
        let vector_index = rescorer.vector_index;
        let result = vector_index.with_allow_list(scope.allowed.as_ref(), |allowed| {
            let options = rescorer.search_options(query, allowed);
            vector_index
                .index
                .search(embedding, &options, |versions| rescorer.rescore(versions))
        })?;
        self.search_work.lock().compared_vectors += result.work.compared_vectors;

        let versions: Vec<Version> = result
            .hits
            .iter()
            .filter(|hit| hit.score >= min_score)
            .map(|hit| hit.key)
            .collect();
        let mut top = TopK::new(k);
        for (version, record) in versions.iter().zip(rescorer.read_records(&versions)) {
            if let Some(record) = record?
                && let Some(score) = best_embedding_score(embedding, &record.embeddings)
            {
                top.push(Neighbor {
                    doc: vector_index.doc_for_version(*version),
                    score,
                    record,
                });
            }
        }
        Ok(top.into_sorted())
    }

    /// Passes estimated scores of the images in `scope` to `collector`, without reading stored embeddings. The keys of
    /// the candidates are document IDs. They may include images that have just been deleted or are outside the
    /// requested slots. See [`omma_index::LiveIndex::collect`].
    pub(crate) fn collect_nearest(
        &self,
        query: KnnQuery,
        scope: &SearchScope,
        collector: &mut dyn Collector,
    ) -> Result<(), StateError> {
        let Some(rescorer) = self.rescorer(query.field, query.embedding, scope)? else {
            return Ok(());
        };
        let vector_index = rescorer.vector_index;
        let mut collector = DocumentCollector {
            rescorer,
            inner: collector,
        };
        let compared_vectors = vector_index.with_allow_list(scope.allowed.as_ref(), |allowed| {
            let options = collector.rescorer.search_options(query, allowed);
            vector_index.index.collect(query.embedding, &options, &mut collector)
        })?;
        self.search_work.lock().compared_vectors += compared_vectors;
        Ok(())
    }

    /// The similarity between `embedding` and each document's value for `field`, or `None` if it has no such value.
    pub(crate) fn score_documents(
        &self,
        field: FieldId,
        embedding: &[f32],
        docs: &[DocId],
    ) -> Result<Vec<Option<Score>>, StateError> {
        let scope = SearchScope::default();
        let Some(rescorer) = self.rescorer(field, embedding, &scope)? else {
            return Ok(vec![None; docs.len()]);
        };
        let versions: Vec<Option<Version>> = docs
            .iter()
            .map(|doc| self.visible_version(rescorer.vector_index, *doc))
            .collect();
        let visible_versions: Vec<Version> = versions.iter().flatten().copied().collect();
        let mut scores = rescorer.read_scores(&visible_versions)?.into_iter();
        Ok(versions
            .iter()
            .map(|version| version.and_then(|_| scores.next().flatten()))
            .collect())
    }

    /// Whether a document has a value for the vector field `field`. This reads nothing from storage.
    pub fn has_embedding(&self, field: FieldId, doc: DocId) -> bool {
        self.view.vectors.get(&field).is_some_and(|vector_index| {
            self.visible_version(vector_index, doc)
                .is_some_and(|version| vector_index.index.contains(version))
        })
    }

    /// The total cost of the vector searches on this snapshot so far.
    pub(crate) fn search_work(&self) -> SearchWork {
        *self.search_work.lock()
    }

    /// Creates the rescorer for one search. Returns `None` if no value has been written to `field` yet.
    fn rescorer<'a>(
        &'a self,
        field: FieldId,
        embedding: &[f32],
        scope: &'a SearchScope,
    ) -> Result<Option<Rescorer<'a>>, StateError> {
        self.ensure_field_not_dropped(field)?;
        Ok(self.view.vectors.get(&field).map(|vector_index| Rescorer {
            snapshot: self,
            scope,
            vector_index,
            reader: self.embedding_reader(field),
            query: Arc::from(embedding),
            // A slot filter needs the image IDs. They are also read if the index has no IVF segments: nearly all of its
            // candidates then become hits, whose IDs are needed anyway.
            should_read_ids: self.slot_filter.is_some() || !vector_index.index.has_sealed_segments(),
        }))
    }

    /// The newest version of a document's embeddings that is visible in this snapshot.
    fn visible_version(&self, vector_index: &VectorIndex, doc: DocId) -> Option<Version> {
        let mut versions = Vec::new();
        vector_index.for_each_version(doc, |version| versions.push(version));
        versions
            .into_iter()
            .rfind(|version| vector_index.is_visible(*version, self.view.applied_index))
    }
}
