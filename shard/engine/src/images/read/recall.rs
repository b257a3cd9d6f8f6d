//! Measures search recall by repeating a query as an exact search, and counting the hits that the index missed.
//!
//! For an IVF index, the ground truth comes from an exhaustive search of its quantized vectors (*codes*) instead.
//! Reading all of its full embeddings would take too long, and would evict the page cache.
//!
//! *Slots* are hash slots: the partitions of the image IDs that are assigned to shard groups. The *table* is the
//! keyspace of the node's key-value store in which a replica keeps its image records.

use omma_cluster::uid::CollectionUid;
use omma_common::ids::FieldId;
use omma_common::topk::TopK;
use omma_index::attributes::Selection;
use omma_index::{AllowList, SearchOptions};
use omma_proto::v1::Filter;
use omma_proto_internal::v1::GroupHit;
use omma_raft::LogIndex;
use omma_raft::store::Table;

use super::neighbors::{KnnQuery, SearchScope, best_embedding_score};
use crate::error::StateError;
use crate::images::state::ImageState;
use crate::images::store::documents::{decode_embeddings, scan_field_values};
use crate::images::store::keys;

/// A query, with the hits that were returned for it.
#[derive(Debug, Clone)]
pub struct RecallSample {
    /// The collection that was searched.
    pub uid: CollectionUid,
    /// The field that was searched.
    pub field: FieldId,
    /// The query vector, normalized to unit length.
    pub query: Vec<f32>,
    /// The filter of the query. It is evaluated again when the measurement begins.
    pub filter: Option<Filter>,
    /// Number of requested hits.
    pub k: usize,
    /// The hits that were returned.
    pub hits: Vec<GroupHit>,
    /// The search saw at least all log entries up to this index.
    pub applied_index: LogIndex,
}

/// The recall of one query, as the ratio `found / expected`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Recall {
    /// Number of hits in the exact result.
    pub expected: usize,
    /// How many of the expected hits were returned. Hits with equal scores are interchangeable.
    pub found: usize,
}

/// Number of records scored between two calls of `may_continue`.
const RECORDS_PER_CHECK: usize = 256;

impl ImageState {
    /// Measures the recall of one query. Images that were written or deleted after the query are ignored.
    ///
    /// `may_continue` is called periodically, and may block to throttle the work. If it returns `false`, the
    /// measurement is abandoned and the result is `None`.
    ///
    /// # Errors
    /// Fails if the collection or the field is dropped, or if the table cannot be read.
    pub fn measure_recall(
        &self,
        sample: &RecallSample,
        mut may_continue: impl FnMut() -> bool,
    ) -> Result<Option<Recall>, StateError> {
        let data = self.data();
        let (snapshot, allowed) = self.snapshot_and_select(sample.uid, None, |evaluator| {
            let filter = sample.filter.as_ref()?;
            Some(evaluator.select_ignoring_expiry_and_slots(filter))
        })?;

        // Both branches drop the snapshot before `may_continue` blocks, because it retains old data in the store.
        let vector_index = snapshot.view.vectors.get(&sample.field);
        let ground_truth = if vector_index.is_some_and(|vector_index| vector_index.index.has_sealed_segments()) {
            let query = KnnQuery {
                field: sample.field,
                embedding: &sample.query,
                k: sample.k,
                min_score: f32::MIN,
                accuracy: SearchOptions::EXACT,
            };
            let scope = SearchScope {
                allowed,
                ..SearchScope::default()
            };
            let neighbors = snapshot.search_nearest(query, &scope)?;
            drop(snapshot);
            let hits = neighbors.iter().map(|hit| (hit.record.id.as_str(), hit.score.value));
            let scores = self.unchanged_scores(sample, hits)?;
            may_continue().then_some(scores)
        } else {
            drop(snapshot);
            exact_scores(&data.table, sample, allowed.as_ref(), may_continue)?
        };

        let hits = sample.hits.iter().map(|hit| (hit.id.as_str(), hit.score));
        let scores = self.unchanged_scores(sample, hits)?;
        // Hits that were deleted or rewritten since the query cannot be in the ground truth, so `k` shrinks by as many.
        let changed_hit_count = sample.hits.len() - scores.len();
        Ok(ground_truth.map(|exact| compute_recall(&exact, &scores, sample.k.saturating_sub(changed_hit_count))))
    }

    /// The scores of the `(id, score)` hits whose embeddings still exist and were written before the query.
    fn unchanged_scores<'a>(
        &self,
        sample: &RecallSample,
        hits: impl Iterator<Item = (&'a str, f32)>,
    ) -> Result<Vec<f32>, StateError> {
        let mut scores = Vec::new();
        for (id, score) in hits {
            let document = self
                .collection_snapshot(sample.uid)?
                .find_document(id, [sample.field])?
                .unwrap_or_default();
            // A value's version encodes the Raft log index at which it was written.
            let version = document.versions.get(&sample.field);
            if version.is_some_and(|version| keys::log_index_of(*version) <= sample.applied_index) {
                scores.push(score);
            }
        }
        Ok(scores)
    }
}

/// Scans the `allowed` embeddings that are older than the query, and returns the top `k` scores in descending order.
///
/// No iterator is open while `may_continue` blocks, because it would retain old data in the store (see
/// [`Table::snapshot_view`]).
fn exact_scores(
    table: &Table,
    sample: &RecallSample,
    allowed: Option<&Selection>,
    mut may_continue: impl FnMut() -> bool,
) -> Result<Option<Vec<f32>>, StateError> {
    let mut top = TopK::new(sample.k);
    let mut next_doc = 0;
    while may_continue() {
        let first_doc = next_doc;
        for entry in scan_field_values(table, sample.uid, sample.field, first_doc).take(RECORDS_PER_CHECK) {
            let (doc, value) = entry?;
            // A document ID encodes the log index at which the image was stored, and the scan is in ID order. So once
            // an image is newer than the query, all following images are too.
            if keys::log_index_of(doc) > sample.applied_index {
                break;
            }
            next_doc = doc + 1;
            if allowed.is_some_and(|allowed| !allowed.contains(doc)) {
                continue;
            }
            let score = best_embedding_score(&sample.query, &decode_embeddings(&value.bytes)?);
            // An older image may still have received this embedding after the query, for example from a backfill.
            let predates_query = keys::log_index_of(value.version) <= sample.applied_index;
            if predates_query && let Some(score) = score {
                top.push((doc, score.value));
            }
        }
        let is_scan_complete = next_doc == first_doc;
        if is_scan_complete {
            return Ok(Some(top.into_sorted().iter().map(|(_, score)| *score).collect()));
        }
    }
    Ok(None)
}

/// Computes the recall of the `returned` scores against the best `k` of the `exact` scores, which are in descending
/// order.
fn compute_recall(exact: &[f32], returned: &[f32], k: usize) -> Recall {
    let exact = &exact[..exact.len().min(k)];
    let Some(kth_score) = exact.last() else {
        return Recall { expected: 0, found: 0 };
    };
    let found = returned.iter().filter(|score| *score >= kth_score).count();
    Recall {
        expected: exact.len(),
        found: found.min(exact.len()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn misses_are_counted_and_ties_are_not_misses() {
        let recall = |exact: &[f32], returned: &[f32], k| {
            let Recall { expected, found } = compute_recall(exact, returned, k);
            (expected, found)
        };
        assert_eq!(recall(&[0.9, 0.8, 0.7], &[0.9, 0.8, 0.7], 3), (3, 3));
        assert_eq!(recall(&[0.9, 0.8, 0.7], &[0.9, 0.7, 0.6], 3), (3, 2));
        assert_eq!(recall(&[0.9, 0.8, 0.8], &[0.9, 0.8, 0.8], 2), (2, 2));
        assert_eq!(
            recall(&[0.9, 0.8, 0.7], &[0.9, 0.8], 2),
            (2, 2),
            "one hit was deleted since"
        );
        assert_eq!(recall(&[], &[], 3), (0, 0));
    }
}
