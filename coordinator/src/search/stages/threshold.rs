//! Drops hits below the minimum score or relevance.
//!
//! The range of scores depends on the model. Relevance is the score mapped to the range from 0 to 1, using the model's
//! calibration ([`ScoreScale`]). A hit is geometrically verified if a comparison of pixels found the query image in it.

use omma_proto_internal::v1::ScoreScale;

use crate::search::plan::{Ranking, Stage, StageContext, StageOutcome, StageRun};
use crate::search::relevance::score_for_relevance;

/// The minimum scores that hits must reach before boosting.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Threshold {
    min_score: f32,
    /// The stricter of `min_score` and the score that corresponds to `min_relevance`. It does not apply to
    /// geometrically verified hits, because their relevance is always 1.
    min_unverified_score: f32,
}

impl Threshold {
    /// Returns `None` if `min_relevance` is set but there is no scale to convert it with.
    pub(crate) fn new(min_score: Option<f32>, min_relevance: Option<f32>, scale: Option<ScoreScale>) -> Option<Self> {
        let min_score = min_score.unwrap_or(f32::MIN);
        let min_unverified_score = match min_relevance {
            // No finite score has a relevance of exactly 1, but high scores are rounded to it.
            Some(relevance) => min_score.max(score_for_relevance(scale?, relevance.min(1.0 - f32::EPSILON))),
            None => min_score,
        };
        Some(Self {
            min_score,
            min_unverified_score,
        })
    }

    /// Returns the minimum score of a hit that has not been verified geometrically.
    pub(crate) fn min_unverified_score(self) -> f32 {
        self.min_unverified_score
    }
}

impl Stage for Threshold {
    fn name(&self) -> &'static str {
        "threshold"
    }

    fn run<'a>(&'a self, context: &'a mut StageContext<'_>, ranking: &'a mut Ranking) -> StageRun<'a> {
        Box::pin(async move {
            // Subtracting the boost has a rounding error, so do not repeat a check that the shard groups have made.
            let is_checked = context.plan.query.min_unboosted_score.is_some();
            let Ranking { hits, verified_ids, .. } = ranking;
            hits.retain(|hit| {
                let score = hit.score - hit.boost;
                if verified_ids.contains(&hit.id) {
                    score >= self.min_score
                } else {
                    is_checked || score >= self.min_unverified_score
                }
            });
            Ok(StageOutcome::Done)
        })
    }
}
