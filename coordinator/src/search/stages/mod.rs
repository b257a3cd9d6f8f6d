//! The [`Stage`](super::plan::Stage)s that can follow the merge. The planner puts them in order.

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
