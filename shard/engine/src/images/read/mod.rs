//! The read operations of one replica. Each runs on a single [`snapshot`], so concurrent writes do not affect its
//! result.
//!
//! `nearest` runs nearest-neighbor searches, and `neighbors` has their query and result types. `earlier_attempts` looks
//! up the outcome of a write that is being retried. `skipped` finds the images that background jobs have skipped.

mod absent;
mod batch;
pub(super) mod count;
mod earlier_attempts;
mod events;
mod get;
mod inspect;
pub(super) mod list;
mod nearest;
pub(super) mod neighbors;
pub mod recall;
pub(super) mod scan;
pub(super) mod skipped;
pub(super) mod snapshot;
mod tombstones;
