//! The post-processing steps of a search. Each [`Stage`](super::plan::Stage) reranks or drops hits, after the hits of
//! all shard groups have been merged. The query planner decides which stages run, and in which order.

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
