//! The post-processing steps of a search. Each [`Stage`](super::plan::Stage) reranks or drops hits, after the hits of
//! all shard groups have been merged. The query planner decides which stages run, and in which order.
//!
//! [`DropHidden`] removes duplicates that were hidden in favor of another copy. [`DemoteHubs`] lowers the rank of hits
//! that resemble most other top hits. [`Verify`] confirms hits by locating the query image in their thumbnails.
//! [`MergeMoments`] merges neighboring video frames. It needs a whole result set, so [`super::result_set`] runs it.

mod diversify;
mod hidden;
mod hubs;
mod moments;
mod threshold;
mod verify;

use omma_proto::v1::Boost;

pub(super) use self::diversify::Diversify;
pub(super) use self::hidden::DropHidden;
pub(super) use self::hubs::DemoteHubs;
pub(super) use self::moments::{MergeMoments, has_frames};
pub(crate) use self::threshold::Threshold;
pub(super) use self::verify::Verify;
use super::plan::Stage;

/// The stages that a search query can have.
#[derive(Debug, Clone, Default)]
pub(super) struct QueryStages {
    pub(super) drop_hidden: Option<DropHidden>,
    pub(super) verify: Option<Verify>,
    pub(super) threshold: Option<Threshold>,
    pub(super) diversify: Option<Diversify>,
}

impl QueryStages {
    /// Returns the stages in the order in which they run.
    pub(super) fn to_list(&self) -> Vec<Box<dyn Stage>> {
        let stages = [
            self.drop_hidden.map(boxed),
            self.verify.clone().map(boxed),
            // Without verification, the shard groups apply the threshold.
            self.threshold.filter(|_| self.verify.is_some()).map(boxed),
            self.diversify.clone().map(boxed),
        ];
        stages.into_iter().flatten().collect()
    }

    /// Returns the minimum score that the shard groups apply before boosting.
    ///
    /// Verification can confirm hits below the minimum, so it should see them. That is not possible with boosts: they
    /// can lift such hits above others, which would then be missing from the page.
    pub(super) fn min_score_for_shard_groups(&self, boosts: &[Boost]) -> Option<f32> {
        if self.verify.is_some() && boosts.is_empty() {
            return None;
        }
        self.threshold.map(Threshold::min_unverified_score)
    }
}

pub(super) fn boxed(stage: impl Stage + 'static) -> Box<dyn Stage> {
    Box::new(stage)
}
