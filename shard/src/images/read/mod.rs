//! The read operations of one replica. Each runs on a single [`snapshot`], so concurrent writes do not affect its
//! result.

mod batch;
pub(super) mod count;
mod earlier_attempts;
mod events;
mod get;
pub(super) mod list;
mod nearest;
pub(super) mod neighbors;
pub mod recall;
pub(super) mod scan;
mod skipped;
pub(super) mod snapshot;
