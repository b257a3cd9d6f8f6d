//! Scores images that have several embeddings: the best one counts.
//!
//! Among an image's many regions, one is often alike by chance: a piece of floor, of cloth, of sky. So their scores are
//! discounted, and do not push the right answers to a whole picture aside. docs/regions.md has the measurement.

use omma_common::regions;
use omma_common::topk::rank;
use omma_index::dot;
use omma_proto::v1::BoundingBox;

use super::ranking::{NearestSearch, ScoredRecord, VectorTerm};
use crate::group::state_machine::StateError;

/// The share that counts of what a region scores above unrelated images.
const REGION_SHARE: f32 = 0.7;

/// The highest score among the embeddings in `numbers`, and the box of that one. Of equal ones, the first.
pub(crate) fn best_part(query: &[f32], numbers: &[f32]) -> Option<(f32, Option<BoundingBox>)> {
    // Rounding can make an embedding a little longer than 1.
    let score = |embedding| dot(query, embedding).clamp(-1.0, 1.0);
    let scores = regions::embeddings(numbers, query.len()).map(|(place, embedding)| (score(embedding), place));
    scores.reduce(|best, next| if next.0 > best.0 { next } else { best })
}

/// What the `cosine` of a region counts, if `unrelated` images have this score. It keeps the order of regions.
pub(crate) fn discounted(cosine: f32, unrelated: f32) -> f32 {
    unrelated + REGION_SHARE * (cosine - unrelated)
}

impl VectorTerm {
    /// See [`discounted`].
    pub(super) fn discounted(&self, cosine: f32) -> f32 {
        discounted(cosine, self.missing_score)
    }

    /// The inverse of [`VectorTerm::discounted`].
    fn cosine_for(&self, score: f32) -> f32 {
        self.missing_score + (score - self.missing_score) / REGION_SHARE
    }
}

impl NearestSearch<'_> {
    /// The `k` best records by one vector and its regions, the nearest first.
    pub(super) fn best(&mut self, term: &VectorTerm, k: usize) -> Result<Vec<ScoredRecord>, StateError> {
        let mut best = self.nearest(term.id, &term.embedding, k, f32::MIN)?;
        let Some(regions) = term.regions else { return Ok(best) };
        let (removals, raced) = (self.removals, self.raced);
        // Most regions cannot be among the hits, and need not be read.
        let least = best.last().filter(|_| best.len() == k).map_or(f32::MIN, |worst| term.cosine_for(worst.score));
        let by_region = self.nearest(regions, &term.embedding, k, least)?.into_iter();
        // The check of the hits must notice all removals since the first search began.
        (self.removals, self.raced) = (removals, raced || self.raced);
        best.extend(by_region.map(|found| ScoredRecord { score: term.discounted(found.score), ..found }));
        best.sort_by(|a, b| a.key.cmp(&b.key).then(b.score.total_cmp(&a.score)));
        best.dedup_by_key(|found| found.key);
        best.sort_by(|a, b| rank(a.score, a.record.id.as_str(), b.score, b.record.id.as_str()));
        best.truncate(k);
        Ok(best)
    }
}
