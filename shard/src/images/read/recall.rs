//! Measures the recall of searches: repeats a query by exact search, and counts what the index missed.

use omma_common::ids::VectorId;
use omma_common::topk::TopK;
use omma_proto::internal::v1::GroupHit;

use super::regions::best_part;
use crate::group::state_machine::StateError;
use crate::images::persist::embeddings::embeddings_from;
use crate::images::persist::keys;
use crate::images::persist::records::key_of;
use crate::images::state::ImageState;
use omma_index::Candidate;

/// A query and its answer.
#[derive(Debug, Clone)]
pub struct AnsweredQuery {
    /// The collection.
    pub uid: u64,
    /// Its named vector.
    pub vector: VectorId,
    /// Unit length.
    pub query: Vec<f32>,
    /// Number of requested hits.
    pub k: usize,
    /// The answer.
    pub hits: Vec<GroupHit>,
    /// The answer covers at least all log entries up to this index.
    pub applied: u64,
}

/// The recall of one answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Recall {
    /// Number of hits in the exact answer.
    pub expected: usize,
    /// How many of these the measured answer has; hits with equal scores count as equal.
    pub found: usize,
}

/// Records that are compared between two calls of `may_continue`.
const RECORDS_PER_CHECK: usize = 64;

impl ImageState {
    /// Measures the recall of one answer by comparing the query with every record. Now and then calls `may_continue`, which
    /// may block; if it returns false, the result is `None`. Ignores images that were put or deleted since the answer.
    pub fn recall(
        &self,
        answered: &AnsweredQuery,
        mut may_continue: impl FnMut() -> bool,
    ) -> Result<Option<Recall>, StateError> {
        let data = self.data();
        let mut top = TopK::new(answered.k);
        for (nth, entry) in embeddings_from(&data.table, answered.uid, answered.vector, 0).enumerate() {
            if nth % RECORDS_PER_CHECK == 0 && !may_continue() {
                return Ok(None);
            }
            let (key, embedding) = entry?;
            if keys::index_of(key) <= answered.applied
                && let Some((score, _)) = best_part(&answered.query, &embedding)
            {
                top.push(Candidate { key, score, error: 0.0 });
            }
        }
        let mut scores = Vec::with_capacity(answered.hits.len());
        for hit in &answered.hits {
            let key = key_of(&data.table, answered.uid, &hit.id)?;
            if key.is_some_and(|key| keys::index_of(key) <= answered.applied) {
                scores.push(hit.score);
            }
        }
        let gone = answered.hits.len() - scores.len();
        let exact: Vec<f32> = top.into_sorted().iter().map(|candidate| candidate.score).collect();
        Ok(Some(compare(&exact, &scores, answered.k.saturating_sub(gone))))
    }
}

/// Both slices contain scores; `exact` is sorted, best first. Only the best `k` exact hits are expected.
fn compare(exact: &[f32], answer: &[f32], k: usize) -> Recall {
    let exact = &exact[..exact.len().min(k)];
    let Some(least) = exact.last() else { return Recall { expected: 0, found: 0 } };
    let found = answer.iter().filter(|score| *score >= least).count();
    Recall { expected: exact.len(), found: found.min(exact.len()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn misses_are_counted_and_ties_are_not_misses() {
        let of = |exact: &[f32], answer: &[f32], k| {
            let Recall { expected, found } = compare(exact, answer, k);
            (expected, found)
        };
        assert_eq!(of(&[0.9, 0.8, 0.7], &[0.9, 0.8, 0.7], 3), (3, 3));
        assert_eq!(of(&[0.9, 0.8, 0.7], &[0.9, 0.7, 0.6], 3), (3, 2));
        assert_eq!(of(&[0.9, 0.8, 0.8], &[0.9, 0.8, 0.8], 2), (2, 2));
        assert_eq!(of(&[0.9, 0.8, 0.7], &[0.9, 0.8], 2), (2, 2), "one hit was deleted since");
        assert_eq!(of(&[], &[], 3), (0, 0));
    }
}
