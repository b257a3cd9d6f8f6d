//! Moves images elsewhere: an [`export`] to another group, a [`snapshot`] to another replica, a [`backup`] to a client.

mod backup;
mod export;
pub(crate) mod move_steps;
pub(super) mod snapshot;
