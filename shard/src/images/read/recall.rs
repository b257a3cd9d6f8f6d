//! Measures the recall of searches: repeats a query by exact search, and counts what the index missed. An index of codes compares
//! all of these instead: reading all of its embeddings would take too long, and empty the page cache.

use omma_common::ids::FieldId;
use omma_common::topk::TopK;
use omma_index::SearchOptions;
use omma_proto::internal::v1::GroupHit;

use super::neighbours::{Nearest, Scope, best_part};
use crate::group::state_machine::StateError;
use crate::images::state::ImageState;
use crate::images::store::documents::{open_embeddings, values_from};
use crate::images::store::keys;
use crate::store::Table;

/// A query and its answer.
#[derive(Debug, Clone)]
pub struct AnsweredQuery {
    /// The collection.
    pub uid: u64,
    /// The field that was searched.
    pub field: FieldId,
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

impl ImageState {
    /// Measures the recall of one answer. Now and then calls `may_continue`, which may block; if it returns false, the result is
    /// `None`. Ignores images that were put or deleted since the answer.
    pub fn recall(
        &self,
        answered: &AnsweredQuery,
        mut may_continue: impl FnMut() -> bool,
    ) -> Result<Option<Recall>, StateError> {
        let is_older = |id: &str| {
            let found = self
                .snapshot_of(answered.uid)?
                .document(id, [answered.field])?
                .unwrap_or_default();
            let version = found.versions.get(&answered.field);
            Ok::<_, StateError>(version.is_some_and(|version| keys::index_of(*version) <= answered.applied))
        };
        let older = |hits: Vec<(&str, f32)>| -> Result<Vec<f32>, StateError> {
            hits.into_iter()
                .filter_map(|(id, score)| is_older(id).map(|is| is.then_some(score)).transpose())
                .collect()
        };
        let data = self.data();
        let vector = data
            .collections
            .live(answered.uid)
            .and_then(|collection| collection.vector(answered.field));
        let exact = if vector.is_some_and(|vector| vector.index.has_codes()) {
            let (field, embedding, k) = (answered.field, &answered.query, answered.k);
            let query = Nearest {
                field,
                embedding,
                k,
                least: f32::MIN,
                accuracy: SearchOptions::EXACT,
            };
            let found = self.snapshot_of(answered.uid)?.nearest(query, &Scope::default())?;
            Some(older(
                found
                    .iter()
                    .map(|hit| (hit.record.id.as_str(), hit.score.value))
                    .collect(),
            )?)
            .filter(|_| may_continue())
        } else {
            exact_scores(&data.table, answered, may_continue)?
        };
        let scores = older(answered.hits.iter().map(|hit| (hit.id.as_str(), hit.score)).collect())?;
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
        for entry in values_from(table, answered.uid, answered.field, first).take(RECORDS_PER_CHECK) {
            let (doc, value) = entry?;
            if keys::index_of(doc) > answered.applied {
                break;
            }
            next = doc + 1;
            let score = best_part(&answered.query, &open_embeddings(&value.bytes)?);
            if let Some(score) = score.filter(|_| keys::index_of(value.version) <= answered.applied) {
                top.push((doc, score.value));
            }
        }
        if next == first {
            return Ok(Some(top.into_sorted().iter().map(|(_, score)| *score).collect()));
        }
    }
    Ok(None)
}

/// Both slices contain scores; `exact` is sorted, best first. Only the best `k` exact hits are expected.
fn compare(exact: &[f32], answer: &[f32], k: usize) -> Recall {
    let exact = &exact[..exact.len().min(k)];
    let Some(least) = exact.last() else {
        return Recall { expected: 0, found: 0 };
    };
    let found = answer.iter().filter(|score| *score >= least).count();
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
        let of = |exact: &[f32], answer: &[f32], k| {
            let Recall { expected, found } = compare(exact, answer, k);
            (expected, found)
        };
        assert_eq!(of(&[0.9, 0.8, 0.7], &[0.9, 0.8, 0.7], 3), (3, 3));
        assert_eq!(of(&[0.9, 0.8, 0.7], &[0.9, 0.7, 0.6], 3), (3, 2));
        assert_eq!(of(&[0.9, 0.8, 0.8], &[0.9, 0.8, 0.8], 2), (2, 2));
        assert_eq!(
            of(&[0.9, 0.8, 0.7], &[0.9, 0.8], 2),
            (2, 2),
            "one hit was deleted since"
        );
        assert_eq!(of(&[], &[], 3), (0, 0));
    }
}
