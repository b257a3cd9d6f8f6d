//! The post-processing steps of a search. Each [`Stage`](super::plan::Stage) reranks or drops hits, after the hits of
//! all shard groups have been merged. The query planner decides which stages run, and in which order.
//!
//! [`DropHidden`] removes duplicates that were hidden in favor of another copy. [`DemoteHubs`] lowers the rank of hits
//! that resemble most other top hits. [`Verify`] confirms hits by locating the query image in their thumbnails.

mod diversify;
mod hidden;
mod hubs;
mod threshold;
mod verify;

pub(super) use self::diversify::Diversify;
pub(super) use self::hidden::DropHidden;
pub(super) use self::hubs::DemoteHubs;
pub(crate) use self::threshold::Threshold;
pub(super) use self::verify::Verify;
