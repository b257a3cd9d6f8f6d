//! Converts between the scores of a vector index and the scores of hits. All conversions are monotonic, so they also
//! convert bounds.

use omma_cluster::plan::fusion;
use omma_proto_internal::v1::{Fusion, Signal, SignalInput};

/// An upper bound on the magnitude of any similarity or keyword score.
const SCORE_RANGE: f32 = 64.0;
/// The number of steps that narrows [`SCORE_RANGE`] down to the precision of a score.
const BISECTION_STEPS: usize = 32;

/// The parts of an image's score that are known without its vectors, or upper bounds on them for a set of images.
#[derive(Debug, Clone, Copy)]
pub(super) struct Prior {
    pub(super) keyword_score: Option<f32>,
    pub(super) boost: f32,
    /// Whether the image satisfies the soft constraint. True if the query has none.
    pub(super) is_preferred: bool,
}

impl Prior {
    /// Returns the unboosted score of an image whose signals have the weighted sum `similarity`.
    pub(super) fn unboosted_score(self, fusion: &Fusion, mut similarity: f32) -> f32 {
        if !self.is_preferred {
            similarity = fusion::demote(similarity);
        }
        match self.keyword_score {
            Some(keyword_score) => fusion::add_keyword_bonus(fusion, similarity, keyword_score),
            None => similarity,
        }
    }
}

/// Bounds an image's *similarity*, the weighted sum of its signals, by the score of one retriever.
///
/// With one signal, the similarity equals the highest bound from any input. With n signals, it cannot exceed that
/// bound: if their sum exceeds its baseline by x, then one of them exceeds its own baseline by at least x / n.
#[derive(Clone, Copy)]
pub(super) struct SimilarityBound<'a> {
    pub(super) fusion: &'a Fusion,
    pub(super) signal: &'a Signal,
    pub(super) input: &'a SignalInput,
}

impl SimilarityBound<'_> {
    pub(super) fn to_similarity(self, retriever_score: f32) -> f32 {
        let signal_score = fusion::to_signal_score(self.signal, self.input, retriever_score);
        let excess = self.signal.weight * (signal_score - self.signal.baseline);
        fusion::baseline(self.fusion) + excess.max(excess * self.fusion.signals.len() as f32)
    }

    pub(super) fn to_retriever_score(self, similarity: f32) -> f32 {
        bisect_threshold(|score| self.to_similarity(score) >= similarity)
    }
}

/// Returns a score just below the lowest one that satisfies the monotonic predicate `is_sufficient`, by bisection.
pub(super) fn bisect_threshold(is_sufficient: impl Fn(f32) -> bool) -> f32 {
    let mut low = -SCORE_RANGE;
    let mut high = SCORE_RANGE;
    for _ in 0..BISECTION_STEPS {
        let middle = low.midpoint(high);
        if is_sufficient(middle) {
            high = middle;
        } else {
            low = middle;
        }
    }
    low
}

/// Returns the score at `rank`, counted from 0, or `f32::MIN` if there are too few. Reorders `scores`.
pub(super) fn score_at_rank(scores: &mut [f32], rank: usize) -> f32 {
    if rank >= scores.len() {
        return f32::MIN;
    }
    *scores.select_nth_unstable_by(rank, |a, b| b.total_cmp(a)).1
}
