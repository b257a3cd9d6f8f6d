//! Ranks the candidates of an index by their exact embeddings, and decides whether they suffice.
//!
//! Rounded scores are nearly exact, and their errors tell which candidates can be hits. The scores of codes are estimates, whose
//! errors would call for thousands of reads. So only the likely hits are read: dozens for a picture, and hundreds for words, whose
//! scores lie much closer together.

use std::sync::Arc;

use omma_common::topk::TopK;
use omma_index::Candidate;

use super::batch::read_all;
use super::neighbours::{EmbeddingReader, Nearest, Neighbour, Scope, best_part};
use super::snapshot::Snapshot;
use crate::group::state_machine::StateError;
use crate::images::indexes::vector::VectorIndex;

/// Largest difference between two sums of the same products in different order.
const SUM_TOLERANCE: f32 = 1e-5;
/// Most hits that an index of codes is asked for to find better ones; the query's accuracy multiplies it. The index returns 1,000
/// candidates more, and each is a read.
const MAX_ASKED_OF_CODES: f32 = 640.0;

/// Most candidates that a search reads because their scores are equal, or too close for the index to tell apart. Among
/// more, the index chooses by age, and not by id.
pub(super) const MAX_TIED_CANDIDATES: usize = 10_000;

/// The score that a candidate of codes is likely to reach at most, if it has this `position` among them, from 0. The further down,
/// the more candidates there are of which one may be far off. Fitted in a simulation, to a recall of 0.97 for words.
fn likely_reach(candidate: &Candidate, position: usize, k: usize, accuracy: f32) -> f32 {
    let depth = ((position + 1) as f32 / k as f32).max(1.0).ln();
    candidate.score + candidate.error * (0.3 + 0.13 * depth) * accuracy.sqrt()
}

/// One search of one index.
pub(super) struct Ranking<'a> {
    pub(super) snapshot: &'a Snapshot,
    pub(super) vector: &'a Arc<VectorIndex>,
    pub(super) query: Nearest<'a>,
    pub(super) scope: &'a Scope,
}

impl Ranking<'_> {
    /// The best of the `candidates`, for `count` of which the index was asked. `None` if it has more and they are needed: the search
    /// may not return enough of these, or even the last one may be as good as a hit.
    pub(super) fn rank(
        &self,
        mut candidates: Vec<Candidate>,
        count: usize,
    ) -> Result<Option<Vec<Neighbour>>, StateError> {
        let Self { snapshot, vector, query: Nearest { field, embedding, k, least, accuracy }, scope } = *self;
        let (reader, found, are_codes) = (snapshot.reader(field), candidates.len(), vector.index.has_codes());
        let last_may_reach = candidates.iter().map(|candidate| candidate.score + candidate.error).reduce(f32::min);
        let is_skipped = |version| !scope.skipped.is_empty() && scope.skipped.contains(&vector.doc_of(version));
        candidates.retain(|candidate| {
            vector.is_visible(candidate.key, snapshot.moment.applied) && !is_skipped(candidate.key)
        });
        let (mut top, mut has_lost, mut may_skip) = (TopK::new(k), candidates.len() < found, true);
        let next_may_reach = if are_codes { self.score_again(&reader, &mut candidates)? } else { last_may_reach };
        for candidate in candidates {
            // Skips candidates that cannot be among the best. One whose score equals the worst can be, by its id.
            if may_skip && candidate.score + candidate.error < top.floor().unwrap_or(least).max(least) {
                continue;
            }
            let doc = vector.doc_of(candidate.key);
            let record = reader.record(doc, candidate.key)?.filter(|record| snapshot.wants(&record.id));
            let Some((score, record)) =
                record.and_then(|record| Some((best_part(embedding, &record.embeddings)?, record)))
            else {
                has_lost = true;
                continue;
            };
            // The errors of 8-bit quantization have no strict bound. If one candidate exceeds its stated error, others of
            // this query may, too, and none is skipped any more.
            may_skip &= are_codes || (score.value - candidate.score).abs() <= candidate.error + SUM_TOLERANCE;
            top.push(Neighbour { doc, score, record });
        }
        let of_codes = are_codes.then_some((MAX_ASKED_OF_CODES * accuracy) as usize);
        let ties = scope.max_ties.map_or(usize::MAX, |most| most as usize);
        let most = of_codes.unwrap_or(ties).min(MAX_TIED_CANDIDATES);
        let needs_more = match top.floor() {
            Some(worst) => count < most && next_may_reach.is_some_and(|next| next >= worst.max(least)),
            None => has_lost && last_may_reach.is_some_and(|last| last >= least),
        };
        Ok((found < count || !needs_more).then(|| top.into_sorted()))
    }

    /// Replaces the candidates of codes by those that are likely to be among the `k` best and to reach `least`, with their exact scores
    /// and sorted by these. Returns the score that further candidates are likely to reach.
    fn score_again(
        &self,
        reader: &EmbeddingReader,
        candidates: &mut Vec<Candidate>,
    ) -> Result<Option<f32>, StateError> {
        let Nearest { embedding, k, least, accuracy, .. } = self.query;
        // The best of all slots say nothing about those of some.
        let kth = |best: &[Candidate]| {
            best.get(k.max(1) - 1).filter(|_| self.snapshot.only.is_none()).map_or(f32::MIN, |kth| kth.score)
        };
        let reach = |(position, one): (usize, &Candidate)| (likely_reach(one, position, k.max(1), accuracy), *one);
        let mut unread: Vec<(f32, Candidate)> = candidates.iter().enumerate().map(reach).collect();
        let further = unread.last().map(|(reach, _)| *reach);
        unread.retain(|(_, candidate)| candidate.score + candidate.error >= least);
        let mut floor = kth(&std::mem::take(candidates));
        let (own, vector, embedding) = (reader.clone(), self.vector.clone(), Arc::<[f32]>::from(embedding));
        let score = move |version| own.score(vector.doc_of(version), version, &embedding);
        // The best estimates are often too high. Then a second batch follows, which is mostly small.
        loop {
            let keys: Vec<u64> = unread.extract_if(.., |(reach, _)| *reach >= floor).map(|(_, one)| one.key).collect();
            if keys.is_empty() {
                break;
            }
            for (key, found) in keys.iter().zip(read_all(&keys, score.clone())) {
                candidates.extend(found?.map(|score| Candidate { key: *key, score: score.value, error: 0.0 }));
            }
            candidates.sort_by(|a, b| b.score.total_cmp(&a.score));
            floor = kth(candidates);
        }
        // Brings the records of the hits into the cache. Reading them again reports errors.
        let hits = candidates.iter().take(k).take_while(|candidate| candidate.score >= least).map(|hit| hit.key);
        let (own, vector) = (reader.clone(), self.vector.clone());
        read_all(&Vec::from_iter(hits), move |version| drop(own.record(vector.doc_of(version), version)));
        Ok(further)
    }
}
