//! What can follow the merge. Each is a [`Stage`](super::plan::Stage); the planner puts them in order.

mod diversify;
mod hubs;
mod threshold;
mod verify;

pub(super) use self::diversify::Diversify;
pub(super) use self::hubs::HubsLast;
pub(crate) use self::threshold::Threshold;
pub(super) use self::verify::Verify;
