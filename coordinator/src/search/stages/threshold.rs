//! Drops hits below a score or a relevance.

use omma_common::error::ApiError;
use omma_proto::internal::v1::ScoreScale;

use crate::search::plan::{Ranking, Stage, StageContext, StageOutcome};
use crate::search::relevance::lowest_score;

/// The lowest scores of hits.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Threshold {
    of_all: f32,
    /// Verified hits are relevant whatever their scores.
    of_unverified: f32,
}

impl Threshold {
    /// `None` if there is a relevance, but no scale.
    pub(crate) fn new(min_score: Option<f32>, min_relevance: Option<f32>, scale: Option<ScoreScale>) -> Option<Self> {
        let of_all = min_score.unwrap_or(f32::MIN);
        let relevant = min_relevance.map_or(Some(of_all), |least| Some(lowest_score(scale?, least)))?;
        Some(Self {
            of_all,
            of_unverified: of_all.max(relevant),
        })
    }

    /// The lowest score of a hit that is not verified.
    pub(crate) fn lowest_score(self) -> f32 {
        self.of_unverified
    }
}

#[tonic::async_trait]
impl Stage for Threshold {
    async fn run(&self, _: &mut StageContext<'_>, ranking: &mut Ranking) -> Result<StageOutcome, ApiError> {
        let Ranking { hits, verified, .. } = ranking;
        hits.retain(|hit| {
            let min_score = if verified.contains(&hit.id) {
                self.of_all
            } else {
                self.of_unverified
            };
            hit.score >= min_score
        });
        Ok(StageOutcome::Done)
    }
}
