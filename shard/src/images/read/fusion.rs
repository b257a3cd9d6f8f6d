//! One ranking by several named vectors: the weighted sum of their exact scores.
//!
//! Each vector's index brings candidates, and all vectors score each of them. So a hit must be near by at least one vector.

use std::collections::BTreeMap;

use omma_common::topk::TopK;
use omma_index::dot;

use super::ranking::{NearestSearch, ScoredRecord, VectorTerm};
use crate::group::state_machine::StateError;
use crate::images::persist::embeddings::EmbeddingPlace;

/// Candidates that each vector brings besides twice the number of hits.
const SPARE_CANDIDATES: usize = 64;

impl NearestSearch<'_> {
    /// The best records by all `terms`, the nearest first.
    pub(super) fn fused(&mut self, terms: &[VectorTerm]) -> Result<Vec<ScoredRecord>, StateError> {
        let (data, uid, k) = (self.view.data, self.view.collection.uid, self.query.k);
        let (removals, mut raced, mut candidates) = (data.removals.now(), false, BTreeMap::new());
        for term in terms {
            let best = self.best(term, 2 * k + SPARE_CANDIDATES)?;
            candidates.extend(best.into_iter().map(|found| (found.key, ScoredRecord { score: 0.0, ..found })));
            raced |= self.raced;
        }
        // The check of the hits must notice all removals since the first search began.
        (self.removals, self.raced) = (removals, raced);
        for term in terms {
            let vector = self.view.vector(term.id)?;
            for (&record, candidate) in &mut candidates {
                let place = EmbeddingPlace { uid, vector: term.id, record };
                let stored = vector.as_ref().map(|vector| data.record_reader.get(place, vector.key_of(record)));
                let score = stored.transpose()?.flatten().map(|stored| dot(&term.embedding, &stored.embedding));
                self.raced |= score.is_none() && !data.removals.is_unchanged_since(removals);
                candidate.score += term.weight * score.unwrap_or(term.missing_score);
            }
        }
        let mut top = TopK::new(k);
        candidates.into_values().for_each(|candidate| top.push(candidate));
        Ok(top.into_sorted())
    }
}
