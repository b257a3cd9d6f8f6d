//! Ranks the candidates of an index by their exact embeddings, and decides whether they suffice.
//!
//! Rounded scores are nearly exact, and their errors tell which candidates can be hits. The scores of codes are estimates, whose
//! errors would call for thousands of reads. So only the likely hits are read: dozens for a picture, and hundreds for words, whose
//! scores lie much closer together.

use std::collections::HashMap;
use std::sync::Arc;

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
/// Most hits that an index of codes is asked for to find better ones; the query's accuracy multiplies it. The index returns 1,000
/// candidates more, and each is a read.
const MAX_ASKED_OF_CODES: f32 = 640.0;

/// The score that a candidate of codes is likely to reach at most, if it has this `position` among them, from 0. The further down,
/// the more candidates there are of which one may be far off. Fitted in a simulation, to a recall of 0.97 for words.
fn likely_reach(candidate: &Candidate, position: usize, k: usize, accuracy: f32) -> f32 {
    let depth = ((position + 1) as f32 / k as f32).max(1.0).ln();
    candidate.score + candidate.error * (0.3 + 0.13 * depth) * accuracy.sqrt()
}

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
            next_may_reach = self.score_again(id, embedding, &mut candidates, k, least)?;
            // Brings the records of the hits into the cache. The loop below reports errors.
            let hits = &candidates[..candidates.partition_point(|candidate| candidate.score >= least).min(k)];
            let places: HashMap<_, _> = hits.iter().map(|hit| (hit.key, place(hit.key))).collect();
            let (keys, reader) = (Vec::from_iter(places.keys().copied()), data.record_reader.clone());
            read_all(&keys, move |key| drop(reader.get(places[&key], key)));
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
        let of_codes = are_codes.then_some((MAX_ASKED_OF_CODES * self.query.accuracy) as usize);
        let most = of_codes.unwrap_or(usize::MAX).min(MAX_TIED_CANDIDATES);
        let needs_more = match top.floor() {
            Some(worst) => count < most && next_may_reach.is_some_and(|next| next >= worst.max(least)),
            None => in_other_slots && last_may_reach.is_some_and(|last| last >= least),
        };
        Ok((is_all || !needs_more).then(|| top.into_sorted()))
    }

    /// Replaces the candidates of codes by those that are likely to be among the `k` best and to reach `least`, with their exact scores
    /// and sorted by these. Returns the score that further candidates are likely to reach.
    fn score_again(
        &mut self,
        vector: VectorId,
        embedding: &[f32],
        candidates: &mut Vec<Candidate>,
        k: usize,
        least: f32,
    ) -> Result<Option<f32>, StateError> {
        let CollectionView { data, collection, only, .. } = self.view;
        // The best of all slots say nothing about those of some.
        let kth =
            |best: &[Candidate]| best.get(k.max(1) - 1).filter(|_| only.is_none()).map_or(f32::MIN, |kth| kth.score);
        let reach =
            |(position, one): (usize, &Candidate)| (likely_reach(one, position, k.max(1), self.query.accuracy), *one);
        let mut unread: Vec<(f32, Candidate)> = candidates.iter().enumerate().map(reach).collect();
        let further = unread.last().map(|(reach, _)| *reach);
        unread.retain(|(_, candidate)| candidate.score + candidate.error >= least);
        let mut floor = kth(&std::mem::take(candidates));
        let (reader, uid, embedding) = (data.record_reader.clone(), collection.uid, Arc::<[f32]>::from(embedding));
        let score = move |key| reader.look_at((uid, vector, key), |stored| best_part(&embedding, stored));
        // The best estimates are often too high. Then a second batch follows, which is mostly small.
        loop {
            let keys: Vec<u64> = unread.extract_if(.., |(reach, _)| *reach >= floor).map(|(_, one)| one.key).collect();
            if keys.is_empty() {
                return Ok(further);
            }
            for (key, found) in keys.iter().zip(read_all(&keys, score.clone())) {
                match found?.flatten() {
                    Some((score, _)) => candidates.push(Candidate { key: *key, score, error: 0.0 }),
                    None => self.raced |= was_removed(data, *key),
                }
            }
            candidates.sort_by(|a, b| b.score.total_cmp(&a.score));
            floor = kth(candidates);
        }
    }
}
