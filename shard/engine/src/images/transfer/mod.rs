//! Copies images out of a replica: an [`export`] to another group during resharding, a Raft [`snapshot`] with
//! its index [`segments`] to another replica of the same group, and a [`backup`] to a client.

mod backup;
mod entries;
mod export;
pub mod move_steps;
pub(super) mod segments;
pub(super) mod snapshot;
