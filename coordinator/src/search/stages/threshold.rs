//! Drops hits below the minimum score or relevance.
//!
//! The range of scores depends on the model. Relevance is the score mapped to the range from 0 to 1, using the model's
//! calibration ([`ScoreScale`]). A hit is geometrically verified if a comparison of pixels found the query image in it.

use omma_common::error::ApiError;
use omma_proto::internal::v1::ScoreScale;

use crate::search::plan::{Ranking, Stage, StageContext, StageOutcome};
use crate::search::relevance::score_for_relevance;

/// The minimum scores that hits must reach.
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
            Some(relevance) => min_score.max(score_for_relevance(scale?, relevance)),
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

#[tonic::async_trait]
impl Stage for Threshold {
    async fn run(&self, _: &mut StageContext<'_>, ranking: &mut Ranking) -> Result<StageOutcome, ApiError> {
        let Ranking { hits, verified_ids, .. } = ranking;
        hits.retain(|hit| {
            let min_score = if verified_ids.contains(&hit.id) {
                self.min_score
            } else {
                self.min_unverified_score
            };
            hit.score >= min_score
        });
        Ok(StageOutcome::Done)
    }
}
