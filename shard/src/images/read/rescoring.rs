//! Ranks the candidates of an index by their exact embeddings, and decides whether they suffice.
//!
//! Rounded scores are nearly exact, and their errors tell which candidates can be hits. The scores of codes are estimates, whose
//! errors would call for thousands of candidates. So these are all scored again, and suffice if the last of them have brought no hit.

use omma_common::ids::VectorId;
use omma_common::slot::slot_of;
use omma_common::topk::TopK;
use omma_index::Candidate;

use super::batch::read_all;
use super::optimistic::CollectionView;
use super::ranking::{Candidates, MAX_TIED_CANDIDATES, NearestSearch, ScoredRecord, was_removed};
use super::regions::best_part;
use crate::group::state_machine::StateError;
use crate::images::persist::embeddings::EmbeddingPlace;
use crate::images::vector_index::VectorIndex;

/// Largest difference between two sums of the same products in different order.
const SUM_TOLERANCE: f32 = 1e-5;
/// One of so many candidates of codes is among the last.
const LAST_ONE_IN: usize = 8;

impl NearestSearch<'_> {
    /// The `k` best candidates by their stored embeddings, without some that score less than `least`. `None` if the index has more
    /// and they are needed: too many of these are in slots that are not requested, or even the last one may be as good as a hit.
    pub(super) fn rank(
        &mut self,
        (id, vector): (VectorId, &VectorIndex),
        embedding: &[f32],
        candidates: Candidates,
        k: usize,
        least: f32,
    ) -> Result<Option<Vec<ScoredRecord>>, StateError> {
        let CollectionView { data, collection, only, .. } = self.view;
        let Candidates { found: mut candidates, asked: count, selection } = candidates;
        let (mut top, mut in_other_slots, mut may_skip) = (TopK::new(k), false, true);
        let (is_all, are_codes) = (candidates.len() < count, vector.index.has_codes());
        let last_may_reach = candidates.iter().map(|candidate| candidate.score + candidate.error).reduce(f32::min);
        let place = |key| EmbeddingPlace { uid: collection.uid, vector: id, record: vector.record_of(key) };
        let mut next_may_reach = last_may_reach;
        if are_codes {
            next_may_reach = self.score_again(id, embedding, &mut candidates, least)?;
            // Brings the records of the hits into the cache. The loop below reports errors.
            let hits = &candidates[..candidates.partition_point(|candidate| candidate.score >= least).min(k)];
            read_all(hits, |hit| drop(data.record_reader.get(place(hit.key), hit.key)));
        }
        for candidate in candidates {
            // Skips candidates that cannot be among the best. One whose score equals the worst can be, by its id.
            let floor = top.floor().unwrap_or(least).max(least);
            if may_skip && candidate.score + candidate.error < floor {
                continue;
            }
            let key = vector.record_of(candidate.key);
            let Some(record) = data.record_reader.get(place(candidate.key), candidate.key)? else {
                self.raced |= was_removed(data, candidate.key);
                continue;
            };
            if only.as_ref().is_some_and(|only| !only.contains(slot_of(&record.id))) {
                in_other_slots = true;
                continue;
            }
            let Some((score, place)) = best_part(embedding, &record.embedding) else { continue };
            // The errors of 8-bit quantization have no strict bound. If one candidate exceeds its stated error, others of
            // this query may, too, and none is skipped any more.
            may_skip &= are_codes || (score - candidate.score).abs() <= candidate.error + SUM_TOLERANCE;
            top.push(ScoredRecord { key, score, place, record });
        }
        self.raced |= selection.is_some_and(|selection| collection.attributes.read().has_lost_of(&selection));
        let needs_more = match top.floor() {
            Some(worst) => count < MAX_TIED_CANDIDATES && next_may_reach.is_some_and(|next| next >= worst.max(least)),
            None => in_other_slots && last_may_reach.is_some_and(|last| last >= least),
        };
        Ok((is_all || !needs_more).then(|| top.into_sorted()))
    }

    /// Gives the candidates of codes their exact scores and sorts them by these, without those that cannot reach `least`. Returns the best
    /// score among those that were last.
    fn score_again(
        &mut self,
        vector: VectorId,
        embedding: &[f32],
        candidates: &mut Vec<Candidate>,
        least: f32,
    ) -> Result<Option<f32>, StateError> {
        let CollectionView { data, collection, .. } = self.view;
        let first_of_last = candidates.len() - candidates.len().div_ceil(LAST_ONE_IN);
        let mut wanted: Vec<_> = candidates.drain(..).enumerate().collect();
        wanted.retain(|(_, candidate)| candidate.score + candidate.error >= least);
        let score =
            |key| data.record_reader.look_at((collection.uid, vector, key), |stored| best_part(embedding, stored));
        let mut best_of_last = None;
        for ((position, Candidate { key, .. }), found) in
            wanted.iter().zip(read_all(&wanted, |(_, own)| score(own.key)))
        {
            let Some((score, _)) = found?.flatten() else {
                self.raced |= was_removed(data, *key);
                continue;
            };
            best_of_last =
                best_of_last.into_iter().chain((*position >= first_of_last).then_some(score)).reduce(f32::max);
            candidates.push(Candidate { key: *key, score, error: 0.0 });
        }
        candidates.sort_by(|a, b| b.score.total_cmp(&a.score));
        Ok(best_of_last)
    }
}
