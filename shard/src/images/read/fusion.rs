//! One ranking by several named vectors: the weighted sum of their exact scores.
//!
//! Each vector's index brings candidates, and all vectors score each of them. So a hit must be near by at least one vector.
//! It has the box of the last vector that has brought it.

use std::collections::BTreeMap;

use omma_common::ids::VectorId;
use omma_common::topk::TopK;

use super::ranking::{NearestSearch, ScoredRecord, VectorTerm};
use super::regions::best_part;
use crate::group::state_machine::StateError;
use crate::images::persist::embeddings::EmbeddingPlace;
use crate::images::persist::keys::RecordKey;

/// Candidates that each vector brings besides twice the number of hits.
const SPARE_CANDIDATES: usize = 64;

impl NearestSearch<'_> {
    /// The best records by all `terms`, the nearest first.
    pub(super) fn fused(&mut self, terms: &[VectorTerm]) -> Result<Vec<ScoredRecord>, StateError> {
        let (data, k) = (self.view.data, self.query.k);
        let (removals, mut raced, mut candidates) = (data.removals.now(), false, BTreeMap::new());
        for term in terms {
            let best = self.best(term, 2 * k + SPARE_CANDIDATES)?;
            candidates.extend(best.into_iter().map(|found| (found.key, ScoredRecord { score: 0.0, ..found })));
            raced |= self.raced;
        }
        // The check of the hits must notice all removals since the first search began.
        (self.removals, self.raced) = (removals, raced);
        for term in terms {
            for (&record, candidate) in &mut candidates {
                let of_whole = self.score(term, term.id, record)?;
                let of_region = term.regions.map(|regions| self.score(term, regions, record)).transpose()?.flatten();
                self.raced |= of_whole.is_none() && !data.removals.is_unchanged_since(removals);
                let scores = of_whole.into_iter().chain(of_region.map(|cosine| term.discounted(cosine)));
                candidate.score += term.weight * scores.reduce(f32::max).unwrap_or(term.missing_score);
            }
        }
        let mut top = TopK::new(k);
        candidates.into_values().for_each(|candidate| top.push(candidate));
        Ok(top.into_sorted())
    }

    /// The highest cosine of `term` and the embeddings that a record has of the vector `id`; `None` if it has none.
    fn score(&self, term: &VectorTerm, id: VectorId, record: RecordKey) -> Result<Option<f32>, StateError> {
        let Some(vector) = self.view.vector(id)? else { return Ok(None) };
        let place = EmbeddingPlace { uid: self.view.collection.uid, vector: id, record };
        let stored = self.view.data.record_reader.get(place, vector.key_of(record))?;
        Ok(stored.and_then(|stored| best_part(&term.embedding, &stored.embedding)).map(|(score, _)| score))
    }
}
