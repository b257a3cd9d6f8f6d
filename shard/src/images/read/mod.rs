//! Reads of one replica. Each works on one [`snapshot`].

mod batch;
pub(super) mod count;
mod events;
mod first_try;
mod get;
pub(super) mod list;
mod nearest;
pub(super) mod neighbours;
pub mod recall;
pub(super) mod scan;
mod skipped;
pub(super) mod snapshot;
