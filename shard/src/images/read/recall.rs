//! Measures the recall of searches: repeats a query by exact search, and counts what the index missed. An index of codes is searched
//! more thoroughly instead: reading all of its embeddings would take too long, and empty the page cache.

use omma_common::ids::VectorId;
use omma_common::topk::TopK;
use omma_proto::internal::v1::GroupHit;

use super::ranking::{ImageQuery, VectorTerm};
use super::regions::best_part;
use crate::group::state_machine::StateError;
use crate::images::persist::embeddings::embeddings_from;
use crate::images::persist::keys;
use crate::images::persist::records::key_of;
use crate::images::state::ImageState;
use crate::store::Table;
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
const RECORDS_PER_CHECK: usize = 256;
/// The accuracy of the search that stands for an exact one.
const THOROUGH: f32 = 10.0;

impl ImageState {
    /// Measures the recall of one answer. Now and then calls `may_continue`, which may block; if it returns false, the result is
    /// `None`. Ignores images that were put or deleted since the answer.
    pub fn recall(
        &self,
        answered: &AnsweredQuery,
        mut may_continue: impl FnMut() -> bool,
    ) -> Result<Option<Recall>, StateError> {
        let data = self.data();
        let vector = data.collections.live(answered.uid).and_then(|collection| collection.vector(answered.vector));
        let is_older = |id: &str| {
            let key = key_of(&data.table, answered.uid, id)?;
            Ok::<_, StateError>(key.is_some_and(|key| keys::index_of(key) <= answered.applied))
        };
        let older = |hits: &[GroupHit]| -> Result<Vec<f32>, StateError> {
            hits.iter().filter_map(|hit| is_older(&hit.id).map(|is| is.then_some(hit.score)).transpose()).collect()
        };
        let exact = if vector.is_some_and(|vector| vector.index.has_codes()) {
            let (vectors, k) = (&VectorTerm::alone(answered.vector, &answered.query), answered.k);
            let query = ImageQuery { vectors, k, accuracy: THOROUGH, filter: None, slots: None, attributes: false };
            Some(older(&self.search_in(answered.uid, &query)?)?).filter(|_| may_continue())
        } else {
            exact_scores(&data.table, answered, may_continue)?
        };
        let scores = older(&answered.hits)?;
        let gone = answered.hits.len() - scores.len();
        Ok(exact.map(|exact| compare(&exact, &scores, answered.k.saturating_sub(gone))))
    }
}

/// The best scores of all records, best first. No iterator is open while `may_continue` blocks: see [`Table::view`].
fn exact_scores(
    table: &Table,
    answered: &AnsweredQuery,
    mut may_continue: impl FnMut() -> bool,
) -> Result<Option<Vec<f32>>, StateError> {
    let (mut top, mut next) = (TopK::new(answered.k), 0);
    while may_continue() {
        let first = next;
        for entry in embeddings_from(table, answered.uid, answered.vector, first).take(RECORDS_PER_CHECK) {
            let (key, embedding) = entry?;
            if keys::index_of(key) > answered.applied {
                break;
            }
            next = key + 1;
            if let Some((score, _)) = best_part(&answered.query, &embedding) {
                top.push(Candidate { key, score, error: 0.0 });
            }
        }
        if next == first {
            return Ok(Some(top.into_sorted().iter().map(|candidate| candidate.score).collect()));
        }
    }
    Ok(None)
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
